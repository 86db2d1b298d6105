package state

import (
	"maps"
	"slices"
	"time"
)

// Remote is a backup destination outside the cluster, such as an S3 bucket. The list of its backups is stored on the remote, not in State.
type Remote struct {
	RemoteConfig
	Revision uint64 `cbor:"20,keyasint"` // log index of the last SetRemote
	// Claim is the log index of the last ClaimRemote. Only the leader that proposed it may work on the remote. Zero means unclaimed.
	Claim uint64                    `cbor:"21,keyasint,omitempty"`
	Tasks map[RemoteTask]TaskRecord `cbor:"22,keyasint,omitempty"`
	Last  BackupRecord              `cbor:"23,keyasint,omitzero"`
	// Damage is the damage that the last check found and that no later backup has repaired.
	Damage RemoteFailure `cbor:"24,keyasint,omitzero"`
	// Past has the earlier backup attempts, oldest first. Of repeated failures with one cause, only the last is kept. Since Version 8.
	Past []PastBackup `cbor:"25,keyasint,omitempty" json:",omitempty"`
	// Traffic is the traffic in the month of the last task, and TrafficBefore is the traffic of the previous recorded month. Since Version 14.
	Traffic       Traffic `cbor:"26,keyasint,omitzero" json:",omitzero"`
	TrafficBefore Traffic `cbor:"27,keyasint,omitzero" json:",omitzero"`
}

// Traffic counts the leader's requests and transferred bytes for one backup remote in one month.
type Traffic struct {
	Month    string `cbor:"1,keyasint"` // the calendar month in UTC, such as 2027-01
	Requests int64  `cbor:"2,keyasint"`
	Sent     int64  `cbor:"3,keyasint"` // Sent and Received are in bytes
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

// PastBackup is an earlier backup attempt. The backup itself may have been deleted since.
type PastBackup struct {
	At    time.Time    `cbor:"1,keyasint"`
	Cause FailureCause `cbor:"2,keyasint,omitempty"` // empty if the backup succeeded
}

// RemoteConfig has the user's settings for a backup remote, and the remote's keys.
type RemoteConfig struct {
	Name     string         `cbor:"1,keyasint"`
	URL      string         `cbor:"2,keyasint"`           // the remote's location, without a password
	Secret   []byte         `cbor:"3,keyasint"`           // the credentials and encryption keys, encrypted so that only managers can read them
	Keep     time.Duration  `cbor:"4,keyasint,omitempty"` // the age at which a backup expires
	Lock     time.Duration  `cbor:"5,keyasint,omitempty"` // how long the storage provider protects objects from deletion; 0 means no lock
	Rate     int64          `cbor:"6,keyasint,omitempty"` // upload limit in bytes per second; 0 means no limit
	ReadOnly ReadOnlyReason `cbor:"7,keyasint,omitempty"` // empty if this cluster writes to the remote
	Since    time.Time      `cbor:"8,keyasint"`           // when the remote was added, or URL or ReadOnly last changed
	// Owner identifies this cluster as the remote's writer. It is random, because a recovered cluster has the same id as the original.
	Owner string `cbor:"9,keyasint,omitempty"`
	// KeyHolders is a fingerprint of who could read the backups (plan.KeyHolders) when the newest encryption key was created.
	KeyHolders string `cbor:"10,keyasint,omitempty"`
	// LoginCA is the fingerprint of the cluster's CA (plan.Managers) when the credentials were set. It is empty if there are no credentials.
	LoginCA string `cbor:"11,keyasint,omitempty"`
	// Released has WRITER/SYSTEM for each system whose backups by a former writer may expire, because this cluster has recovered the system, or
	// a user has given it up. Since Version 26.
	Released []string `cbor:"12,keyasint,omitempty" json:",omitempty"`
}

// Writable reports whether this cluster makes backups on the remote.
func (r RemoteConfig) Writable() bool { return r.ReadOnly == "" }

// ReadOnlyReason says why the cluster does not write to a backup remote.
type ReadOnlyReason string

// The reasons why the cluster does not write to a backup remote.
const (
	ReadOnlyChosen    ReadOnlyReason = "chosen"     // a user made the remote read-only
	ReadOnlyRecovered ReadOnlyReason = "recovered"  // this cluster was recovered from a backup, and the original cluster may still be running
	ReadOnlyTakenOver ReadOnlyReason = "taken-over" // another cluster now writes to the remote
)

// RemoteTask is a kind of work that the leader does on a backup remote, such as a backup, prune or check.
type RemoteTask string

// The tasks that the leader runs on a backup remote.
const (
	TaskBackup       RemoteTask = "backup"
	TaskPrune        RemoteTask = "prune"
	TaskCheck        RemoteTask = "check"         // checks that all objects needed by the backups exist
	TaskReadData     RemoteTask = "read-data"     // a check that also reads every byte
	TaskPruneDamaged RemoteTask = "prune-damaged" // a prune that also deletes incomplete or damaged backups
)

// Valid reports whether t is a known RemoteTask.
func (t RemoteTask) Valid() bool { return t.Writes() || t == TaskCheck || t == TaskReadData }

// Writes reports whether the task needs a writable remote.
func (t RemoteTask) Writes() bool { return t == TaskBackup || t == TaskPrune || t == TaskPruneDamaged }

// TaskRecord describes the last run of a task on a backup remote.
type TaskRecord struct {
	Requested uint64        `cbor:"1,keyasint,omitempty"` // log index of the last RequestTask
	Index     uint64        `cbor:"2,keyasint,omitempty"` // log index of the State at the start of the run
	At        time.Time     `cbor:"3,keyasint,omitzero"`  // when the run ended
	Summary   string        `cbor:"4,keyasint,omitempty"` // result text for the user
	Failure   RemoteFailure `cbor:"5,keyasint,omitzero"`
}

// RemoteFailure describes a failure of a backup remote. The zero value means no failure.
type RemoteFailure struct {
	Cause   FailureCause `cbor:"1,keyasint"`
	Message string       `cbor:"2,keyasint"`
	Since   time.Time    `cbor:"3,keyasint"` // time of the first of the consecutive failures
}

// FailureCause classifies a RemoteFailure, and selects the hint that the user is shown.
type FailureCause string

// The causes for which a task on a backup remote can fail.
const (
	CauseLogin       FailureCause = "login"
	CauseFull        FailureCause = "full"
	CauseUnavailable FailureCause = "unavailable"
	CauseMissing     FailureCause = "missing" // the remote's location no longer contains any backups
	CauseDamaged     FailureCause = "damaged"
	CauseLost        FailureCause = "lost"      // older backups are damaged, but the newest is intact
	CauseKeys        FailureCause = "keys"      // the cluster cannot decrypt the remote's keys
	CauseSource      FailureCause = "source"    // the cluster could not read a part of its own data
	CauseLifecycle   FailureCause = "lifecycle" // a lifecycle rule of the bucket will delete objects
	CauseOther       FailureCause = "other"
)

// BackupRecord describes the newest backup on a remote.
type BackupRecord struct {
	ID string    `cbor:"1,keyasint"`
	At time.Time `cbor:"2,keyasint"`
	// Setup is a digest of the deployments, secrets and keys in the backup.
	Setup string `cbor:"3,keyasint"`
}

// OffsiteCopy describes the newest snapshot of a volume or database on a backup remote.
type OffsiteCopy struct {
	Generation uint64    `cbor:"1,keyasint"`
	ID         string    `cbor:"2,keyasint"`
	Taken      time.Time `cbor:"3,keyasint"`           // when the snapshot was taken
	Uploaded   time.Time `cbor:"4,keyasint"`           // time of the first backup that included the snapshot
	Verified   uint64    `cbor:"5,keyasint,omitempty"` // number of the newest verified snapshot on the remote; 0 if there is none
}

// OffsiteKey returns the key in State.Offsite for a component's newest snapshot on a backup remote.
func OffsiteKey(remote, component string) string { return remote + "/" + component }

// SetRemote is the command that adds or changes a backup remote. It cancels the leader's claim on the remote.
type SetRemote struct {
	Config   RemoteConfig `cbor:"1,keyasint"`
	Revision uint64       `cbor:"2,keyasint"` // the command is refused unless Remote.Revision still has this value; 0 for a new remote
}

// RemoveRemote is the command that removes a backup remote from the cluster. The backups on the remote are not deleted.
type RemoveRemote struct {
	Name string `cbor:"1,keyasint"`
	// DropSnapshots discards the snapshots that exist only on the remote. Without it, the removal is refused if there are any.
	DropSnapshots bool `cbor:"2,keyasint,omitempty"`
}

// ClaimRemote is the command with which the leader gets the exclusive right to work on a backup remote.
type ClaimRemote struct {
	Name     string `cbor:"1,keyasint"`
	Revision uint64 `cbor:"2,keyasint"`
}

// RequestTask asks the leader to run a task on a backup remote. The task is done once TaskRecord.Index reaches the log index of the request.
type RequestTask struct {
	Name string     `cbor:"1,keyasint"`
	Task RemoteTask `cbor:"2,keyasint"`
}

// RecordTask stores the result of a task on a backup remote. With an empty Task it stores only Copies, which may need several log entries.
type RecordTask struct {
	Name    string                 `cbor:"1,keyasint"`
	Claim   uint64                 `cbor:"2,keyasint"`
	Task    RemoteTask             `cbor:"3,keyasint,omitempty"`
	Record  TaskRecord             `cbor:"4,keyasint,omitzero"`
	Backup  BackupRecord           `cbor:"5,keyasint,omitzero"`  // zero if the task created no backup
	Copies  map[string]OffsiteCopy `cbor:"6,keyasint,omitempty"` // changed entries of State.Offsite, by component; an empty ID deletes the entry
	Damage  RemoteFailure          `cbor:"7,keyasint,omitzero"`  // the damage now known on the remote, which replaces Remote.Damage
	Traffic Traffic                `cbor:"8,keyasint,omitzero"`  // traffic since the previous RecordTask
}

func (SetRemote) command()    {}
func (RemoveRemote) command() {}
func (ClaimRemote) command()  {}
func (RequestTask) command()  {}
func (RecordTask) command()   {}

func (t *tx) setBackupRemote(c SetRemote) Result {
	r, known := t.s.Remotes.Get(c.Config.Name)
	switch {
	case t.s.Version < thirdRelease:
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

func (t *tx) removeBackupRemote(c RemoveRemote) Result {
	if !t.s.Remotes.Has(c.Name) {
		return refuse(ErrUnknown, "there is no remote %.80q", c.Name)
	}
	if only := t.s.OnlyOnRemote(c.Name); len(only) > 0 && !c.DropSnapshots {
		return refuse(ErrConflict, "only remote %s has snapshot %d of %s", c.Name, only[0].Generation, only[0].Service)
	}
	if res := t.removeSnapshotsFromRemote(t.s.OnRemote(c.Name)); res.Code != OK {
		return res
	}
	t.s.Remotes = t.s.Remotes.Delete(c.Name)
	for key := range t.s.Offsite.Prefix(OffsiteKey(c.Name, "")) {
		t.s.Offsite = t.s.Offsite.Delete(key)
	}
	return Result{}
}

func (t *tx) claimBackupRemoteForLeader(c ClaimRemote) Result {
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

func (t *tx) requestRemoteTask(c RequestTask) Result {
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
	t.s.Remotes = t.s.Remotes.Set(r.Name, r.withTaskRecord(c.Task, record))
	return Result{}
}

func (t *tx) recordRemoteTask(c RecordTask) Result {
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
	if t.s.Version >= fourthRelease && c.Traffic.Month != "" {
		r = r.withTraffic(c.Traffic)
	}
	before := r.Tasks[c.Task]
	repeated := before.Failure.Cause != "" && before.Failure.Cause == c.Record.Failure.Cause
	if t.s.Version >= thirdRelease && c.Task == TaskBackup && !before.At.IsZero() && !repeated {
		r.Past = appendBounded(r.Past, PastBackup{At: before.At, Cause: before.Failure.Cause}, MaxPastBackups)
	}
	c.Record.Requested, c.Record.Failure = before.Requested, c.Record.Failure.withStartTimeOf(before.Failure)
	r.Damage = c.Damage.withStartTimeOf(r.Damage)
	t.s.Remotes = t.s.Remotes.Set(r.Name, r.withTaskRecord(c.Task, c.Record))
	return Result{}
}

func appendBounded[T any](list []T, item T, limit int) []T {
	return slices.Concat(list[max(0, len(list)+1-limit):], []T{item})
}

func (f RemoteFailure) withStartTimeOf(before RemoteFailure) RemoteFailure {
	if f.Cause != "" && before.Cause != "" {
		f.Since = before.Since
	}
	return f
}

func (r Remote) withTaskRecord(task RemoteTask, record TaskRecord) Remote {
	tasks := map[RemoteTask]TaskRecord{}
	maps.Copy(tasks, r.Tasks)
	tasks[task], r.Tasks = record, tasks
	return r
}
