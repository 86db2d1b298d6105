package state

import "time"

// A service with OnDemand runs only while somebody uses it. Its instance is part of its generation all the time, with its place, its numbers and its
// state. It starts once to prove itself. From then on it goes from Active by Stopping to Sleeping and from there by Starting to Active, as often as
// it is called. Both steps are claims, so what depends on it never runs without it. One that cannot be woken sleeps on, with the reason, until it is
// called again: that is no failure of its deployment.

// OnDemand says when an instance goes to sleep. It is not in an instance's key: what runs or sleeps goes on under another one.
type OnDemand struct {
	// Idle is for how long nobody must have had a connection.
	Idle time.Duration `cbor:"1,keyasint,omitempty" json:",omitempty"`
	// MinUptime is for how long it stays awake at least.
	MinUptime time.Duration `cbor:"2,keyasint,omitempty" json:",omitempty"`
	// MaxAge is for how long one process of it should run, and MaxMemory how many bytes it should have; 0 = as it likes. One that is older or
	// larger ends as soon as nobody uses it, or is replaced where nobody notices that.
	MaxAge    time.Duration `cbor:"3,keyasint,omitempty" json:",omitempty"`
	MaxMemory int64         `cbor:"4,keyasint,omitempty" json:",omitempty"`
	// Schedule is a timetable as cron has it, in UTC, and Every the time between two runs. With neither, it starts only when it is
	// called. With one of them it runs until it ends itself, unless it has ports.
	Schedule string        `cbor:"5,keyasint,omitempty" json:",omitempty"`
	Every    time.Duration `cbor:"6,keyasint,omitempty" json:",omitempty"`
	// Queue has a run that was due during another one follow it. Else it is left out.
	Queue bool `cbor:"7,keyasint,omitempty" json:",omitempty"`
	// Stored has a managed state kept as a snapshot while the instance sleeps. So its node need not have the files, and need not be there.
	Stored bool `cbor:"8,keyasint,omitempty" json:",omitempty"`
}

// Timed reports whether an instance runs at given times. nil: no.
func (d *OnDemand) Timed() bool { return d != nil && (d.Schedule != "" || d.Every > 0) }

// IsJob reports whether the instance runs at given times, to its end.
func (r InstanceSpec) IsJob() bool { return r.OnDemand.Timed() && len(r.Spec.Ports) == 0 }

// Demand gives an instance that stays another OnDemand; nil has it run always.
type Demand struct {
	Instance string    `cbor:"1,keyasint"`
	OnDemand *OnDemand `cbor:"2,keyasint,omitempty"`
}

// Answers reports whether callers of the instance's address are answered, be it after it has woken.
func (r Instance) Answers() bool { return r.Phase == Active || r.cycles() }

// cycles reports whether the instance sleeps, wakes or goes to sleep, which is no change of its system.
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

// CanStore returns "" if the state of an instance that sleeps may become a snapshot now, else why not. While its node has the files too, the instance
// starts from those.
func CanStore(s *State, r Instance) string {
	c := s.Custody.At(r.CustodyKey())
	switch {
	case !r.storedAsleep() || r.Phase != Sleeping || r.SaveFailed:
		return "its state stays where it is"
	case r.Called:
		return "somebody calls it"
	case c.Node != r.Node || c.leaves():
		return "its state is not here"
	}
	if by := NeededBy(s, r.InstanceSpec); by != "" {
		return by + " needs it"
	}
	return ""
}

// InStore returns the snapshot that is the state of an instance which sleeps, if there is one. onNode: its node has the files, too.
func InStore(s *State, r Instance) (snap Snapshot, onNode, ok bool) {
	c := s.Custody.At(r.CustodyKey())
	if r.Phase != Sleeping || c.Node != "" || c.Snapshot == "" {
		return snap, false, false
	}
	snap, ok = s.SnapshotByID(r.CustodyKey(), c.Snapshot)
	return snap, c.From == r.Node, ok
}

// free notes that the node of an instance that sleeps has its files no more.
func (t *tx) free(r Instance) Verdict {
	c := t.s.Custody.At(r.CustodyKey())
	if c.Node != "" || c.Snapshot == "" {
		return Verdict{Code: ErrPhase, Reason: "its state is not in the store"}
	}
	c.From = ""
	putCustody(t.s, r.CustodyKey(), c)
	return Verdict{}
}

// NeededBy names a service that needs instance r to run: one that depends on it and runs, is about to start, or was called. "" = none.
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

// CanSleep returns "" if an instance that is wanted may be stopped until it is called, else why not.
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

// sleepsOnceReady reports whether an instance that is prepared need not start before it is called: it has proved itself, and its data are here. An
// instance that may still run since its node was down is taken over instead.
func sleepsOnceReady(s *State, r Instance) bool {
	if r.OnDemand == nil || !r.Slept || r.Obsolete || r.Halted != "" || r.MayRun {
		return false
	}
	c, known := s.Custody.Get(r.CustodyKey())
	stored := r.OnDemand.Stored && c.Node == "" && c.Snapshot != ""
	return !r.Managed || !known || (c.Node == r.Node || stored) && c.Wanted == ""
}

// asleep puts an instance to sleep that has ended, or need not start.
func asleep(r Instance, at time.Time) Instance {
	r.Phase, r.Trial, r.Called = Sleeping, false, r.Called || r.OnDemand == nil
	if r.OnDemand.Timed() && !r.OnDemand.Queue && at.After(r.Passed) {
		r.Passed = at
	}
	return r
}

// sleepsFirst gives a new instance what it has to know of its service's past. In an adaptation, which changes nothing but places, it need not prove
// itself again, and makes up for what was missed. One with a timetable starts at its time only.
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
			if !o.Passed.IsZero() {
				r.Passed = o.Passed
			}
		}
	}
	return r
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
		if r.OnDemand == nil { // one that sleeps, or is about to, wakes now and not before, so that its callers always have an answer
			r.Slept = r.cycles()
			r.Called = r.Phase == Sleeping
		}
		t.setInstance(r)
		t.s.Specs = t.s.Specs.Set(r.Key, r.InstanceSpec)
	}
}

// sleeperBefore names a sleeping service that r depends on; "" = none. It wakes before r starts.
func sleeperBefore(s *State, r Instance) string {
	for _, on := range r.DependsOn {
		if d, ok := s.Dependency(on); ok && d.cycles() {
			return d.Service
		}
	}
	return ""
}

// servedInPlace reports whether something active is where a sleeping instance looks for what it depends on: the one that is being replaced.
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
