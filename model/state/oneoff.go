package state

import (
	"iter"
	"strings"
)

// The container of "isonomia run" may differ from every deployed instance: it has the image and the values of the user's present files. State records
// it, so that its node may fetch and keep its packages, and so that its networks apply. It belongs to no generation, so no deployment, rollback or
// failover sees it.

// OneOff is the container of a one-off command. Since Version 25.
type OneOff struct {
	InstanceSpec `cbor:"1,keyasint"`
	// Values has the values of Spec.Secrets, encrypted for its node. They need not be those of any stored version.
	Values []byte `cbor:"2,keyasint,omitempty" json:",omitempty"`
	// EntrypointWords is how many words of Spec.Command are the entry point.
	EntrypointWords int `cbor:"3,keyasint,omitempty" json:",omitempty"`
	// Ended says that the record only remembers on which node and with which user id the command has used host paths, for the service's first start.
	Ended bool `cbor:"4,keyasint,omitempty" json:",omitempty"`
	// Addresses are set by Apply.
	Addresses StoredAddresses `cbor:"95,keyasint,omitempty" json:",omitempty"`
}

// BeginOneOff is the command that records a one-off container. Since Version 25.
type BeginOneOff struct {
	OneOff OneOff `cbor:"1,keyasint"`
}

// EndOneOff is the command that ends a one-off container, or reports its end. Since Version 25.
type EndOneOff struct {
	Key string `cbor:"1,keyasint"`
}

func (BeginOneOff) command() {}
func (EndOneOff) command()   {}

// OpenOneOffs yields the one-off containers that have not ended, of one node or, if node is "", of all.
func (s *State) OpenOneOffs(node string) iter.Seq[*Instance] {
	return func(yield func(*Instance) bool) {
		for _, o := range s.OneOffs.Refs(node) {
			if !o.Ended && !yield(&Instance{InstanceSpec: o.InstanceSpec, Addresses: o.Addresses}) {
				return
			}
		}
	}
}

// OpenOneOff returns a one-off container that has not ended.
func (s *State) OpenOneOff(key string) (o OneOff, ok bool) {
	o, ok = s.OneOffs.Get(key)
	return o, ok && !o.Ended
}

func (t *tx) beginOneOff(c BeginOneOff) Result {
	o, open := c.OneOff, 0
	for r := range t.s.OpenOneOffs("") {
		if r.System == o.System {
			open++
		}
	}
	switch {
	case t.s.Version < seventhRelease || !strings.HasPrefix(o.Key, InstanceKey(o.Node, "")):
		return refuse(ErrInvalid, "the one-off container is not valid")
	case !t.s.IsMember(o.Node):
		return refuse(ErrStale, "node %s is not a member", t.s.NodeName(o.Node))
	case t.s.OneOffs.Has(o.Key): // a retry
	case open >= MaxOneOffs:
		return refuse(ErrLimit, "a system can run at most %d one-off commands at one time", MaxOneOffs)
	case !reserveOwnerOfHostPaths(t.s, o.InstanceSpec):
		return refuse(ErrStale, "the user id of %s was reserved meanwhile", o.Service)
	default:
		o.Addresses = oneOffAddresses(t.s, o.InstanceSpec)
		t.s.OneOffs = t.s.OneOffs.Set(o.Key, o)
	}
	return Result{}
}

// reserveOwnerOfHostPaths reserves the user id of a one-off container for its service, because that id owns the files that it makes in host paths.
// It reports whether the service has that id now, or needs none.
func reserveOwnerOfHostPaths(s *State, r InstanceSpec) bool {
	if r.Spec.Launch.Mounts == "" || r.Spec.UID == 0 {
		return true
	}
	id := Reservation{System: r.System, Service: r.Service, Resource: "uids", Scope: PortShared, Number: r.Spec.UID}
	if !s.Reservations.Has(id.Key()) && len(s.NumberHolders(id.Resource, id.Number, "")) == 0 {
		reserveNumbers(s, Part{Reserve: []Reservation{id}})
	}
	return s.Reservations.At(id.Key()).Number == id.Number
}

func (t *tx) endOneOff(c EndOneOff) Result {
	o, open := t.s.OpenOneOff(c.Key)
	if !open {
		return Result{}
	}
	t.s.OneOffs = t.s.OneOffs.Delete(c.Key)
	if o.Spec.Launch.Mounts == "" || len(t.s.ServiceInstances(o.System, o.Service)) > 0 {
		return Result{}
	}
	deleteOneOffs(t.s, func(old OneOff) bool { return old.Ended && old.System == o.System && old.Service == o.Service })
	t.s.OneOffs = t.s.OneOffs.Set(c.Key, OneOff{InstanceSpec: o.InstanceSpec, Ended: true})
	return Result{}
}

func deleteOneOffs(s *State, match func(OneOff) bool) {
	for key, o := range s.OneOffs.All() {
		if match(o) {
			s.OneOffs = s.OneOffs.Delete(key)
		}
	}
}
