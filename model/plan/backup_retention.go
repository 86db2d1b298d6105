package plan

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/model/state"
)

const (
	oneDay = 24 * time.Hour
	// DefaultBackupKeep is the age at which a backup expires, unless its remote says otherwise.
	DefaultBackupKeep = 365 * oneDay
	// longestGap is the most by which two recent backups are apart while clocks and backups work.
	longestGap = 3 * BackupEvery
	// keepRecent is the age up to which every backup stays, and keepChains that up to which every chain does.
	keepRecent = 6 * time.Hour
	keepChains = 30 * oneDay
)

// StoredBackup is what retention knows of a backup.
type StoredBackup struct {
	ID     string
	At     time.Time
	Broken bool            // some of it cannot be read
	States map[string]bool // its components; true if it has a verified snapshot of one
	// Chains says until when it has the WAL of each chain. Rest is a digest of all else.
	Chains map[string]time.Time
	Rest   string
}

// KeepReason says why retention keeps a backup.
type KeepReason string

// Values of KeepReason.
const (
	KeptNewest   KeepReason = "newest"
	KeptLastCopy KeepReason = "last copy"
	KeptVerified KeepReason = "last verified"
	KeptDrilled  KeepReason = "last drilled"
	KeptChain    KeepReason = "end of a chain"
	KeptRecent   KeepReason = "recent"
	KeptHourly   KeepReason = "hourly"
	KeptDaily    KeepReason = "daily"
	KeptWeekly   KeepReason = "weekly"
	KeptMonthly  KeepReason = "monthly"
)

// Irreplaceable reports whether the backup is worth keeping even if it is broken.
func (k KeepReason) Irreplaceable() bool {
	return k == KeptNewest || k == KeptLastCopy || k == KeptVerified
}

// RetainBackups returns why backups stay, by id; the others have expired. backups are in the order of writing, the last
// one first. A broken backup displaces no other.
//
// It reads no clock. A backup's age is the sum of the gaps between it and the newest one, without those that thinning
// cannot explain. So neither a clock that jumps nor a month of failed backups makes any expire.
func RetainBackups(s *state.State, r state.Remote, backups []StoredBackup) map[string]KeepReason {
	kept, periods := map[string]KeepReason{}, map[string]bool{}
	last := lastCopies{living: BackedUp(s, r.Name), verified: map[string]bool{}}
	drilled := s.DrilledBackups(r.Name)
	newest := slices.IndexFunc(backups, func(b StoredBackup) bool { return !b.Broken })
	chains := chainEnds{until: map[string]time.Time{}}
	var age time.Duration
	for i, b := range backups {
		if gap := backups[max(i-1, 0)].At.Sub(b.At); gap > 0 && gap <= longestGap+age {
			age += gap
		}
		young := age <= cmp.Or(r.Keep, DefaultBackupKeep)
		thinned, period := periodOf(b, age)
		ends, superseded := chains.note(b)
		superseded = superseded && thinned == KeptRecent
		switch needed := last.note(b, young); {
		case i == 0 || i == newest:
			kept[b.ID] = KeptNewest
		case needed != "":
			kept[b.ID] = needed
		case drilled[b.ID]:
			kept[b.ID] = KeptDrilled
		case young && !periods[period] && !superseded || newest < 0:
			kept[b.ID] = thinned
		case young && ends && age <= keepChains:
			kept[b.ID] = KeptChain
		}
		periods[period] = periods[period] || !b.Broken
	}
	return kept
}

// periodOf returns the period, in UTC, of which one backup of that age stays.
func periodOf(b StoredBackup, age time.Duration) (KeepReason, string) {
	at := b.At.UTC()
	switch {
	case age <= keepRecent:
		return KeptRecent, b.ID
	case age <= 2*oneDay:
		return KeptHourly, at.Format("2006-01-02 15")
	case age <= 30*oneDay:
		return KeptDaily, at.Format(time.DateOnly)
	case age <= 26*7*oneDay:
		year, week := at.ISOWeek()
		return KeptWeekly, fmt.Sprint(year, week)
	}
	return KeptMonthly, at.Format("2006-01")
}

// lastCopies finds the last copy and the last verified copy of each state, in backups that it is shown newest first.
type lastCopies struct {
	living   []string        // sorted; the copies of other components expire by age
	verified map[string]bool // has the components seen so far
}

func (l lastCopies) note(b StoredBackup, young bool) (why KeepReason) {
	for component, verified := range b.States {
		before, seen := l.verified[component]
		if !b.Broken {
			l.verified[component] = before || verified
		}
		switch _, lives := slices.BinarySearch(l.living, component); {
		case !lives && !young:
		case verified && !before:
			why = KeptVerified
		case !seen:
			why = cmp.Or(why, KeptLastCopy)
		}
	}
	return why
}

// chainEnds follows the chains in backups that it is shown newest first.
type chainEnds struct {
	until map[string]time.Time
	newer StoredBackup // the last one that is not broken
}

// note reports whether b has WAL that no newer backup has, and whether one of the same hour differs only by more WAL.
func (c *chainEnds) note(b StoredBackup) (ends, superseded bool) {
	for chain, until := range b.Chains {
		ends = ends || until.After(c.until[chain])
		if !b.Broken {
			c.until[chain] = later(until, c.until[chain])
		}
	}
	superseded = len(b.Chains) > 0 && !ends && b.Rest == c.newer.Rest && b.At.Truncate(time.Hour).Equal(c.newer.At.Truncate(time.Hour))
	if !b.Broken {
		c.newer = b
	}
	return ends, superseded
}
