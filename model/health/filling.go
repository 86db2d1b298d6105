package health

import (
	"fmt"
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/model/quantity"
	"github.com/isonomia-mesh/isonomia/model/state"
)

const (
	day = 24 * time.Hour
	// A disk is nearly full if less than a tenth of it is free, and also less than ampleFreeDiskBytes.
	ampleFreeDiskBytes = 5 << 30
	// diskFullWarningDays is how many days before a disk is predicted to be full the problem is reported.
	diskFullWarningDays = 7
	// Predicting a disk's usage needs at least minTrendDays of daily minimums, and uses at most maxTrendDays.
	minTrendDays, maxTrendDays = 4, 8
)

// Filling predicts when a disk will be full. It tracks each day's minimum of free space, so that temporary peaks such as backups do not look like a
// trend. The zero value is ready to use.
type Filling struct {
	dailyMinimums []int64 // minimum free bytes of each completed day, oldest first
	todaysMinimum int64   // minimum free bytes of the current day
	since         time.Time
	outlook       string
	freeAtOutlook int64 // the free bytes when the disk's forecast (outlook) was last computed
}

// After returns f updated with one more measurement of the disk. The disk counts as full when only reserve bytes are free.
func (f Filling) After(now time.Time, size, free, reserve int64) Filling {
	switch age := now.Sub(f.since); {
	case age < 0 || age > 2*day: // restart the history: this is the first measurement, the clock was set back, or the machine was suspended
		f.dailyMinimums, f.todaysMinimum, f.since = nil, free, now
	case age >= day:
		f.dailyMinimums, f.todaysMinimum, f.since = append(slices.Clone(f.dailyMinimums[max(0, len(f.dailyMinimums)-maxTrendDays+1):]), f.todaysMinimum), free, now
	default:
		f.todaysMinimum = min(f.todaysMinimum, free)
	}
	// Update the disk's forecast only after a large change: each new text costs a raft log entry, and the problem would flap near a threshold.
	if moved := max(free-f.freeAtOutlook, f.freeAtOutlook-free) > min(size, 10*ampleFreeDiskBytes)/100; f.outlook == "" || moved || f.since.Equal(now) {
		f.outlook, f.freeAtOutlook = f.describeDiskOutlook(size, free, reserve), free
	}
	return f
}

// Outlook returns the value of the node attribute state.AttrDiskOutlook, which is "" if the disk has enough free space.
func (f Filling) Outlook() string { return f.outlook }

func (f Filling) describeDiskOutlook(size, free, reserve int64) string {
	left := fmt.Sprintf("has %s of %s free", formatDiskSize(free), formatDiskSize(size))
	if loss := f.medianDailyFreeSpaceLoss(); loss > 0 {
		if days := (min(f.todaysMinimum, f.dailyMinimums[len(f.dailyMinimums)-1]) - reserve) / loss; days < diskFullWarningDays {
			return fmt.Sprintf("%s, loses %s a day, and will be full within %d days", left, formatDiskSize(loss), max(2, days+1))
		}
	}
	if free < min(size/10, ampleFreeDiskBytes) {
		return left
	}
	return ""
}

// medianDailyFreeSpaceLoss returns the median loss of free bytes per day, so one large import is not a trend. It returns 0 until minTrendDays have passed.
func (f Filling) medianDailyFreeSpaceLoss() int64 {
	if len(f.dailyMinimums) < minTrendDays {
		return 0
	}
	var losses []int64
	for i, low := range f.dailyMinimums[1:] {
		losses = append(losses, f.dailyMinimums[i]-low)
	}
	slices.Sort(losses)
	return losses[(len(losses)-1)/2]
}

func formatDiskSize(bytes int64) string { return quantity.Format(state.AttrDisk, bytes*quantity.Milli) }
