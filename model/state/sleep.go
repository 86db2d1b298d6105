package state

import (
	"slices"
	"time"
)

// A service with OnDemand runs only while it is used. Its instance always stays in its generation, with its place, its
// numbers and its state. It starts once to prove that it works. Then it cycles through Active, Stopping, Sleeping and
// Starting, once for each time that it is called. Stopping and Starting are claims, so its dependents never run without
// it. An instance that fails to wake keeps sleeping and records the reason; its deployment does not fail.

// OnDemand says when an instance goes to sleep. It is not part of the instance's key, so a change restarts nothing.
type OnDemand struct {
	// Idle is how long the instance must be without a connection before it sleeps.
	Idle time.Duration `cbor:"1,keyasint,omitempty" json:",omitempty"`
	// MinUptime is for how long it stays awake at least.
	MinUptime time.Duration `cbor:"2,keyasint,omitempty" json:",omitempty"`
	// MaxAge and MaxMemory limit the age of a process and its size in bytes; 0 = no limit. A process beyond a limit
	// stops as soon as it is unused, or is replaced if that causes no downtime.
	MaxAge    time.Duration `cbor:"3,keyasint,omitempty" json:",omitempty"`
	MaxMemory int64         `cbor:"4,keyasint,omitempty" json:",omitempty"`
	// Schedule is a cron schedule, and Every the time between two runs. With neither, the instance starts only
	// when it is called. With one of them it runs until it exits, unless it has ports.
	Schedule string        `cbor:"5,keyasint,omitempty" json:",omitempty"`
	Every    time.Duration `cbor:"6,keyasint,omitempty" json:",omitempty"`
	// Queue delays a run that is due during another run. Without it, such a run is skipped.
	Queue bool `cbor:"7,keyasint,omitempty" json:",omitempty"`
	// Stored keeps a managed state as a snapshot while the instance sleeps. Its node then need not keep the files, or even be up.
	Stored bool `cbor:"8,keyasint,omitempty" json:",omitempty"`
	// TimeZone is the IANA name of the zone of Schedule and Every; "" = UTC. Since Version 8.
	TimeZone string `cbor:"9,keyasint,omitempty" json:",omitempty"`
}

// Timed reports whether an instance runs on a schedule. d may be nil.
func (d *OnDemand) Timed() bool { return d != nil && (d.Schedule != "" || d.Every > 0) }

// IsJob reports whether the instance runs on a schedule, each time to completion.
func (r InstanceSpec) IsJob() bool { return r.OnDemand.Timed() && len(r.Spec.Ports) == 0 }

// Demand changes the OnDemand of an existing instance. With nil the instance always runs.
type Demand struct {
	Instance string    `cbor:"1,keyasint"`
	OnDemand *OnDemand `cbor:"2,keyasint,omitempty"`
}

// Answers reports whether clients of the instance's address get an answer, possibly after it has woken.
func (r Instance) Answers() bool { return r.Phase == Active || r.cycles() }

// cycles reports whether the instance is asleep, waking or going to sleep. These phases do not make its system unsettled.
func (r Instance) cycles() bool {
	if !r.Slept || r.Obsolete || r.Halted != "" {
		return false
	}
	switch r.Phase {
	case Sleeping, Starting, Stopping:
		return true
	case Saving, Restoring, Restored:
		return r.storedAsleep()
	}
	return false
}

// storedAsleep reports whether the instance's state is to be a snapshot while it sleeps.
func (r Instance) storedAsleep() bool {
	return r.OnDemand != nil && r.OnDemand.Stored && r.Managed && r.Slept && !r.Obsolete && r.Halted == ""
}

// wakesFromStore reports whether a sleeping instance restores its state if that is a snapshot. Since Version 5 it also does
// if its OnDemand no longer says Stored, because the state may have been stored before that change.
func wakesFromStore(s *State, r Instance) bool {
	return r.storedAsleep() || s.Version >= secondRelease && r.Managed && !r.Obsolete && r.Halted == ""
}

// CanStore returns "" if the state of a sleeping instance may be saved as a snapshot now, else why not. As long as its
// node also has the files, the instance starts from those.
func CanStore(s *State, r Instance) string {
	c := s.Custody.At(r.CustodyKey())
	switch {
	case !r.storedAsleep() || r.Phase != Sleeping || r.SaveFailed:
		return "its state stays where it is"
	case r.Called:
		return "somebody calls it"
	case c.Node != r.Node || c.LeavesTimeline():
		return "its state is not here"
	}
	if by := NeededBy(s, r.InstanceSpec); by != "" {
		return by + " needs it"
	}
	return ""
}

// InStore returns the snapshot that has custody of a sleeping instance's state, if any. onNode reports whether the node also has the files.
func InStore(s *State, r Instance) (snap Snapshot, onNode, ok bool) {
	c := s.Custody.At(r.CustodyKey())
	if r.Phase != Sleeping || c.Node != "" || c.Snapshot == "" {
		return snap, false, false
	}
	snap, ok = s.SnapshotByID(r.CustodyKey(), c.Snapshot)
	return snap, c.From == r.Node, ok
}

// free records that the node of a sleeping instance no longer has the files of its state.
func (t *tx) free(r Instance) Verdict {
	c := t.s.Custody.At(r.CustodyKey())
	if c.Node != "" || c.Snapshot == "" {
		return Verdict{Code: ErrPhase, Reason: "its state is not in the store"}
	}
	c.From = ""
	putCustody(t.s, r.CustodyKey(), c)
	return Verdict{}
}

// NeededBy returns a service that depends on r and is running, about to start, or called; "" = none.
func NeededBy(s *State, r InstanceSpec) string { return neededBy(s, r, map[string]bool{}) }

func neededBy(s *State, r InstanceSpec, seen map[string]bool) string {
	for _, key := range s.UsersOf(r) {
		u, ok := s.Instances.Get(key)
		if !ok || seen[key] {
			continue
		}
		seen[key] = true
		switch {
		case u.Phase.Alive():
			return u.Service
		case u.Obsolete || u.Halted != "":
		case u.Phase == Prepared || u.Phase == Restored:
			return u.Service
		case u.Phase == Sleeping && (u.Called || neededBy(s, u.InstanceSpec, seen) != ""):
			return u.Service
		}
	}
	return ""
}

// CanSleep returns "" if an instance of the newest generation may go to sleep now, else why not.
func CanSleep(s *State, r Instance) string {
	switch {
	case r.OnDemand == nil || r.Obsolete || r.Halted != "":
		return "it is part of the newest generation"
	case r.Trial:
		return "it has to prove itself"
	case r.Phase != Active:
		return "it is " + string(r.Phase)
	}
	if by := NeededBy(s, r.InstanceSpec); by != "" {
		return by + " needs it"
	}
	return ""
}

// sleepsOnceReady reports whether a prepared instance may sleep without starting first: it has proved itself, and its data
// are in place. An instance whose process may have survived its node's downtime is started instead, which adopts the process.
func sleepsOnceReady(s *State, r Instance) bool {
	if r.OnDemand == nil || !r.Slept || r.Obsolete || r.Halted != "" || r.MayRun {
		return false
	}
	c, known := s.Custody.Get(r.CustodyKey())
	stored := r.OnDemand.Stored && c.Node == "" && c.Snapshot != ""
	return !r.Managed || !known || (c.Node == r.Node || stored) && c.Wanted == ""
}

// asleep returns r in the phase Sleeping. r has stopped, or need not start.
func asleep(r Instance, at time.Time) Instance {
	r.Phase, r.Trial, r.Called = Sleeping, false, r.Called || r.OnDemand == nil
	if r.OnDemand.Timed() && !r.OnDemand.Queue && at.After(r.Passed) {
		r.Passed = at
	}
	return r
}

// sleepsFirst sets Slept and Passed of a new instance. In an adaptation or a manual run it inherits both: it need not
// prove itself again, and makes up for missed runs. A scheduled instance starts only at its scheduled time.
func sleepsFirst(s *State, r Instance, g Generation) Instance {
	if r.OnDemand == nil {
		r.Slept = false
		return r
	}
	r.Slept = r.Slept || r.OnDemand.Timed()
	if r.Passed.IsZero() && r.OnDemand.Timed() {
		r.Passed = g.At
	}
	if g.Kind != KindAdapt && g.Kind != KindRun {
		return r
	}
	for _, o := range s.ServiceInstances(r.System, r.Service) {
		if o.Slept {
			r.Slept = true
			if !o.Passed.IsZero() && !skipsRuns(s, o) {
				r.Passed = o.Passed
			}
		}
	}
	return r
}

// keepAsleepInRestore spares a new instance the first start that proves it, if its service sleeps: a restore brings no new program. An instance whose
// data is replaced does not count as asleep yet, so that the restore waits for the load, and fails with it.
func (t *tx) keepAsleepInRestore(key string) {
	r := t.s.Instances.At(key)
	sleeps := func(o Instance) bool { return o.Phase == Sleeping && (o.Node == r.Node || o.Managed) }
	if t.s.Version < eighthRelease || r.OnDemand == nil || r.Slept || !slices.ContainsFunc(t.s.ServiceInstances(r.System, r.Service), sleeps) {
		return
	}
	c := t.s.Custody.At(r.CustodyKey())
	r.SleepsOnceRestored = r.Managed && (c.Wanted != "" || c.Snapshot != "" && !c.CameFrom(r.InstanceSpec))
	r.Slept = !r.SleepsOnceRestored
	putInstance(t.s, r)
}

// sleepIfRestored gives an instance with SleepsOnceRestored the custody of the data that it has loaded, and returns it asleep.
func (t *tx) sleepIfRestored(r Instance) Instance {
	if !r.SleepsOnceRestored || r.Obsolete || r.Halted != "" || t.s.Custody.At(r.CustodyKey()).Snapshot != r.Snapshot {
		return r
	}
	putCustody(t.s, r.CustodyKey(), AfterActive(t.s, r.InstanceSpec, t.index))
	r.SleepsOnceRestored, r.Slept = false, true
	return asleep(r, r.Passed)
}

// demand changes when instances sleep.
func (t *tx) demand(all []Demand, at time.Time) {
	for _, d := range all {
		r, ok := t.s.Instances.Get(d.Instance)
		if !ok {
			continue
		}
		r.OnDemand, r.Passed = d.OnDemand, time.Time{}
		if r.OnDemand.Timed() {
			r.Slept, r.Passed = true, at
		}
		if r.OnDemand == nil { // a sleeping instance is woken only now, so that its clients always get an answer
			r.Slept = r.cycles()
			r.Called = r.Phase == Sleeping
		}
		t.setInstance(r)
		t.s.Specs = t.s.Specs.Set(r.Key, r.InstanceSpec)
	}
}

// awaitsWaking reports whether r depends on a sleeping service, which wakes before r starts. Since Version 5 a service
// that cannot wake yet does not count. seen has the keys already visited.
func awaitsWaking(s *State, r Instance, seen map[string]bool) bool {
	for _, on := range r.DependsOn {
		d, ok := s.Dependency(on)
		if !ok || !d.cycles() || seen[d.Key] {
			continue
		}
		if seen[d.Key] = true; s.Version < secondRelease || d.Phase.Alive() || canBegin(s, d, seen) {
			return true
		}
	}
	return false
}

// servedInPlace reports whether the place that a sleeping instance depends on has an active instance, even one that is being replaced.
func servedInPlace(s *State, on string) bool {
	system, service, node, container, place := SplitPlace(on)
	if !place {
		return false
	}
	for _, o := range s.ServiceInstances(system, service) {
		if o.Node == node && o.Container == container && o.Phase == Active && o.Place() == on {
			return true
		}
	}
	return false
}

// FailedWhenItLastRan reports whether an instance has gone back to sleep after a failure.
func (r Instance) FailedWhenItLastRan() bool {
	return r.Phase == Sleeping && r.Attempts > 0 && r.Reason != ""
}
