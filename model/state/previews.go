package state

import "time"

// Preview marks a system as a copy of another system, as one that expires, or as both. Since Version 25.
type Preview struct {
	CopyOf  string    `cbor:"1,keyasint,omitempty"`
	Expires time.Time `cbor:"2,keyasint,omitzero"`
	// Ending says that the system is being removed with all its data, which cannot be stopped any more.
	Ending bool `cbor:"3,keyasint,omitempty"`
	// TTL is how far Expires lay ahead when it was set; 0 = unknown. Since Version 26.
	TTL time.Duration `cbor:"160,keyasint,omitempty" json:",omitempty"`
	// Outgoing lets a copy reach the internet. Without it, a copy reaches only its own services. Since Version 26.
	Outgoing bool `cbor:"170,keyasint,omitempty" json:",omitempty"`
}

// IsCopy reports whether a system is a copy of another.
func (s *State) IsCopy(system string) bool { return s.Previews.At(system).CopyOf != "" }

// SendsLog reports whether an instance's log goes to a receiver. That of a copy does not, because its log driver names the receiver of production.
func (s *State) SendsLog(r InstanceSpec) bool {
	return r.Spec.Launch.Logging.Driver.Sends() && !s.IsCopy(r.System)
}

// IsTemporary reports whether the system is to be removed at some time.
func (p Preview) IsTemporary() bool { return !p.Expires.IsZero() }

// Equal reports whether two records say the same.
func (p Preview) Equal(other Preview) bool {
	return p.CopyOf == other.CopyOf && p.Expires.Equal(other.Expires) && p.Ending == other.Ending && p.Outgoing == other.Outgoing
}

// SetPreview replaces the Preview of a system. The zero Preview makes it an ordinary system. Since Version 25.
type SetPreview struct {
	System  string  `cbor:"1,keyasint"`
	Preview Preview `cbor:"2,keyasint"`
	// Was and Intent are what the proposer saw: the system's record, and the number of its newest intent.
	Was    Preview `cbor:"3,keyasint"`
	Intent uint64  `cbor:"4,keyasint"`
}

// ErasePreview deletes the secrets, keys and history of an ending system that has no data left. Since Version 25.
type ErasePreview struct {
	System string `cbor:"1,keyasint"`
}

func (SetPreview) command()   {}
func (ErasePreview) command() {}

// HasServicesOrData reports whether a system has an instance, or data on a node.
func (s *State) HasServicesOrData(system string) bool {
	for range s.SystemRefs(system) {
		return true
	}
	return hasRows(s.Custody, system)
}

// HasSnapshotsOf reports whether any service of a system has a snapshot.
func (s *State) HasSnapshotsOf(system string) bool { return hasRows(s.Snapshots, system) }

func hasRows[V any](table Table[V], system string) bool {
	for range table.Refs(system + "/") {
		return true
	}
	return false
}

func withoutRows[V any](table Table[V], system string) Table[V] {
	for key := range table.Refs(system + "/") {
		table = table.Delete(key)
	}
	return table
}

func (t *tx) setPreview(c SetPreview) Result {
	present := t.s.Previews.At(c.System)
	switch {
	case t.s.Version < seventhRelease || !ValidSystem(c.System):
		return refuse(ErrInvalid, "the cluster is not upgraded yet, or the system's name is not valid")
	case present.Equal(c.Preview): // a retry
	case !present.Equal(c.Was) || t.s.Systems.At(c.System).Intent != c.Intent:
		return refuse(ErrStale, "somebody else has changed the system meanwhile")
	case c.Preview.Equal(Preview{}):
		t.s.Previews = t.s.Previews.Delete(c.System)
	default:
		t.s.Previews = t.s.Previews.Set(c.System, c.Preview)
	}
	return Result{}
}

// erasePreview keeps the system's record and its last intent, so that a later system of that name goes on with their numbers. Nodes remember
// jobs and containers by those numbers.
func (t *tx) erasePreview(c ErasePreview) Result {
	s := t.s
	sys := s.Systems.At(c.System)
	last, deployed := s.Intent(c.System, sys.Intent)
	if !s.Previews.At(c.System).Ending || s.HasServicesOrData(c.System) || s.HasSnapshotsOf(c.System) || len(last.Source.Files) > 0 || sys.Settled != sys.Intent {
		return refuse(ErrGate, "the system is not ending, or something of it is left")
	}
	s.Previews = s.Previews.Delete(c.System)
	s.Secrets, s.Keys, s.Policies = withoutRows(s.Secrets, c.System), withoutRows(s.Keys, c.System), withoutRows(s.Policies, c.System)
	s.Mounts, s.Losses, s.Intents = withoutRows(s.Mounts, c.System), withoutRows(s.Losses, c.System), withoutRows(s.Intents, c.System)
	s.DataRecords, s.CommandEnds = withoutRows(s.DataRecords, c.System), withoutRows(s.CommandEnds, c.System)
	if deployed {
		last.Parent, last.Target, last.Undo, last.BeforeFailure, last.Secrets = 0, 0, 0, 0, nil
		s.Intents = s.Intents.Set(SystemKey(c.System, last.Number), last)
		dropGenerations(s, c.System, sys.Generation)
	}
	return Result{}
}
