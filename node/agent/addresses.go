package agent

import (
	"context"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/isonomia-mesh/isonomia/activate/keeper"
	"github.com/isonomia-mesh/isonomia/model/plan/diff"
	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// addresses keeps the keeper's addresses in line with State. The keeper holds them while no agent runs, and fails over to the next instance
// by itself.
type addresses struct {
	node   string
	keeper addressKeeper
	routes Routes // may be nil
	own    *own
	log    *slog.Logger

	mu    sync.Mutex // guards what follows; held while the keeper is asked, so that an older wish never replaces a newer one
	boot  string     // boot id of the keeper that set describes
	set   map[int]keeper.Address
	taken map[int]string      // by port: the last logged reason why it could not be bound
	relay map[int]relayed     // by shared port
	away  map[string]struct{} // instances that take no new connections, whatever State says: they are being stopped
}

// addressKeeper is the part of keeper.Client that addresses need.
type addressKeeper interface {
	Boot() string
	PID() int
	Addresses(context.Context) ([]keeper.AddressStatus, error)
	SetAddress(context.Context, keeper.Address) error
	DropAddress(ctx context.Context, host string, port int) error
	Connections(ctx context.Context, start string) (int, error)
}

func newAddresses(cfg Config, k addressKeeper, o *own) *addresses {
	return &addresses{node: cfg.Node, keeper: k, routes: cfg.Routes, own: o, log: cfg.Log, taken: map[int]string{}, relay: map[int]relayed{}, away: map[string]struct{}{}}
}

// arrange makes the keeper route addresses to instances, according to State and their health. It covers the given ports, or all ports if
// none is given. It reports whether the caller must retry.
func (a *addresses) arrange(ctx context.Context, s *state.State, ports map[string]int) (again bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if err := a.recall(ctx); err != nil {
		return true
	}
	wanted := map[int]keeper.Address{}
	ill, well := a.own.conditions()
	for _, w := range reconcile.Addresses(s, a.node, ports, ill, well, time.Now()) {
		wanted[w.Port] = keeper.Address{Host: w.Host, Port: w.Port, Path: w.Path, Targets: append(wanted[w.Port].Targets, a.targets(s, w)...)}
	}
	for port, relay := range a.relay {
		if w, ok := wanted[port]; ok {
			w.Targets = append(w.Targets, a.relayTarget(relay))
			wanted[port] = w
		} else if len(ports) == 0 || slices.Contains(slices.Collect(maps.Values(ports)), port) {
			wanted[port] = keeper.Address{Host: relay.host, Port: port, Targets: []keeper.Target{a.relayTarget(relay)}}
		}
	}
	present := maps.Keys(a.set)
	if len(ports) > 0 {
		present = maps.Values(ports)
	}
	for port := range present {
		have, ok := a.set[port]
		if !ok {
			continue
		}
		w, ok := wanted[port]
		if !ok && goneElsewhere(s, a.node, port) { // its callers wait for the relay
			w, ok = keeper.Address{Host: have.Host, Port: port}, true
			wanted[port] = w
		}
		if ok && w.Host == have.Host && w.Path == have.Path {
			continue
		}
		if err := a.keeper.DropAddress(ctx, have.Host, port); err != nil {
			again = true
			continue
		}
		delete(a.set, port)
	}
	for port, w := range wanted {
		if have, ok := a.set[port]; ok && slices.Equal(have.Targets, w.Targets) {
			continue
		}
		if a.routes != nil && a.needsRoutes(s, w) {
			a.routes.Await(ctx, s)
		}
		if err := a.keeper.SetAddress(ctx, w); err != nil {
			again = true
			if a.taken[port] != err.Error() && ctx.Err() == nil {
				a.log.Warn("cannot listen on a service's port; will try again", "port", port, "err", err)
				a.taken[port] = err.Error()
			}
			continue
		}
		delete(a.taken, port)
		a.set[port] = w
	}
	return again
}

// needsRoutes reports whether the routes must be in force before an address is set. One that loses its last instance would hold
// the proxy's connections in vain. A closed one that opens would hold a stranger's connection until its instance runs.
func (a *addresses) needsRoutes(s *state.State, next keeper.Address) bool {
	if have, open := a.set[next.Port]; open {
		return len(have.Targets) > 0 && len(next.Targets) == 0
	}
	for _, r := range s.Instances.Refs(a.node + "/") {
		if r.Network != nil && r.Closes(state.PortName(*r, next.Port)) {
			return true
		}
	}
	return false
}

// arrangeOf is arrange for the addresses of one instance, which may have none.
func (a *addresses) arrangeOf(ctx context.Context, s *state.State, r state.Instance) {
	if len(r.Spec.Ports) > 0 {
		a.arrange(ctx, s, r.Spec.Ports)
	}
}

// goneElsewhere reports whether a number is that of a shared or former port whose service is expected to have instances, and none on the node that may bind it.
func goneElsewhere(s *state.State, node string, port int) bool {
	isGone := func(r state.Reservation) bool {
		mayBind := func(inst state.Instance) bool { return inst.Node == node && !inst.Spec.Floating }
		return !slices.ContainsFunc(s.ServiceInstances(r.System, r.Service), mayBind) && reconcile.Expected(s, r)
	}
	for _, r := range s.NumberHolders("ports", port, node) {
		if r.Scope == state.PortShared {
			return isGone(r)
		}
	}
	former, ok := diff.FormerPortAt(s, node, port)
	return ok && isGone(former.Reservation)
}

// RouteToProxy has the keeper hold a shared or former port, with the proxy's socket to as its last target. A to of 0 removes that target.
func (a *Agent) RouteToProxy(ctx context.Context, host string, number, to int, publish state.Publication) error {
	defer a.wake()
	return a.addresses.route(ctx, number, relayed{host: host, port: to, publish: publish})
}

// relayed is where the clients of a shared or former port go if no instance on this node takes them.
type relayed struct {
	host    string
	port    int
	publish state.Publication
}

func (a *addresses) relayTarget(r relayed) keeper.Target {
	return keeper.Target{ID: keeper.ProcessTarget(a.keeper.PID()), Port: r.port, Publish: r.publish} // the keeper holds the proxy's sockets
}

func (a *addresses) route(ctx context.Context, number int, relay relayed) error {
	a.mu.Lock()
	defer a.mu.Unlock()
	delete(a.relay, number)
	if err := a.recall(ctx); err != nil {
		return err
	}
	have, ok := a.set[number]
	if relay.port == 0 && have.Host != relay.host {
		return nil
	}
	if ok && have.Host != relay.host {
		if err := a.keeper.DropAddress(ctx, have.Host, number); err != nil {
			return err
		}
		delete(a.set, number)
	}
	w := keeper.Address{Host: relay.host, Port: number, Targets: slices.Clone(a.set[number].Targets)}
	w.Targets = slices.DeleteFunc(w.Targets, func(t keeper.Target) bool { return t.ID == keeper.ProcessTarget(a.keeper.PID()) })
	if relay.port != 0 {
		w.Targets = append(w.Targets, a.relayTarget(relay))
	}
	if err := a.keeper.SetAddress(ctx, w); err != nil {
		return err
	}
	if a.set[number] = w; relay.port != 0 {
		a.relay[number] = relay
	}
	return nil
}

// recall reloads the addresses from the keeper if the keeper has restarted. a.mu is held.
func (a *addresses) recall(ctx context.Context) error {
	if a.set != nil && a.boot == a.keeper.Boot() {
		return nil
	}
	all, err := a.keeper.Addresses(ctx)
	if err != nil {
		return err
	}
	a.set, a.boot = map[int]keeper.Address{}, a.keeper.Boot()
	for _, st := range all {
		a.set[st.Port] = st.Spec
	}
	return nil
}

// keeperRenewed has the addresses read again: the keeper's earlier program may have ignored parts of them.
func (a *addresses) keeperRenewed() {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.boot = ""
}

// targets returns the starts of an address's instances. a.mu is held.
func (a *addresses) targets(s *state.State, w reconcile.Address) []keeper.Target {
	var out []keeper.Target
	for _, inst := range w.Instances {
		start, ports := a.own.startOf(inst)
		if _, away := a.away[inst]; start != "" && ports[w.Name] != 0 && !away {
			out = append(out, keeper.Target{ID: start, Port: ports[w.Name], Spread: slices.Contains(w.Spread, inst),
				Index: s.Instances.At(inst).Index, Publish: s.Instances.At(inst).Publication(w.Name), Protocol: w.Protocol})
		}
	}
	return out
}
