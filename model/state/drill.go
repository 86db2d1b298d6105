package state

import (
	"strings"
	"time"
)

// Argv is a command line stored as one string, with zero bytes between the arguments, so that it can be compared with ==.
type Argv string

// ArgvOf joins a program and its arguments, none of which may contain a zero byte.
func ArgvOf(words []string) Argv { return Argv(strings.Join(words, "\x00")) }

// Words splits the command line into the program and its arguments. It is the inverse of ArgvOf.
func (a Argv) Words() []string {
	if a == "" {
		return nil
	}
	return strings.Split(string(a), "\x00")
}

// DrillVerdict is the result of a restore drill, which is a test restore of a backup.
type DrillVerdict string

// The possible results of a restore drill (a test restore of a backup).
const (
	DrillPassed  DrillVerdict = "passed"
	DrillFailed  DrillVerdict = "failed"
	DrillShrunk  DrillVerdict = "shrunk"  // the restored service works, but has far less data than before
	DrillUntried DrillVerdict = "untried" // the drill could not run, so nothing is known about the backup
)

// Drill records one restore drill: an attempt to restore a service from a backup remote and start it in isolation from production.
type Drill struct {
	Verdict    DrillVerdict  `cbor:"1,keyasint"`           // empty if no drill has run
	At         time.Time     `cbor:"2,keyasint"`           // when the drill ended
	Node       string        `cbor:"3,keyasint,omitempty"` // name of the node that ran the drill
	Backup     string        `cbor:"4,keyasint,omitempty"` // name of the backup on the remote
	Generation uint64        `cbor:"5,keyasint,omitempty"` // number of the restored snapshot
	Taken      time.Time     `cbor:"6,keyasint,omitzero"`  // when the restored snapshot was taken
	Restore    time.Duration `cbor:"7,keyasint,omitempty"` // time from the first request to the remote until the service was healthy
	Took       time.Duration `cbor:"8,keyasint,omitempty"`
	Reason     string        `cbor:"9,keyasint,omitempty"` // why the drill did not pass
	// Target is the point in time to which a PostgreSQL WAL archive was recovered. Since Version 10.
	Target time.Time `cbor:"10,keyasint,omitzero" json:",omitzero"`
	// LeftOut tells the user which services of the application the drill did not test, and why. Since Version 18.
	LeftOut string `cbor:"68,keyasint,omitempty" json:",omitempty"`
}

// RemoteDrills has the latest restore drills of one volume or database from one backup remote.
type RemoteDrills struct {
	Last   Drill `cbor:"1,keyasint,omitzero"`
	Judged Drill `cbor:"2,keyasint,omitzero"` // the latest drill that was able to run
	Passed Drill `cbor:"3,keyasint,omitzero"` // the passed drill with the newest snapshot; retention keeps its backup
}

// Amounts has the sizes of a snapshot's contents, by measure: "bytes", "files" or "rows.TABLE".
type Amounts map[string]int64

// BegunDrill is a restore drill that has no result yet. If it is interrupted, the leader repeats it.
type BegunDrill struct {
	Remote   string    `cbor:"1,keyasint"`
	At       time.Time `cbor:"2,keyasint"`
	Attempts int       `cbor:"3,keyasint"` // 0 if no drill is in progress
	Random   bool      `cbor:"4,keyasint,omitempty"`
	Backup   string    `cbor:"5,keyasint,omitempty"` // the backup under test, which retention must keep
}

// Drills records the results of the restore drills of one volume or database.
type Drills struct {
	Revision uint64                  `cbor:"1,keyasint"`
	Remotes  map[string]RemoteDrills `cbor:"2,keyasint,omitempty"` // the latest restore drills, by name of the backup remote
	Begun    BegunDrill              `cbor:"3,keyasint,omitzero"`
	// Latest has the sizes of the last snapshot that a restore drill tested, taken at Measured. Peak has the highest since a user accepted a drop.
	Latest   Amounts   `cbor:"4,keyasint,omitempty"`
	Measured time.Time `cbor:"5,keyasint,omitzero"`
	Peak     Amounts   `cbor:"6,keyasint,omitempty"`
	// Past has the earlier drills, which newer ones have replaced in Remotes. Only Apply changes it. Since Version 8.
	Past []PastDrill `cbor:"7,keyasint,omitempty" json:",omitempty"`
	// Incidental is set if this data has been restored only as part of the drills of other services. Since Version 18.
	Incidental bool `cbor:"68,keyasint,omitempty" json:",omitempty"`
	// Baseline is zero if no drill of the whole application has passed. Since Version 18.
	Baseline DrillBaseline `cbor:"69,keyasint,omitzero" json:",omitzero"`
}

// DrillBaseline records which of an application's services worked in the last restore drill that passed.
type DrillBaseline struct {
	Setup  string   `cbor:"1,keyasint,omitempty"` // digest of the services that ran in the drill, and of what the sandbox lacked
	Worked []string `cbor:"2,keyasint,omitempty"`
	// Exempt lists the services that restore drills did not cover before State version 18, and that have not worked in any drill since.
	Exempt []string `cbor:"3,keyasint,omitempty"`
}

// IsZero reports whether b is empty, so that empty lists and nil lists have the same encoding.
func (b DrillBaseline) IsZero() bool {
	return b.Setup == "" && len(b.Worked) == 0 && len(b.Exempt) == 0
}

// PastDrill is an earlier restore drill, with the name of the backup remote that it tested.
type PastDrill struct {
	Remote string `cbor:"1,keyasint"`
	Drill  Drill  `cbor:"2,keyasint"`
}

// LastPassed returns the most recent restore drill that passed, on any backup remote.
func (d Drills) LastPassed() (last Drill, ok bool) {
	for _, name := range SortedKeys(d.Remotes) {
		if p := d.Remotes[name].Passed; p.At.After(last.At) {
			last = p
		}
	}
	return last, last.Verdict != ""
}

// DrilledBackups returns the backups on a remote that retention must keep, because they last passed a restore drill or are being tested now.
func (s *State) DrilledBackups(remote string) map[string]bool {
	kept := map[string]bool{}
	for _, d := range s.Drills.All() {
		kept[d.Remotes[remote].Passed.Backup] = true
		if d.Begun.Remote == remote {
			kept[d.Begun.Backup] = true
		}
	}
	delete(kept, "")
	return kept
}

// RecordDrills is the command that replaces a component's restore drill results. It is refused if the stored Revision has changed.
type RecordDrills struct {
	Component string `cbor:"1,keyasint"`
	Drills    Drills `cbor:"2,keyasint"`
}

func (RecordDrills) command() {}

func (t *tx) recordRestoreDrillResults(c RecordDrills) Result {
	switch {
	case t.s.Version < thirdRelease:
		return refuse(ErrInvalid, "drills need version %d of State", thirdRelease)
	case max(len(c.Drills.Latest), len(c.Drills.Peak)) > MaxAmounts:
		return refuse(ErrInvalid, "a drill has at most %d amounts", MaxAmounts)
	case !t.s.Custody.Has(c.Component):
		return refuse(ErrUnknown, "%s has no state", c.Component)
	case t.s.Drills.At(c.Component).Revision != c.Drills.Revision:
		return refuse(ErrStale, "another drill of %s has been recorded", c.Component)
	}
	before := t.s.Drills.At(c.Component)
	c.Drills.Past = before.Past
	for _, name := range SortedKeys(before.Remotes) {
		if last := before.Remotes[name].Last; t.s.Version >= thirdRelease && last.Verdict != "" && !last.At.Equal(c.Drills.Remotes[name].Last.At) {
			c.Drills.Past = appendBounded(c.Drills.Past, PastDrill{Remote: name, Drill: last}, MaxPastDrills)
		}
	}
	c.Drills.Revision++
	t.s.Drills = t.s.Drills.Set(c.Component, c.Drills)
	return Result{}
}
