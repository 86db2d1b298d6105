package cli

import (
	"fmt"
	"strings"
	"time"

	"github.com/isonomia-mesh/isonomia/node/api"
)

// parseRestoreTime parses the value of "restore --at". The seconds may have a fraction.
func parseRestoreTime(text string, zone *time.Location) (time.Time, error) {
	plain := strings.Replace(strings.TrimSpace(text), " UTC", "Z", 1)
	for _, clock := range []string{" 15:04:05", "T15:04:05", " 15:04", "T15:04"} {
		for _, offset := range []string{"", "Z07:00", "Z07", "Z0700", " Z07:00", " Z0700"} {
			if t, err := time.ParseInLocation(time.DateOnly+clock+offset, plain, zone); err == nil && !t.IsZero() {
				return t, nil
			}
		}
	}
	return time.Time{}, usagef("for example --at '2026-12-29 14:03:05' in local time, or --at 2026-12-29T14:03:05.25Z", "--at %q is not a date with a time", text)
}

// coverageNotes returns one line per PostgreSQL snapshot with archived WAL, giving the period it covers in a format that restore --at accepts.
func coverageNotes(list []api.Snapshot, zone *time.Location) string {
	const layout = "2006-01-02 15:04:05.000000Z07:00"
	var b strings.Builder
	for _, s := range list {
		if !s.CoversFrom.IsZero() {
			fmt.Fprintf(&b, "%s@%d covers %s to %s\n", oneLine(s.Service), s.Generation, s.CoversFrom.In(zone).Format(layout), s.CoversUntil.In(zone).Format(layout))
		}
	}
	return b.String()
}
