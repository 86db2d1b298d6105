package state

import "time"

// A container or process has finished once its program has exited and its restart policy does not start it again. Its instance stays
// active, so it keeps its data and blocks no dependent. The instances that continue the container, as after a failover, inherit the Exit and run no
// program. Since Version 25.

// Exit says how a program has ended.
type Exit struct {
	Code   int       `cbor:"1,keyasint,omitempty" json:",omitempty"` // as a shell has it
	At     time.Time `cbor:"2,keyasint"`
	Reason string    `cbor:"3,keyasint,omitempty" json:",omitempty"`
}

// HasFinished reports whether the program has ended by itself, and does not run again until a person asks for that.
func (r InstanceSpec) HasFinished() bool { return r.Exit != nil && r.Halted == "" && !r.Job }

// withExit returns r with the exit that a report tells of. The first exit stays, because stopping a finished container ends no program.
func (t *tx) withExit(r Instance, item Report) Instance {
	if item.Exit == nil || r.Exit != nil || t.s.Version < seventhRelease {
		return r
	}
	r.Exit, r.Trial = &Exit{Code: item.Exit.Code, At: item.Exit.At, Reason: cut(item.Exit.Reason, MaxOutput)}, false
	if item.KilledBy != "" && r.Halted == "" && !r.Obsolete {
		r.Halted = cut(item.KilledBy, MaxOutput)
	}
	t.s.Specs = t.s.Specs.Set(r.Key, r.InstanceSpec)
	return r
}

// StopTimeout returns how long the program of an obsolete or halted instance may take to exit, if the command that stops it has said so.
func (s *State) StopTimeout(r Instance) (_ time.Duration, given bool) {
	number := s.Systems.At(r.System).Generation
	if r.Obsolete {
		number = r.Last + 1
	}
	g, _ := s.Generation(r.System, number)
	return g.StopTimeout, g.StopTimeout != 0
}

// isStoppedAlone reports whether a person has stopped d, but not its dependent r. Only the containers of a Compose project are stopped like that.
func isStoppedAlone(s *State, r, d *Instance) bool {
	return s.Version >= seventhRelease && d.Halted != "" && !d.Obsolete && d.Spec.Launch.Image && r.Halted == "" && !r.Obsolete &&
		r.Spec.Launch.Container.NetworkOf != d.Service
}
