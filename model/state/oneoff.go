package state

import (
	"iter"
	"slices"
	"strings"
	"time"
)

// The container of "isonomia run" may differ from every deployed instance: it has the image and the values of the user's present files. State records
// it, so that its node may fetch and keep its packages, so that its networks apply, and so that drains and moves see it. It belongs to no
// generation, so nothing restarts or moves it.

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

	// The following fields exist since Version 26.

	// Template is the key of the deployed instance that the command runs in a copy of. The record then has only its names and dependencies.
	Template string    `cbor:"100,keyasint,omitempty" json:",omitempty"`
	By       string    `cbor:"101,keyasint,omitempty" json:",omitempty"`
	Since    time.Time `cbor:"102,keyasint,omitzero" json:",omitzero"`
}

// CommandEnd says how a one-off command has ended. Since Version 26.
type CommandEnd struct {
	Service string    `cbor:"1,keyasint"`
	Node    string    `cbor:"2,keyasint"`
	By      string    `cbor:"3,keyasint,omitempty"`
	Since   time.Time `cbor:"4,keyasint"`
	Exit    Exit      `cbor:"5,keyasint"`
	// WasSeen says that the command's caller has got the exit code.
	WasSeen bool `cbor:"6,keyasint,omitempty"`
}

// BeginOneOff is the command that records a one-off container. Since Version 25.
type BeginOneOff struct {
	OneOff OneOff `cbor:"1,keyasint"`
	// Saved has the snapshots that were taken because its image is not deployed yet, by custody key. Since Version 26.
	Saved map[string]SavedData `cbor:"2,keyasint,omitempty" json:",omitempty"`
}

// EndOneOff is the command that ends a one-off container, or reports its end. Since Version 25.
type EndOneOff struct {
	Key string `cbor:"1,keyasint"`
	// Exit and WasSeen are as in CommandEnd. Exit is nil if no command has run. Since Version 26.
	Exit    *Exit `cbor:"2,keyasint,omitempty" json:",omitempty"`
	WasSeen bool  `cbor:"3,keyasint,omitempty" json:",omitempty"`
}

func (BeginOneOff) command() {}
func (EndOneOff) command()   {}

// Commands yields the one-off commands that have not ended, of one system or, if system is "", of all.
func (s *State) Commands(system string) iter.Seq[*OneOff] {
	return func(yield func(*OneOff) bool) {
		for _, o := range s.OneOffs.Refs("") {
			if !o.Ended && (system == "" || o.System == system) && !yield(o) {
				return
			}
		}
	}
}

// OpenOneOffs yields the containers of such commands that are no copies of a deployed instance, of one node or, if node is "", of all.
func (s *State) OpenOneOffs(node string) iter.Seq[*Instance] {
	return func(yield func(*Instance) bool) {
		for _, o := range s.OneOffs.Refs(node) {
			if !o.Ended && o.Template == "" && !yield(&Instance{InstanceSpec: o.InstanceSpec, Addresses: o.Addresses}) {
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

// MayCommandGoOn reports whether nobody has ended a one-off command, and its node still has what it runs on.
func (s *State) MayCommandGoOn(key string) bool {
	o, isOpen := s.OpenOneOff(key)
	return isOpen && !s.Nodes.At(o.Node).Down && (o.Template == "" || s.IsStillOnNode(o.Template))
}

// IsStillOnNode reports whether an instance, running or not, still has its packages, its user id and its data on its node.
func (s *State) IsStillOnNode(key string) bool {
	r, ok := s.Instances.Get(key)
	hasData := !r.Managed || s.Custody.At(r.CustodyKey()).IsWith(r.InstanceSpec) || AwaitsFirstData(s, r)
	return ok && hasData && !r.Moving() && !s.Nodes.At(r.Node).Down && (!r.Obsolete || r.Phase == Active)
}

func (t *tx) beginOneOff(c BeginOneOff) Result {
	o := c.OneOff
	switch {
	case t.s.Version < seventhRelease || !strings.HasPrefix(o.Key, InstanceKey(o.Node, "")):
		return refuse(ErrInvalid, "the one-off container is not valid")
	case !t.s.IsMember(o.Node):
		return refuse(ErrStale, "node %s is not a member", t.s.NodeName(o.Node))
	case t.s.OneOffs.Has(o.Key): // a retry
	case t.s.Tasks.At(o.System).IsCopying():
		return refuse(ErrGate, "no command can run while the system's host paths are being imported")
	case len(slices.Collect(t.s.Commands(o.System))) >= MaxOneOffs:
		return refuse(ErrLimit, "a system can run at most %d one-off commands at one time", MaxOneOffs)
	case !reserveOwnerOfHostPaths(t.s, o.InstanceSpec):
		return refuse(ErrStale, "the user id of %s was reserved meanwhile", o.Service)
	default:
		o.Addresses = oneOffAddresses(t.s, o.InstanceSpec)
		t.s.OneOffs = t.s.OneOffs.Set(o.Key, o)
		recordSavedBeforeCommand(t.s, o.Spec.Package, c.Saved)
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
	if c.Exit != nil {
		exit := Exit{Code: c.Exit.Code, At: c.Exit.At, Reason: cut(c.Exit.Reason, MaxOutput)}
		t.recordCommandEnd(o, CommandEnd{Service: o.Service, Node: o.Node, By: o.By, Since: o.Since, Exit: exit, WasSeen: c.WasSeen})
	}
	if o.Spec.Launch.Mounts == "" || len(t.s.ServiceInstances(o.System, o.Service)) > 0 {
		return Result{}
	}
	deleteOneOffs(t.s, func(old OneOff) bool { return old.Ended && old.System == o.System && old.Service == o.Service })
	t.s.OneOffs = t.s.OneOffs.Set(c.Key, OneOff{InstanceSpec: o.InstanceSpec, Ended: true})
	return Result{}
}

// recordCommandEnd counts the two kinds of ends apart, so that a frequent command from cron does not push out the end of one that nobody has watched.
func (t *tx) recordCommandEnd(o OneOff, end CommandEnd) {
	t.s.CommandEnds = t.s.CommandEnds.Set(SystemKey(o.System, t.index)+"/"+o.Key, end)
	var alike []string
	for key, other := range t.s.CommandEnds.Prefix(o.System + "/") {
		if other.WasSeen == end.WasSeen {
			alike = append(alike, key)
		}
	}
	if len(alike) > MaxCommandEnds {
		t.s.CommandEnds = t.s.CommandEnds.Delete(alike[0])
	}
}

func deleteOneOffs(s *State, match func(OneOff) bool) {
	for key, o := range s.OneOffs.All() {
		if match(o) {
			s.OneOffs = s.OneOffs.Delete(key)
		}
	}
}
