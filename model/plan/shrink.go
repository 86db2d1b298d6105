package plan

import (
	"fmt"
	"maps"
	"strconv"
	"strings"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// Names of amounts.
const (
	amountBytes = "bytes"
	amountFiles = "files"
	amountRows  = "rows." // and a table
)

// An amount has shrunk if nothing is left, or less than half and the loss is at least this.
const (
	leastLostBytes = 1 << 10
	leastLostItems = 10
)

const (
	maxAmountName = 160
	namedShrinks  = 3
)

// AmountsOf returns what drills compare of a snapshot with these facts.
func AmountsOf(snap state.Snapshot, facts map[string]string) state.Amounts {
	all := state.Amounts{amountBytes: snap.Size}
	if snap.Ownership { // else the files are those of a dump
		all[amountFiles] = snap.Files
	}
	for _, name := range state.SortedKeys(facts) {
		n, err := strconv.ParseInt(facts[name], 10, 64)
		if err == nil && n >= 0 && strings.HasPrefix(name, amountRows) && len(name) <= maxAmountName && len(all) < state.MaxAmounts {
			all[name] = n
		}
	}
	return all
}

func raised(peak, by state.Amounts) state.Amounts {
	out := state.Amounts{}
	maps.Copy(out, peak)
	for _, name := range state.SortedKeys(by) {
		if was, known := out[name]; by[name] > was && (known || len(out) < state.MaxAmounts) {
			out[name] = by[name]
		}
	}
	return out
}

// Shrink says what the newest drilled snapshot has lost; "" if nothing that matters.
func Shrink(d state.Drills) string {
	var tables, others []string
	for _, name := range state.SortedKeys(d.Peak) {
		was, least := d.Peak[name], int64(leastLostItems)
		is, exists := d.Latest[name]
		if name == amountBytes {
			least = leastLostBytes
		}
		switch table, rows := strings.CutPrefix(name, amountRows); {
		case is >= was-is || is > 0 && was-is < least:
		case rows && !exists:
			tables = append(tables, fmt.Sprintf("table %s is gone (rows before: %d)", table, was))
		case rows:
			tables = append(tables, fmt.Sprintf("table %s went from %d to %d rows", table, was, is))
		default:
			others = append(others, fmt.Sprintf("the snapshot went from %d to %d %s", was, is, name))
		}
	}
	if more := len(tables) - namedShrinks; more > 0 {
		tables = append(tables[:namedShrinks], fmt.Sprintf("likewise %d more", more))
	}
	return strings.Join(append(tables, others...), "; ")
}

// AcceptShrink returns the record with the latest amounts as the measure for later drills.
func AcceptShrink(d state.Drills) state.Drills {
	d.Peak, d.Remotes = raised(nil, d.Latest), maps.Clone(d.Remotes)
	for name, at := range d.Remotes {
		if at.Last.Verdict == state.DrillShrunk {
			at.Last.Verdict, at.Last.Reason = state.DrillPassed, ""
			d.Remotes[name] = state.RemoteDrills{Last: at.Last, Judged: at.Last, Passed: at.Last}
		}
	}
	return d
}
