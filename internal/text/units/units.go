// Package units formats measured sizes and durations for people. model/quantity formats the exact quantities of a configuration.
package units

import (
	"fmt"
	"time"
)

// Bytes returns a size in the unit that leaves one to three digits before the point.
func Bytes(n int64) string {
	if n < 1000 {
		return fmt.Sprintf("%d B", n)
	}
	value, units := float64(n), "kMGTPE"
	for {
		value /= 1000
		if value < 999.95 || len(units) == 1 {
			return fmt.Sprintf("%.1f %cB", value, units[0])
		}
		units = units[1:]
	}
}

// Duration formats d in its largest unit. Below ten minutes or ten hours it adds the next smaller unit, as in 3m05s.
func Duration(d time.Duration) string {
	seconds, minutes, hours := int(d.Seconds()), int(d.Minutes()), int(d.Hours())
	switch {
	case d < 0:
		return "0s"
	case d < time.Minute:
		return fmt.Sprintf("%ds", seconds)
	case d < time.Hour:
		return formatTwoUnits(minutes, "m", seconds%60, "s")
	case d < 48*time.Hour:
		return formatTwoUnits(hours, "h", minutes%60, "m")
	}
	return fmt.Sprintf("%dd", hours/24)
}

func formatTwoUnits(large int, unit string, small int, smallUnit string) string {
	if large >= 10 || small == 0 {
		return fmt.Sprintf("%d%s", large, unit)
	}
	return fmt.Sprintf("%d%s%02d%s", large, unit, small, smallUnit)
}
