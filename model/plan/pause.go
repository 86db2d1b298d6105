package plan

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// ExplainPauses sets the Pause of each restart and move. It follows the gates, and in doubt it promises nothing.
// hasFiles has the keys of old instances with files in their state directory, which only their nodes can see.
func (p *Plan) ExplainPauses(s *state.State, hasFiles map[string]bool) {
	if len(p.Gone) == 0 {
		return
	}
	f := newPauseFinder(s, p)
	var replacements []replacement
	for i := range p.Changes {
		c := &p.Changes[i]
		if c.Action != ActRestart && c.Action != ActMove {
			continue
		}
		from := state.Slot{Service: c.Service, Node: cmp.Or(c.From, c.Node), Index: c.index()}
		r := replacement{c, f.gone[from], f.added[state.Slot{Service: c.Service, Node: c.Node, Index: from.Index}]}
		if c.Pause = f.stopsFirst(r, hasFiles[r.old.Key]); c.Pause != "" && !r.next.Job && !r.next.IsJob() {
			f.block(c.Service, c.Service)
		}
		replacements = append(replacements, r)
	}
	for _, r := range replacements {
		if cause := f.blockedBy[r.Service]; r.Pause == "" && cause != "" && cause != r.Service {
			r.Pause = "it has to wait for " + cause
		}
		r.Pause = cmp.Or(r.Pause, addressChange(r))
	}
}

// replacement is a restart or a move, with its two instances.
type replacement struct {
	*Change
	old  *state.Instance
	next *state.InstanceSpec
}

type portOn struct {
	port int
	node string
}

type pauseFinder struct {
	s         *state.State
	gone      map[state.Slot]*state.Instance
	added     map[state.Slot]*state.InstanceSpec
	withdrawn map[string]string   // entries of DependsOn whose users must stop first, with their service
	takers    map[portOn]string   // the service whose new instance gets a port
	waiters   map[string][]string // by service: those whose instances start after it, or stop before it
	blockedBy map[string]string   // by service: the interrupted service that it waits for
}

func newPauseFinder(s *state.State, p *Plan) *pauseFinder {
	f := &pauseFinder{s: s, gone: map[state.Slot]*state.Instance{}, added: map[state.Slot]*state.InstanceSpec{}, withdrawn: map[string]string{},
		takers: map[portOn]string{}, waiters: map[string][]string{}, blockedBy: map[string]string{}}
	changed := specs{}
	for _, key := range p.Gone {
		r := s.Instances.Ref(key)
		f.gone[r.Slot()], f.withdrawn[key], changed[key] = r, r.Service, &r.InstanceSpec
		if r.Exclusive || r.Managed {
			f.withdrawn[r.Place()] = r.Service
		}
	}
	for i := range p.Added {
		r := &p.Added[i]
		f.added[r.Slot()], changed[r.Key] = r, r
		delete(f.withdrawn, r.Place())
		for _, port := range r.Spec.Ports {
			isOwn := func(have state.Reservation) bool { return have.System == r.System && have.Service == r.Service }
			if !slices.ContainsFunc(f.s.NumberHolders("ports", port, r.Node), isOwn) {
				f.takers[portOn{port, r.Node}] = r.Service
			}
		}
	}
	for _, r := range changed {
		awaited := slices.Clone(r.After)
		for _, on := range r.DependsOn {
			awaited = append(awaited, dependedOn(on, changed[on]))
		}
		for _, service := range awaited {
			f.waiters[service] = append(f.waiters[service], r.Service)
		}
	}
	return f
}

// block notes that a service waits for an interrupted one, and so do all that wait for it.
func (f *pauseFinder) block(service, cause string) {
	if f.blockedBy[service] != "" {
		return
	}
	f.blockedBy[service] = cause
	for _, waiter := range f.waiters[service] {
		f.block(waiter, cause)
	}
}

// stopsFirst returns why the old instance ends before the new one serves, or "".
func (f *pauseFinder) stopsFirst(r replacement, hasFiles bool) string {
	alone := state.WhyAlone(*r.next, r.old.InstanceSpec)
	switch {
	case f.s.Nodes.At(r.old.Node).Down:
		return "its node is down"
	case f.siblingServes(r):
	case alone != "" && (r.Action == ActRestart || r.next.Managed || r.next.Exclusive || r.next.Update == nil):
		return alone
	case hasFiles && r.Action == ActRestart:
		return "it has files in its data directory"
	}
	for _, on := range r.old.DependsOn {
		if service := f.withdrawn[on]; service != "" {
			return "it must stop before " + service + " does"
		}
	}
	for _, name := range state.SortedKeys(r.old.Spec.Ports) {
		port := r.old.Spec.Ports[name]
		if taker := f.takers[portOn{port, r.old.Node}]; taker != "" && taker != r.Service {
			return fmt.Sprintf("its port %d is reassigned to %s", port, taker)
		}
	}
	for _, name := range state.SortedKeys(r.next.Spec.Ports) {
		for holder := range f.s.PortHolders(r.next.Node, r.next.Spec.Ports[name]) {
			if holder.Service != r.Service && !f.s.SharesNumber(&holder, &state.Instance{InstanceSpec: *r.next}, r.next.Spec.Ports[name]) {
				return fmt.Sprintf("it has to wait for port %d, which %s still uses", r.next.Spec.Ports[name], holder.Service)
			}
		}
	}
	return ""
}

// siblingServes reports whether a node has more instances, before and after, than are replaced at once.
func (f *pauseFinder) siblingServes(r replacement) bool {
	if !r.old.PerNode || !r.next.PerNode {
		return false
	}
	spare := state.Slot{Service: r.Service, Node: r.Node, Index: max(1, r.next.Update.AtOnce)}
	return f.gone[spare] != nil && f.added[spare] != nil
}

// addressChange returns which address stops answering, or "". Dependents get the new one, but other clients do not.
func addressChange(r replacement) string {
	old, next := r.old.Spec, r.next.Spec
	for _, name := range state.SortedKeys(old.Ports) {
		switch {
		case r.old.Closes(name) && next.Ports[name] != 0: // it has no other clients
		case old.Scopes[name] != state.PortShared && old.Host != next.Host:
			return "its address changes"
		case state.PortName(state.Instance{InstanceSpec: *r.next}, old.Ports[name]) == "":
			return fmt.Sprintf("its port %d closes", old.Ports[name])
		}
	}
	return ""
}
