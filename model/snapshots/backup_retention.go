package snapshots

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/model/query"
	"github.com/isonomia-mesh/isonomia/model/state"
)

const (
	oneDay = 24 * time.Hour
	// DefaultBackupKeep is the age at which a backup expires, unless its remote is configured otherwise.
	DefaultBackupKeep = 365 * oneDay
	// maxGapBetweenBackups is the longest time between two recent backups, as long as clocks and backups work.
	maxGapBetweenBackups = 3 * BackupEvery
	// Every backup is kept up to the age keepAllBackupsFor, and the last backup of every WAL chain up to the age keepChainBackupsFor.
	keepAllBackupsFor   = 6 * time.Hour
	keepChainBackupsFor = 30 * oneDay
)

// StoredBackup has the facts about a backup on a remote that decide how long the backup is kept.
type StoredBackup struct {
	ID     string
	At     time.Time
	Broken bool            // a part of the backup cannot be read
	States map[string]bool // the components in the backup; true for those with a verified snapshot
	// Chains has, for each WAL chain in the backup, the time up to which it reaches. Rest is a digest of the backup's other contents.
	Chains map[string]time.Time
	Rest   string
	// Writer is a result of WriterOf, or empty if the backup cannot be read. Systems is needed only for the LastOfFormerWriters.
	Writer  string
	Systems []string
}

// KeepReason says why retention keeps a backup.
type KeepReason string

// Values of KeepReason.
const (
	KeptNewest      KeepReason = "newest"
	KeptLastCopy    KeepReason = "last copy"
	KeptUnrecovered KeepReason = "not recovered"
	KeptVerified    KeepReason = "last verified"
	KeptDrilled     KeepReason = "last drilled"
	KeptChain       KeepReason = "end of a chain"
	KeptRecent      KeepReason = "recent"
	KeptHourly      KeepReason = "hourly"
	KeptDaily       KeepReason = "daily"
	KeptWeekly      KeepReason = "weekly"
	KeptMonthly     KeepReason = "monthly"
)

// Irreplaceable reports whether a backup that is kept for this reason is worth keeping even if it is broken.
func (k KeepReason) Irreplaceable() bool {
	return k == KeptNewest || k == KeptLastCopy || k == KeptVerified || k == KeptUnrecovered
}

// RetainBackups returns the reason to keep each backup, by id. Backups without an entry have expired. backups must be ordered by writing, the last
// one first. A broken backup never replaces another one.
//
// It reads no clock. A backup's age is the sum of the gaps between it and the newest backup, without gaps that are too long to result from thinning.
// So neither a clock jump nor a month of failed backups makes any backup expire.
func RetainBackups(s *state.State, r state.Remote, backups []StoredBackup) map[string]KeepReason {
	kept, periods := map[string]KeepReason{}, map[string]bool{}
	last := newestBackupCopyFinder{backedUpComponents: BackedUp(s, r.Name), verified: map[string]bool{}}
	drilled, unrecovered := s.DrilledBackups(r.Name), Unrecovered(s, r.RemoteConfig, backups)
	newest := slices.IndexFunc(backups, func(b StoredBackup) bool { return !b.Broken })
	chains := walChainEndFinder{until: map[string]time.Time{}}
	var age, oldest time.Duration
	for i, b := range backups {
		if gap := backups[max(i-1, 0)].At.Sub(b.At); gap.Abs() <= maxGapBetweenBackups+oldest {
			age += gap // a negative gap takes back what a backup with a wrong time adds
			oldest = max(oldest, age)
		}
		young := age <= cmp.Or(r.Keep, DefaultBackupKeep)
		thinned, period := retentionPeriodOf(b, age)
		ends, superseded := chains.visitBackup(b)
		superseded = superseded && thinned == KeptRecent
		switch needed := last.visitBackup(b, young); {
		case unrecovered[b.ID] != nil:
			kept[b.ID] = KeptUnrecovered
		case i == 0 || i == newest:
			kept[b.ID] = KeptNewest
		case needed != "":
			kept[b.ID] = needed
		case drilled[b.ID]:
			kept[b.ID] = KeptDrilled
		case young && !periods[period] && !superseded || newest < 0:
			kept[b.ID] = thinned
		case young && ends && age <= keepChainBackupsFor:
			kept[b.ID] = KeptChain
		}
		periods[period] = periods[period] || !b.Broken
	}
	return kept
}

// retentionPeriodOf returns the hour, day, week or month (in UTC) that a backup of this age represents. One backup is kept per period.
func retentionPeriodOf(b StoredBackup, age time.Duration) (KeepReason, string) {
	at := b.At.UTC()
	switch {
	case age <= keepAllBackupsFor:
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

// newestBackupCopyFinder finds the backups with the newest copy, and the newest verified copy, of each component. It must see the backups newest first.
type newestBackupCopyFinder struct {
	backedUpComponents []string        // the components that are still backed up, sorted; the copies of others expire by age
	verified           map[string]bool // has an entry for each component seen so far, true once a verified copy was seen
}

func (l newestBackupCopyFinder) visitBackup(b StoredBackup, young bool) (why KeepReason) {
	for component, verified := range b.States {
		before, seen := l.verified[component]
		if !b.Broken {
			l.verified[component] = before || verified
		}
		switch _, lives := slices.BinarySearch(l.backedUpComponents, component); {
		case !lives && !young:
		case verified && !before:
			why = KeptVerified
		case !seen:
			why = cmp.Or(why, KeptLastCopy)
		}
	}
	return why
}

// walChainEndFinder finds the backups that hold the end of a WAL chain. It must see the backups newest first.
type walChainEndFinder struct {
	until map[string]time.Time
	newer StoredBackup // the last backup seen that is not broken
}

// visitBackup reports whether b has WAL that no newer backup has, and whether a newer backup of the same hour differs only by more WAL.
func (c *walChainEndFinder) visitBackup(b StoredBackup) (ends, superseded bool) {
	for chain, until := range b.Chains {
		ends = ends || until.After(c.until[chain])
		if !b.Broken {
			c.until[chain] = query.LaterTime(until, c.until[chain])
		}
	}
	superseded = len(b.Chains) > 0 && !ends && b.Rest == c.newer.Rest && b.At.Truncate(time.Hour).Equal(c.newer.At.Truncate(time.Hour))
	if !b.Broken {
		c.newer = b
	}
	return ends, superseded
}
