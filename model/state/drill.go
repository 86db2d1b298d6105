package state

import (
	"strings"
	"time"
)

// Argv is a command as one comparable value.
type Argv string

// ArgvOf joins a program and its arguments, none of which may contain a zero byte.
func ArgvOf(words []string) Argv { return Argv(strings.Join(words, "\x00")) }

// Words is the inverse of ArgvOf.
func (a Argv) Words() []string {
	if a == "" {
		return nil
	}
	return strings.Split(string(a), "\x00")
}

// DrillVerdict is the result of a drill.
type DrillVerdict string

// Verdicts of drills.
const (
	DrillPassed  DrillVerdict = "passed"
	DrillFailed  DrillVerdict = "failed"
	DrillShrunk  DrillVerdict = "shrunk"  // the service works, with far fewer data than before
	DrillUntried DrillVerdict = "untried" // something was lacking, so nothing is known about the backup
)

// Drill is one attempt to bring a service back from a remote, cut off from production.
type Drill struct {
	Verdict    DrillVerdict  `cbor:"1,keyasint"`           // "": there was none
	At         time.Time     `cbor:"2,keyasint"`           // of its end
	Node       string        `cbor:"3,keyasint,omitempty"` // name
	Backup     string        `cbor:"4,keyasint,omitempty"` // its name on the remote
	Generation uint64        `cbor:"5,keyasint,omitempty"` // of the snapshot
	Taken      time.Time     `cbor:"6,keyasint,omitzero"`  // when the snapshot was
	Restore    time.Duration `cbor:"7,keyasint,omitempty"` // from the first request to the remote until the service was healthy
	Took       time.Duration `cbor:"8,keyasint,omitempty"`
	Reason     string        `cbor:"9,keyasint,omitempty"` // why it did not pass
	// Target is the time to which an archive of WAL was recovered. Since Version 10.
	Target time.Time `cbor:"10,keyasint,omitzero" json:",omitzero"`
	// LeftOut tells people which services of the application it did not test, and why. Since Version 18.
	LeftOut string `cbor:"68,keyasint,omitempty" json:",omitempty"`
}

// RemoteDrills are the drills of one component from one remote.
type RemoteDrills struct {
	Last   Drill `cbor:"1,keyasint,omitzero"`
	Judged Drill `cbor:"2,keyasint,omitzero"` // the last one that could be tried
	Passed Drill `cbor:"3,keyasint,omitzero"` // of the newest snapshot that passed; retention keeps its backup
}

// Amounts say how much a snapshot holds, by what is counted: "bytes", "files", "rows.TABLE".
type Amounts map[string]int64

// BegunDrill is a drill without a result yet. If it is interrupted, the leader repeats it.
type BegunDrill struct {
	Remote   string    `cbor:"1,keyasint"`
	At       time.Time `cbor:"2,keyasint"`
	Attempts int       `cbor:"3,keyasint"` // 0: none has begun
	Random   bool      `cbor:"4,keyasint,omitempty"`
	Backup   string    `cbor:"5,keyasint,omitempty"` // retention keeps it
}

// Drills is what the drills of a component have shown.
type Drills struct {
	Revision uint64                  `cbor:"1,keyasint"`
	Remotes  map[string]RemoteDrills `cbor:"2,keyasint,omitempty"` // by name
	Begun    BegunDrill              `cbor:"3,keyasint,omitzero"`
	// Latest are the amounts of the newest drilled snapshot, which was taken at Measured. Peak are the highest ones since
	// an operator accepted a shrink.
	Latest   Amounts   `cbor:"4,keyasint,omitempty"`
	Measured time.Time `cbor:"5,keyasint,omitzero"`
	Peak     Amounts   `cbor:"6,keyasint,omitempty"`
	// Past has the drills that are no remote's last one any more. Only Apply changes it. Since Version 8.
	Past []PastDrill `cbor:"7,keyasint,omitempty" json:",omitempty"`
	// Incidental says that the component has only taken part in the drills of others. Since Version 18.
	Incidental bool `cbor:"68,keyasint,omitempty" json:",omitempty"`
	// Baseline is zero if no drill of the whole application has passed. Since Version 18.
	Baseline DrillBaseline `cbor:"69,keyasint,omitzero" json:",omitzero"`
}

// DrillBaseline is what the last drill that passed has shown of an application's services.
type DrillBaseline struct {
	Setup  string   `cbor:"1,keyasint,omitempty"` // a digest of what ran and what was lacking
	Worked []string `cbor:"2,keyasint,omitempty"`
	// Exempt are services without which drills passed before Version 18, and which have worked in none since.
	Exempt []string `cbor:"3,keyasint,omitempty"`
}

// IsZero lets empty lists be encoded like none.
func (b DrillBaseline) IsZero() bool {
	return b.Setup == "" && len(b.Worked) == 0 && len(b.Exempt) == 0
}

// PastDrill is a drill with the name of its remote.
type PastDrill struct {
	Remote string `cbor:"1,keyasint"`
	Drill  Drill  `cbor:"2,keyasint"`
}

// LastPassed returns the most recent of the drills that passed, from any remote.
func (d Drills) LastPassed() (last Drill, ok bool) {
	for _, name := range SortedKeys(d.Remotes) {
		if p := d.Remotes[name].Passed; p.At.After(last.At) {
			last = p
		}
	}
	return last, last.Verdict != ""
}

// DrilledBackups returns the names of the backups on a remote that retention must keep for the sake of drills.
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

// RecordDrills replaces the record of a component, if that still has the revision in Drills.
type RecordDrills struct {
	Component string `cbor:"1,keyasint"`
	Drills    Drills `cbor:"2,keyasint"`
}

func (RecordDrills) command() {}

func (t *tx) recordDrills(c RecordDrills) Result {
	switch {
	case t.s.Version < DrillVersion:
		return refuse(ErrInvalid, "drills need version %d of State", DrillVersion)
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
		if last := before.Remotes[name].Last; t.s.Version >= pastVersion && last.Verdict != "" && !last.At.Equal(c.Drills.Remotes[name].Last.At) {
			c.Drills.Past = appendBounded(c.Drills.Past, PastDrill{Remote: name, Drill: last}, MaxPastDrills)
		}
	}
	c.Drills.Revision++
	t.s.Drills = t.s.Drills.Set(c.Component, c.Drills)
	return Result{}
}
