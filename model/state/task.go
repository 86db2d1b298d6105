package state

// Some commands do more than commit a generation: down --volumes deletes data afterwards, and an import of host paths first stops their writers and
// copies the files. State records that work when the command is accepted, and the leader does it. So it needs neither the client, nor the node that
// the client has talked to. Since Version 26.

// Task is that work. A system has at most one, and keeps the last one when it has ended.
type Task struct {
	ID string `cbor:"1,keyasint"` // the proposal of its command
	By string `cbor:"2,keyasint"`
	// Intent is the undeploy that must succeed before a deletion, or the deployment that an import has led to; 0 = none.
	Intent uint64 `cbor:"3,keyasint,omitempty" json:",omitempty"`
	// One of these two is set until the task has ended.
	Deletion *Deletion `cbor:"4,keyasint,omitempty" json:",omitempty"`
	Import   *Import   `cbor:"5,keyasint,omitempty" json:",omitempty"`
	// AbortedBy is the person who has asked to end an import before its deployment.
	AbortedBy string `cbor:"6,keyasint,omitempty" json:",omitempty"`
	// Failure is nil unless the task has ended without doing its work.
	Failure *TaskFailure `cbor:"7,keyasint,omitempty" json:",omitempty"`
}

// Deletion names the undeployed data that a task deletes.
type Deletion struct {
	Services []string `cbor:"1,keyasint,omitempty" json:",omitempty"` // none means all
	// KeepsSystem spares the secrets and the expiry of a temporary system.
	KeepsSystem bool `cbor:"2,keyasint,omitempty" json:",omitempty"`
}

// Import is a deployment that waits for the files of host paths.
type Import struct {
	Request  []byte   `cbor:"1,keyasint"`                             // encrypted for the managers, because it has secrets
	Packages []string `cbor:"2,keyasint,omitempty" json:",omitempty"` // that the deployment needs
	// Stops has the services that are stopped for the copy, and that must run again in the end.
	Stops []string `cbor:"3,keyasint,omitempty" json:",omitempty"`
}

// TaskFailure is the error that the task's command reports.
type TaskFailure struct {
	Code    string `cbor:"1,keyasint"`
	Message string `cbor:"2,keyasint"`
	Hint    string `cbor:"3,keyasint,omitempty" json:",omitempty"`
}

// BeginTask is the command that records a task which begins with no generation.
type BeginTask struct {
	System string `cbor:"1,keyasint"`
	Task   Task   `cbor:"2,keyasint"`
}

// EndTask is the command with which the leader ends a task.
type EndTask struct {
	System  string       `cbor:"1,keyasint"`
	ID      string       `cbor:"2,keyasint"`
	Failure *TaskFailure `cbor:"3,keyasint,omitempty" json:",omitempty"`
}

func (BeginTask) command() {}
func (EndTask) command()   {}

// IsOpen reports whether the task has work left.
func (k Task) IsOpen() bool { return k.Deletion != nil || k.Import != nil }

// IsCopying reports whether the task is an import whose deployment has not begun.
func (k Task) IsCopying() bool { return k.Import != nil && k.Intent == 0 }

// IsDeletionDue reports whether a system has a deletion that waits for nothing. Until then it holds up nothing, so that a rollback can end its undeploy.
func (s *State) IsDeletionDue(system string) bool {
	k := s.Tasks.At(system)
	return k.Deletion != nil && s.Systems.At(system).Settled >= k.Intent
}

// HoldingTask returns the task that a change of a kind must wait for, or nil. A deployment between two deleted volumes would find half of its data,
// and a start during an import would write files that the import misses.
func (s *State) HoldingTask(system, kind string) *Task {
	if k := s.Tasks.Ref(system); k != nil && (k.IsCopying() || s.IsDeletionDue(system) && !IsAdjustment(kind)) {
		return k
	}
	return nil
}

func (t *tx) beginTask(c BeginTask) Result {
	switch last := t.s.Tasks.At(c.System); {
	case t.s.Version < eighthRelease || !ValidSystem(c.System) || !c.Task.IsOpen():
		return refuse(ErrInvalid, "the task is not valid")
	case last.ID == c.Task.ID: // a retry
	case last.IsOpen():
		return refuse(ErrStale, "the cluster is still finishing an earlier command")
	default:
		t.s.Tasks = t.s.Tasks.Set(c.System, c.Task)
	}
	return Result{}
}

// followTask keeps a system's task in step with a generation that is being committed.
func followTask(s *State, b Begin, intent uint64) {
	k := s.Tasks.At(b.System)
	switch {
	case b.Task != nil:
		k = *b.Task
		k.Intent = intent
	case k.IsCopying() && k.ID == b.Proposal:
		k.Intent = intent
	case k.Deletion != nil && b.Intent == 0 && !s.IsDeletionDue(b.System):
		k.Deletion, k.Failure = nil, &TaskFailure{Code: "aborted", Message: "no data was deleted, because another change by " + b.By + " has replaced this one"}
	default:
		return
	}
	s.Tasks = s.Tasks.Set(b.System, k)
}

func (t *tx) endTask(c EndTask) Result {
	k := t.s.Tasks.At(c.System)
	if k.ID != c.ID || !k.IsOpen() {
		return Result{}
	}
	if undeploy, _ := t.s.Intent(c.System, k.Intent); c.Failure != nil && k.Deletion != nil {
		recordFailure(t.s, c.System, undeploy.Last, c.Failure.Message)
	}
	k.Deletion, k.Import, k.Failure = nil, nil, c.Failure
	t.s.Tasks = t.s.Tasks.Set(c.System, k)
	return Result{}
}
