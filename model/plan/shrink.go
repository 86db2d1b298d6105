package plan

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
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

// An amount has shrunk if less than half is left, and the loss is at least this. So it has if nothing is left, but for a table beside full ones.
const (
	leastLostBytes = 1 << 10
	leastLostItems = 10
)

// exempt is the peak of a table that may shrink.
const exempt = -1

const (
	maxAmountName = 160
	namedShrinks  = 3
	namedTables   = 20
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
		if was, known := out[name]; by[name] > was && was != exempt && (known || len(out) < state.MaxAmounts) {
			out[name] = by[name]
		}
	}
	return out
}

// Shrink says what the newest drilled snapshot has lost; "" if nothing that matters.
func Shrink(d state.Drills) string {
	var tables, others []string
	hasRows := slices.ContainsFunc(state.SortedKeys(d.Latest), func(name string) bool { return strings.HasPrefix(name, amountRows) && d.Latest[name] > 0 })
	hasExempt := len(ExemptTables(d)) > 0
	for _, name := range state.SortedKeys(d.Peak) {
		was, least := d.Peak[name], int64(leastLostItems)
		is, exists := d.Latest[name]
		if name == amountBytes {
			least = leastLostBytes
		}
		switch table, rows := strings.CutPrefix(name, amountRows); {
		case was == exempt, name == amountBytes && hasExempt: // such a table may be most of the size
		case is >= was-is, was-is < least && (is > 0 || rows && exists && hasRows):
		case rows && !exists:
			tables = append(tables, fmt.Sprintf("table %s no longer exists (rows before: %d)", table, was))
		case rows:
			tables = append(tables, fmt.Sprintf("table %s went from %d to %d rows", table, was, is))
		default:
			others = append(others, fmt.Sprintf("the snapshot shrank from %d to %d %s", was, is, name))
		}
	}
	if more := len(tables) - namedShrinks; more > 0 {
		tables = append(tables[:namedShrinks], fmt.Sprintf("likewise %d more", more))
	}
	return strings.Join(append(tables, others...), "; ")
}

// AcceptShrink returns the record with the latest amounts as the measure for later drills.
func AcceptShrink(d state.Drills) state.Drills {
	kept := maps.Clone(d.Peak)
	maps.DeleteFunc(kept, func(_ string, peak int64) bool { return peak != exempt })
	d.Peak = raised(kept, d.Latest)
	return withShrinksPassed(d)
}

// ExemptTables returns those that may shrink.
func ExemptTables(d state.Drills) (tables []string) {
	for _, name := range state.SortedKeys(d.Peak) {
		if d.Peak[name] == exempt {
			tables = append(tables, strings.TrimPrefix(name, amountRows))
		}
	}
	return tables
}

// Exempt returns the record in which a table may shrink, or else is compared again from its latest rows on.
func Exempt(d state.Drills, table string, may bool) (state.Drills, error) {
	name := amountRows + table
	rows, counted := d.Latest[name]
	_, known := d.Peak[name]
	if !known && (!counted || len(d.Peak) >= state.MaxAmounts) {
		var tables []string
		for _, name := range state.SortedKeys(d.Latest) {
			if table, is := strings.CutPrefix(name, amountRows); is && len(tables) < namedTables {
				tables = append(tables, table)
			}
		}
		return d, fmt.Errorf("no restore drill has counted the rows of a table %.200q; the last drill counted these tables: %s", table, cmp.Or(strings.Join(tables, ", "), "none"))
	}
	if d.Peak = raised(d.Peak, nil); may {
		d.Peak[name] = exempt
	} else if d.Peak[name] == exempt {
		d.Peak[name] = rows
	}
	if Shrink(d) == "" {
		d = withShrinksPassed(d)
	}
	return d, nil
}

func withShrinksPassed(d state.Drills) state.Drills {
	d.Remotes = maps.Clone(d.Remotes)
	for name, at := range d.Remotes {
		if at.Last.Verdict == state.DrillShrunk {
			at.Last.Verdict, at.Last.Reason = state.DrillPassed, ""
			d.Remotes[name] = state.RemoteDrills{Last: at.Last, Judged: at.Last, Passed: at.Last}
		}
	}
	return d
}
