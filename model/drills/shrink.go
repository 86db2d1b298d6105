package drills

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// The keys of state.Amounts, the sizes that drills compare to detect lost data.
const (
	sizeKeyBytes      = "bytes"
	sizeKeyFiles      = "files"
	sizeKeyPrefixRows = "rows." // followed by the name of a table
)

// An amount has shrunk if less than half of it is left, and the loss is at least this large. An amount that drops to zero has always shrunk, unless
// it is a table that still exists while other tables have rows.
const (
	minLostBytesToReport = 1 << 10
	minLostItemsToReport = 10
)

const tableMayShrinkMarker = -1

const (
	maxSizeMetricNameLength  = 160
	maxShrunkTablesInMessage = 3
	maxTablesInMessage       = 20
)

// AmountsOf returns the size, file count and row counts of a snapshot, which drills compare to detect lost data.
func AmountsOf(snap state.Snapshot, facts map[string]string) state.Amounts {
	all := state.Amounts{sizeKeyBytes: snap.Size}
	if snap.Ownership { // Only a copy of a directory records ownership. The number of files in a database dump means nothing.
		all[sizeKeyFiles] = snap.Files
	}
	for _, name := range state.SortedKeys(facts) {
		n, err := strconv.ParseInt(facts[name], 10, 64)
		if err == nil && n >= 0 && strings.HasPrefix(name, sizeKeyPrefixRows) && len(name) <= maxSizeMetricNameLength && len(all) < state.MaxAmounts {
			all[name] = n
		}
	}
	return all
}

func updatePeakDataSizes(peak, by state.Amounts) state.Amounts {
	out := state.Amounts{}
	maps.Copy(out, peak)
	for _, name := range state.SortedKeys(by) {
		if was, known := out[name]; by[name] > was && was != tableMayShrinkMarker && (known || len(out) < state.MaxAmounts) {
			out[name] = by[name]
		}
	}
	return out
}

// Shrink describes how much smaller the last drilled snapshot is than earlier ones. It returns "" if the data has not shrunk significantly.
func Shrink(d state.Drills) string {
	var tables, others []string
	hasRows := slices.ContainsFunc(state.SortedKeys(d.Latest), func(name string) bool { return strings.HasPrefix(name, sizeKeyPrefixRows) && d.Latest[name] > 0 })
	hasExempt := len(ExemptTables(d)) > 0
	for _, name := range state.SortedKeys(d.Peak) {
		was, least := d.Peak[name], int64(minLostItemsToReport)
		is, exists := d.Latest[name]
		if name == sizeKeyBytes {
			least = minLostBytesToReport
		}
		switch table, rows := strings.CutPrefix(name, sizeKeyPrefixRows); {
		case was == tableMayShrinkMarker, name == sizeKeyBytes && hasExempt: // A table that is allowed to shrink may account for most of the lost size.
		case is >= was-is, was-is < least && (is > 0 || rows && exists && hasRows):
		case rows && !exists:
			tables = append(tables, fmt.Sprintf("table %s no longer exists (rows before: %d)", table, was))
		case rows:
			tables = append(tables, fmt.Sprintf("table %s went from %d to %d rows", table, was, is))
		default:
			others = append(others, fmt.Sprintf("the snapshot shrank from %d to %d %s", was, is, name))
		}
	}
	if more := len(tables) - maxShrunkTablesInMessage; more > 0 {
		tables = append(tables[:maxShrunkTablesInMessage], fmt.Sprintf("likewise %d more", more))
	}
	return strings.Join(append(tables, others...), "; ")
}

// AcceptShrink returns the drill record with the latest sizes as the reference for later drills, so that they no longer count as shrunk.
func AcceptShrink(d state.Drills) state.Drills {
	kept := maps.Clone(d.Peak)
	maps.DeleteFunc(kept, func(_ string, peak int64) bool { return peak != tableMayShrinkMarker })
	d.Peak = updatePeakDataSizes(kept, d.Latest)
	return markShrunkDrillsPassed(d)
}

// ExemptTables returns the names of the database tables that may shrink without failing a drill.
func ExemptTables(d state.Drills) (tables []string) {
	for _, name := range state.SortedKeys(d.Peak) {
		if d.Peak[name] == tableMayShrinkMarker {
			tables = append(tables, strings.TrimPrefix(name, sizeKeyPrefixRows))
		}
	}
	return tables
}

// Exempt returns the drill record in which a table is allowed to shrink. If may is false, the table is compared again, from its latest row count.
func Exempt(d state.Drills, table string, may bool) (state.Drills, error) {
	name := sizeKeyPrefixRows + table
	rows, counted := d.Latest[name]
	_, known := d.Peak[name]
	if !known && (!counted || len(d.Peak) >= state.MaxAmounts) {
		var tables []string
		for _, name := range state.SortedKeys(d.Latest) {
			if table, is := strings.CutPrefix(name, sizeKeyPrefixRows); is && len(tables) < maxTablesInMessage {
				tables = append(tables, table)
			}
		}
		return d, fmt.Errorf("no restore drill has counted the rows of a table %.200q; the last drill counted these tables: %s", table, cmp.Or(strings.Join(tables, ", "), "none"))
	}
	if d.Peak = updatePeakDataSizes(d.Peak, nil); may {
		d.Peak[name] = tableMayShrinkMarker
	} else if d.Peak[name] == tableMayShrinkMarker {
		d.Peak[name] = rows
	}
	if Shrink(d) == "" {
		d = markShrunkDrillsPassed(d)
	}
	return d, nil
}

func markShrunkDrillsPassed(d state.Drills) state.Drills {
	d.Remotes = maps.Clone(d.Remotes)
	for name, at := range d.Remotes {
		if at.Last.Verdict == state.DrillShrunk {
			at.Last.Verdict, at.Last.Reason = state.DrillPassed, ""
			d.Remotes[name] = state.RemoteDrills{Last: at.Last, Judged: at.Last, Passed: at.Last}
		}
	}
	return d
}
