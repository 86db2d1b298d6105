package diff

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/isonomia-mesh/isonomia/model/query"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// ExplainPauses sets Change.Pause for each restart or move that interrupts a service. It follows the rules for starting and stopping instances, and
// assumes an interruption when in doubt. hasFiles has the keys of old instances with files in their data directory, which only their nodes can see.
func (p *Plan) ExplainPauses(s *state.State, hasFiles map[string]bool) {
	if len(p.Gone) == 0 {
		return
	}
	f := newDowntimeFinder(s, p)
	var replacements []instanceReplacement
	for i := range p.Changes {
		c := &p.Changes[i]
		if c.Action != ActRestart && c.Action != ActMove {
			continue
		}
		from := state.Slot{Service: c.Service, Node: cmp.Or(c.From, c.Node), Index: SiblingIndex(*c)}
		r := instanceReplacement{c, f.gone[from], f.added[state.Slot{Service: c.Service, Node: c.Node, Index: from.Index}]}
		if c.Pause = f.reasonToStopFirst(r, hasFiles[r.old.Key]); c.Pause != "" && !r.next.Job && !r.next.IsJob() {
			f.markServiceAndWaitersBlocked(c.Service, c.Service)
		}
		replacements = append(replacements, r)
	}
	for _, r := range replacements {
		if cause := f.blockedBy[r.Service]; r.Pause == "" && cause != "" && cause != r.Service {
			r.Pause = "it has to wait for " + cause
		}
		r.Pause = cmp.Or(r.Pause, describeLostAddress(r))
	}
}

type instanceReplacement struct {
	*Change
	old  *state.Instance
	next *state.InstanceSpec
}

type nodePort struct {
	port int
	node string
}

type downtimeFinder struct {
	s                    *state.State
	gone                 map[state.Slot]*state.Instance
	added                map[state.Slot]*state.InstanceSpec
	stoppingDependencies map[string]string   // maps each DependsOn entry whose dependents must stop first to the name of its service
	newPortUsers         map[nodePort]string // for each port on a node, the service whose new instance gets that port
	waitingServices      map[string][]string // for each service, the services that start after it or stop before it
	blockedBy            map[string]string   // for each service, the interrupted service that it waits for
}

func newDowntimeFinder(s *state.State, p *Plan) *downtimeFinder {
	f := &downtimeFinder{s: s, gone: map[state.Slot]*state.Instance{}, added: map[state.Slot]*state.InstanceSpec{}, stoppingDependencies: map[string]string{},
		newPortUsers: map[nodePort]string{}, waitingServices: map[string][]string{}, blockedBy: map[string]string{}}
	changed := instanceSpecsByKey{}
	for _, key := range p.Gone {
		r := s.Instances.Ref(key)
		f.gone[r.Slot()], f.stoppingDependencies[key], changed[key] = r, r.Service, &r.InstanceSpec
		if r.Exclusive || r.Managed {
			f.stoppingDependencies[r.Place()] = r.Service
		}
	}
	for i := range p.Added {
		r := &p.Added[i]
		f.added[r.Slot()], changed[r.Key] = r, r
		delete(f.stoppingDependencies, r.Place())
		for _, port := range r.Spec.Ports {
			isOwn := func(have state.Reservation) bool { return have.System == r.System && have.Service == r.Service }
			if !slices.ContainsFunc(f.s.NumberHolders("ports", port, r.Node), isOwn) {
				f.newPortUsers[nodePort{port, r.Node}] = r.Service
			}
		}
	}
	for _, r := range changed {
		awaited := slices.Clone(r.After)
		for _, on := range r.DependsOn {
			awaited = append(awaited, query.DependencyService(on, changed[on]))
		}
		for _, service := range awaited {
			f.waitingServices[service] = append(f.waitingServices[service], r.Service)
		}
	}
	return f
}

// markServiceAndWaitersBlocked records that a service, and every service that waits for it, has to wait for the interrupted service cause.
func (f *downtimeFinder) markServiceAndWaitersBlocked(service, cause string) {
	if f.blockedBy[service] != "" {
		return
	}
	f.blockedBy[service] = cause
	for _, waiter := range f.waitingServices[service] {
		f.markServiceAndWaitersBlocked(waiter, cause)
	}
}

// reasonToStopFirst returns why the old instance must stop before the new one serves, or "" if the two can overlap.
func (f *downtimeFinder) reasonToStopFirst(r instanceReplacement, hasFiles bool) string {
	alone := state.WhyAlone(*r.next, r.old.InstanceSpec)
	switch {
	case f.s.Nodes.At(r.old.Node).Down:
		return "its node is down"
	case f.hasOtherServingInstance(r):
	case alone != "" && (r.Action == ActRestart || r.next.Managed || r.next.Exclusive || r.next.Update == nil):
		return alone
	case hasFiles && r.Action == ActRestart:
		return "it has files in its data directory"
	case r.Action == ActRestart && r.old.LastingLayer() != "" && state.IsDiskFull(f.s.Nodes.At(r.old.Node).Sick):
		return "the disk is full, so it stops first if its own files are large"
	}
	for _, on := range r.old.DependsOn {
		if service := f.stoppingDependencies[on]; service != "" {
			return "it must stop before " + service + " does"
		}
	}
	for _, name := range state.SortedKeys(r.old.Spec.Ports) {
		port := r.old.Spec.Ports[name]
		if taker := f.newPortUsers[nodePort{port, r.old.Node}]; taker != "" && taker != r.Service {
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

// hasOtherServingInstance reports whether another instance of the service keeps serving on the node, because not all are replaced at once.
func (f *downtimeFinder) hasOtherServingInstance(r instanceReplacement) bool {
	if !r.old.PerNode || !r.next.PerNode {
		return false
	}
	spare := state.Slot{Service: r.Service, Node: r.Node, Index: max(1, r.next.Update.AtOnce)}
	return f.gone[spare] != nil && f.added[spare] != nil
}

// describeLostAddress says which address stops answering after a replacement, or returns "". Only dependents are told the new address.
func describeLostAddress(r instanceReplacement) string {
	old, next := r.old.Spec, r.next.Spec
	for _, name := range state.SortedKeys(old.Ports) {
		switch {
		case r.old.Closes(name) && next.Ports[name] != 0: // No address is lost: only dependents, which are told the new address, can connect to a cluster-only port.
		case old.Scopes[name] != state.PortShared && old.Host != next.Host:
			return "its address changes"
		case state.PortName(state.Instance{InstanceSpec: *r.next}, old.Ports[name]) == "":
			return fmt.Sprintf("its port %d closes", old.Ports[name])
		}
	}
	return ""
}
