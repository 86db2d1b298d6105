package state

import (
	"maps"
	"slices"
	"time"
)

// Remote is a place outside the cluster that holds backups. Their list is on the remote, not in State.
type Remote struct {
	RemoteConfig
	Revision uint64 `cbor:"20,keyasint"` // log index of the last SetRemote
	// Claim is the log index of the last ClaimRemote. Only its proposer works on the remote; 0 = nobody.
	Claim uint64                    `cbor:"21,keyasint,omitempty"`
	Tasks map[RemoteTask]TaskRecord `cbor:"22,keyasint,omitempty"`
	Last  BackupRecord              `cbor:"23,keyasint,omitzero"`
	// Damage is what the last check has found, as far as no backup has repaired it.
	Damage RemoteFailure `cbor:"24,keyasint,omitzero"`
	// Past has the attempts at a backup before the last one, oldest first. Of a repeated failure it has the last. Since Version 8.
	Past []PastBackup `cbor:"25,keyasint,omitempty" json:",omitempty"`
	// Traffic is that of the month of the last task, and TrafficBefore that of the one before. Since Version 14.
	Traffic       Traffic `cbor:"26,keyasint,omitzero" json:",omitzero"`
	TrafficBefore Traffic `cbor:"27,keyasint,omitzero" json:",omitzero"`
}

// Traffic is what the leader's work on a remote has cost in one month.
type Traffic struct {
	Month    string `cbor:"1,keyasint"` // such as 2027-01, in UTC
	Requests int64  `cbor:"2,keyasint"`
	Sent     int64  `cbor:"3,keyasint"` // bytes
	Received int64  `cbor:"4,keyasint"`
}

func (r Remote) withTraffic(more Traffic) Remote {
	if more.Month != r.Traffic.Month {
		r.TrafficBefore, r.Traffic = r.Traffic, Traffic{Month: more.Month}
	}
	r.Traffic.Requests += more.Requests
	r.Traffic.Sent += more.Sent
	r.Traffic.Received += more.Received
	return r
}

// PastBackup is an earlier attempt at a backup. The remote may have dropped it since.
type PastBackup struct {
	At    time.Time    `cbor:"1,keyasint"`
	Cause FailureCause `cbor:"2,keyasint,omitempty"` // "": it succeeded
}

// RemoteConfig is what an operator says about a remote, and its keys.
type RemoteConfig struct {
	Name     string         `cbor:"1,keyasint"`
	URL      string         `cbor:"2,keyasint"`           // without a password
	Secret   []byte         `cbor:"3,keyasint"`           // the login and the keys, encrypted for managers
	Keep     time.Duration  `cbor:"4,keyasint,omitempty"` // the age at which a backup expires
	Lock     time.Duration  `cbor:"5,keyasint,omitempty"` // how long the provider protects objects; 0 = not at all
	Rate     int64          `cbor:"6,keyasint,omitempty"` // of uploads, in bytes a second; 0 = no limit
	ReadOnly ReadOnlyReason `cbor:"7,keyasint,omitempty"` // "" = this cluster writes it
	Since    time.Time      `cbor:"8,keyasint"`           // when it was added, or ReadOnly last changed
	// Owner is the name under which this cluster writes. It is random, because a recovered cluster has its original's id.
	Owner string `cbor:"9,keyasint,omitempty"`
	// KeyHolders is the result of plan.KeyHolders when the newest key was made.
	KeyHolders string `cbor:"10,keyasint,omitempty"`
	// LoginCA is the result of plan.Managers when the login was set; "" = there is none.
	LoginCA string `cbor:"11,keyasint,omitempty"`
}

// Writable reports whether this cluster makes backups on the remote.
func (r RemoteConfig) Writable() bool { return r.ReadOnly == "" }

// ReadOnlyReason says why a cluster does not write a remote.
type ReadOnlyReason string

// Values of ReadOnlyReason.
const (
	ReadOnlyChosen    ReadOnlyReason = "chosen"     // by an operator
	ReadOnlyRecovered ReadOnlyReason = "recovered"  // the cluster was made from a backup, and its original may still run
	ReadOnlyTakenOver ReadOnlyReason = "taken-over" // another cluster writes it now
)

// RemoteTask is a kind of work that the leader does on a remote.
type RemoteTask string

// Values of RemoteTask.
const (
	TaskBackup       RemoteTask = "backup"
	TaskPrune        RemoteTask = "prune"
	TaskCheck        RemoteTask = "check"         // whether all that the backups need is there
	TaskReadData     RemoteTask = "read-data"     // a check that also reads every byte
	TaskPruneDamaged RemoteTask = "prune-damaged" // a prune that also drops the backups that are not whole
)

// Valid reports whether t is one of the values above.
func (t RemoteTask) Valid() bool { return t.Writes() || t == TaskCheck || t == TaskReadData }

// Writes reports whether the task needs a writable remote.
func (t RemoteTask) Writes() bool { return t == TaskBackup || t == TaskPrune || t == TaskPruneDamaged }

// TaskRecord is the last attempt at a task.
type TaskRecord struct {
	Requested uint64        `cbor:"1,keyasint,omitempty"` // log index of the last RequestTask
	Index     uint64        `cbor:"2,keyasint,omitempty"` // of the State with which the attempt began
	At        time.Time     `cbor:"3,keyasint,omitzero"`  // when it ended
	Summary   string        `cbor:"4,keyasint,omitempty"` // for people
	Failure   RemoteFailure `cbor:"5,keyasint,omitzero"`
}

// RemoteFailure is something wrong with a remote; the zero value is nothing.
type RemoteFailure struct {
	Cause   FailureCause `cbor:"1,keyasint"`
	Message string       `cbor:"2,keyasint"`
	Since   time.Time    `cbor:"3,keyasint"` // of the first in a row
}

// FailureCause selects the hint for a RemoteFailure.
type FailureCause string

// Values of FailureCause.
const (
	CauseLogin       FailureCause = "login"
	CauseFull        FailureCause = "full"
	CauseUnavailable FailureCause = "unavailable"
	CauseMissing     FailureCause = "missing" // the place holds no backups any more
	CauseDamaged     FailureCause = "damaged"
	CauseLost        FailureCause = "lost"      // older backups are damaged, and the newest is whole
	CauseKeys        FailureCause = "keys"      // the cluster cannot open the remote's keys
	CauseSource      FailureCause = "source"    // the cluster could not read a part of its own data
	CauseLifecycle   FailureCause = "lifecycle" // a rule of the bucket will take objects away
	CauseOther       FailureCause = "other"
)

// BackupRecord describes the newest backup on a remote.
type BackupRecord struct {
	ID string    `cbor:"1,keyasint"`
	At time.Time `cbor:"2,keyasint"`
	// Setup is a digest of the deployments, secrets and keys in it.
	Setup string `cbor:"3,keyasint"`
}

// OffsiteCopy describes the newest snapshot of a component on a remote.
type OffsiteCopy struct {
	Generation uint64    `cbor:"1,keyasint"`
	ID         string    `cbor:"2,keyasint"`
	Taken      time.Time `cbor:"3,keyasint"`           // the snapshot's At
	Uploaded   time.Time `cbor:"4,keyasint"`           // the time of the first backup with it
	Verified   uint64    `cbor:"5,keyasint,omitempty"` // generation of the newest verified snapshot there; 0 = none
}

// OffsiteKey returns the key in State.Offsite.
func OffsiteKey(remote, component string) string { return remote + "/" + component }

// SetRemote adds or changes a remote. It ends the claim on it.
type SetRemote struct {
	Config   RemoteConfig `cbor:"1,keyasint"`
	Revision uint64       `cbor:"2,keyasint"` // that is replaced; 0 for a new remote
}

// RemoveRemote forgets a remote. Its backups stay where they are.
type RemoveRemote struct {
	Name string `cbor:"1,keyasint"`
	// DropSnapshots gives up the snapshots that no node has. Without it, they refuse the removal.
	DropSnapshots bool `cbor:"2,keyasint,omitempty"`
}

// ClaimRemote makes its proposer the only one that works on a remote.
type ClaimRemote struct {
	Name     string `cbor:"1,keyasint"`
	Revision uint64 `cbor:"2,keyasint"`
}

// RequestTask asks whoever leads for a task. It is done once TaskRecord.Index has reached the index of the request.
type RequestTask struct {
	Name string     `cbor:"1,keyasint"`
	Task RemoteTask `cbor:"2,keyasint"`
}

// RecordTask stores the outcome of a task. Without a Task it stores only Copies, which may not fit into one entry.
type RecordTask struct {
	Name    string                 `cbor:"1,keyasint"`
	Claim   uint64                 `cbor:"2,keyasint"`
	Task    RemoteTask             `cbor:"3,keyasint,omitempty"`
	Record  TaskRecord             `cbor:"4,keyasint,omitzero"`
	Backup  BackupRecord           `cbor:"5,keyasint,omitzero"`  // zero: none was made
	Copies  map[string]OffsiteCopy `cbor:"6,keyasint,omitempty"` // changes, by component; one without an ID is gone
	Damage  RemoteFailure          `cbor:"7,keyasint,omitzero"`  // replaces Remote.Damage
	Traffic Traffic                `cbor:"8,keyasint,omitzero"`  // since the last record
}

func (SetRemote) command()    {}
func (RemoveRemote) command() {}
func (ClaimRemote) command()  {}
func (RequestTask) command()  {}
func (RecordTask) command()   {}

func (t *tx) setRemote(c SetRemote) Result {
	r, known := t.s.Remotes.Get(c.Config.Name)
	switch {
	case t.s.Version < RemotesVersion:
		return refuse(ErrInvalid, "every node must be upgraded first")
	case !ValidName(c.Config.Name) || c.Config.URL == "":
		return refuse(ErrInvalid, "a remote needs a name and a URL")
	case r.Revision != c.Revision:
		return refuse(ErrStale, "remote %s was changed by somebody else", c.Config.Name)
	case !known && t.s.Remotes.Len() >= MaxRemotes:
		return refuse(ErrLimit, "there are %d remotes, the most there may be", MaxRemotes)
	}
	r.RemoteConfig, r.Revision, r.Claim = c.Config, t.index, 0
	t.s.Remotes = t.s.Remotes.Set(r.Name, r)
	return Result{}
}

func (t *tx) removeRemote(c RemoveRemote) Result {
	if !t.s.Remotes.Has(c.Name) {
		return refuse(ErrUnknown, "there is no remote %.80q", c.Name)
	}
	if only := t.s.OnlyOnRemote(c.Name); len(only) > 0 && !c.DropSnapshots {
		return refuse(ErrConflict, "only remote %s has snapshot %d of %s", c.Name, only[0].Generation, only[0].Service)
	}
	if res := t.releaseFromRemote(t.s.OnRemote(c.Name)); res.Code != OK {
		return res
	}
	t.s.Remotes = t.s.Remotes.Delete(c.Name)
	for key := range t.s.Offsite.Prefix(OffsiteKey(c.Name, "")) {
		t.s.Offsite = t.s.Offsite.Delete(key)
	}
	return Result{}
}

func (t *tx) claimRemote(c ClaimRemote) Result {
	r, known := t.s.Remotes.Get(c.Name)
	switch {
	case t.from != "":
		return refuse(ErrDenied, "only the leader works on remotes")
	case !known || r.Revision != c.Revision:
		return refuse(ErrStale, "remote %.80q was changed or removed", c.Name)
	}
	r.Claim = t.index
	t.s.Remotes = t.s.Remotes.Set(r.Name, r)
	return Result{}
}

func (t *tx) requestTask(c RequestTask) Result {
	r, known := t.s.Remotes.Get(c.Name)
	switch {
	case !known:
		return refuse(ErrUnknown, "there is no remote %.80q", c.Name)
	case !c.Task.Valid():
		return refuse(ErrInvalid, "there is no task %.80q", c.Task)
	case c.Task.Writes() && !r.Writable():
		return refuse(ErrConflict, "remote %s is read-only", r.Name)
	}
	record := r.Tasks[c.Task]
	record.Requested = t.index
	t.s.Remotes = t.s.Remotes.Set(r.Name, r.withTask(c.Task, record))
	return Result{}
}

func (t *tx) recordTask(c RecordTask) Result {
	r := t.s.Remotes.At(c.Name)
	switch {
	case r.Claim == 0 || r.Claim != c.Claim:
		return refuse(ErrStale, "the claim on remote %.80q has ended", c.Name)
	case c.Task != "" && !c.Task.Valid():
		return refuse(ErrInvalid, "there is no task %.80q", c.Task)
	}
	for _, component := range slices.Sorted(maps.Keys(c.Copies)) {
		if key, kept := OffsiteKey(r.Name, component), c.Copies[component]; kept.ID == "" {
			t.s.Offsite = t.s.Offsite.Delete(key)
		} else {
			t.s.Offsite = t.s.Offsite.Set(key, kept)
		}
	}
	if c.Task == "" {
		return Result{}
	}
	if c.Backup.ID != "" {
		r.Last = c.Backup
	}
	if t.s.Version >= EvictionVersion && c.Traffic.Month != "" {
		r = r.withTraffic(c.Traffic)
	}
	before := r.Tasks[c.Task]
	repeated := before.Failure.Cause != "" && before.Failure.Cause == c.Record.Failure.Cause
	if t.s.Version >= pastVersion && c.Task == TaskBackup && !before.At.IsZero() && !repeated {
		r.Past = appendBounded(r.Past, PastBackup{At: before.At, Cause: before.Failure.Cause}, MaxPastBackups)
	}
	c.Record.Requested, c.Record.Failure = before.Requested, c.Record.Failure.following(before.Failure)
	r.Damage = c.Damage.following(r.Damage)
	t.s.Remotes = t.s.Remotes.Set(r.Name, r.withTask(c.Task, c.Record))
	return Result{}
}

// appendBounded returns a new list that ends with item, without the oldest entries beyond limit.
func appendBounded[T any](list []T, item T, limit int) []T {
	return slices.Concat(list[max(0, len(list)+1-limit):], []T{item})
}

func (f RemoteFailure) following(before RemoteFailure) RemoteFailure {
	if f.Cause != "" && before.Cause != "" {
		f.Since = before.Since
	}
	return f
}

func (r Remote) withTask(task RemoteTask, record TaskRecord) Remote {
	tasks := map[RemoteTask]TaskRecord{}
	maps.Copy(tasks, r.Tasks)
	tasks[task], r.Tasks = record, tasks
	return r
}
