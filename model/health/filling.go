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
	// A disk is nearly full with less than a tenth free, unless that is more than plenty.
	plenty = 5 << 30
	// noticeDays is how long before a disk is full that is a problem.
	noticeDays = 7
	// A trend needs the lows of leastDays, and looks back over mostDays.
	leastDays, mostDays = 4, 8
)

// Filling follows the free space of a disk by each day's low, so that backups and other passing peaks make no trend.
// The zero value is ready.
type Filling struct {
	lows    []int64 // of whole days, the oldest first
	low     int64   // of the day under way
	since   time.Time
	outlook string
	told    int64 // the free bytes at that time
}

// After returns f after one more look at a disk that counts as full with reserve bytes free.
func (f Filling) After(now time.Time, size, free, reserve int64) Filling {
	switch age := now.Sub(f.since); {
	case age < 0 || age > 2*day: // the first look, or the machine has slept
		f.lows, f.low, f.since = nil, free, now
	case age >= day:
		f.lows, f.low, f.since = append(slices.Clone(f.lows[max(0, len(f.lows)-mostDays+1):]), f.low), free, now
	default:
		f.low = min(f.low, free)
	}
	// Each new text costs an entry of the log, and a disk near a limit would raise and end its problem in turns.
	if moved := max(free-f.told, f.told-free) > min(size, 10*plenty)/100; f.outlook == "" || moved || f.since.Equal(now) {
		f.outlook, f.told = f.describe(size, free, reserve), free
	}
	return f
}

// Outlook is the value of state.AttrDiskOutlook; "" if the disk has room enough.
func (f Filling) Outlook() string { return f.outlook }

func (f Filling) describe(size, free, reserve int64) string {
	left := fmt.Sprintf("has %s of %s free", diskSize(free), diskSize(size))
	if loss := f.dailyLoss(); loss > 0 {
		if days := (min(f.low, f.lows[len(f.lows)-1]) - reserve) / loss; days < noticeDays {
			return fmt.Sprintf("%s, loses %s a day, and will be full within %d days", left, diskSize(loss), max(2, days+1))
		}
	}
	if free < min(size/10, plenty) {
		return left
	}
	return ""
}

// dailyLoss is a median, so that one large import is no trend. It is 0 until there are days enough.
func (f Filling) dailyLoss() int64 {
	if len(f.lows) < leastDays {
		return 0
	}
	var losses []int64
	for i, low := range f.lows[1:] {
		losses = append(losses, f.lows[i]-low)
	}
	slices.Sort(losses)
	return losses[(len(losses)-1)/2]
}

func diskSize(bytes int64) string { return quantity.Format(state.AttrDisk, bytes*quantity.Milli) }
