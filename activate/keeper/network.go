package keeper

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"

	"github.com/isonomia-mesh/isonomia/activate/confine"
	"github.com/isonomia-mesh/isonomia/activate/net/routing"
	"github.com/isonomia-mesh/isonomia/activate/net/sockhook"
	"github.com/isonomia-mesh/isonomia/internal/linux/feature"
	"github.com/isonomia-mesh/isonomia/model/state"
)

const (
	maxTablePartBytes    = maxFrame / 2 // the most bytes of a routing table in one request; base64 adds a third
	maxRoutingTableBytes = 32 << 20
)

type routingTableChunk struct {
	Offset int    `json:"offset"`
	Data   []byte `json:"data"`
	Last   bool   `json:"last,omitempty"`
}

// networkTable is the part of a routing.Table that the keeper needs.
type networkTable struct {
	sockhook.Table
	Names []routing.Name `json:"names,omitempty"`
}

// SetNetwork has the kernel apply a table's redirects and port restrictions. frontPort and dnsPort are the proxy's ports, or 0. The table survives a
// restart of the agent, but not of the keeper. A keeper that cannot redirect ignores it.
func (c *Client) SetNetwork(ctx context.Context, table routing.Table, frontPort, dnsPort int) error {
	t := sockhook.Table{Redirects: table.Redirects, Closed: table.Closed, Open: publicPorts(table), FrontPort: frontPort, DNSPort: dnsPort, Internal: table.Internal}
	t.CloseNodePorts, t.ImageServers, t.Copies = table.CloseNodePorts, table.ImageServers, table.Copies
	t.Presences = table.LivePresences()
	t.Node, t.Hosts, t.Refused = table.Node, table.Hosts, map[routing.RouteID]bool{}
	for _, route := range table.Routes {
		if table.Refuses(route) {
			t.Refused[route.ID] = true
		}
	}
	for _, name := range table.Names {
		t.Virtual = append(t.Virtual, name.Address)
	}
	whole, err := json.Marshal(networkTable{t, table.Names})
	for id, at := rand.Text(), 0; err == nil && at < len(whole); at += maxTablePartBytes {
		end := min(at+maxTablePartBytes, len(whole))
		_, err = c.call(ctx, request{Op: opSetNetwork, ID: id, Part: routingTableChunk{Offset: at, Data: whole[at:end], Last: end == len(whole)}})
	}
	return err
}

// publicPorts returns the ports of the node's own services that admit all clients.
func publicPorts(table routing.Table) (ports []uint16) {
	for _, route := range table.Routes {
		for _, u := range route.Upstreams {
			_, digits, _ := net.SplitHostPort(u.Address)
			if port, err := strconv.ParseUint(digits, 10, 16); err == nil && u.Node == table.Node && len(route.Systems) == 0 {
				ports = append(ports, uint16(port))
			}
		}
	}
	return ports
}

// Redirects reports whether the keeper can redirect connections and restrict access to ports. It fails while the keeper cannot find that out.
func (c *Client) Redirects(ctx context.Context) (bool, error) {
	r, err := c.call(ctx, request{Op: opRedirects})
	return r.Redirects, err
}

// TryNetwork returns an error if a keeper could not redirect connections and restrict ports. The caller removes the empty cgroup afterwards.
func TryNetwork(group *os.File) error { return sockhook.Try(group) }

// networkHooks holds the keeper's BPF hooks, which redirect connections to service names, and restrict who may connect to ports.
type networkHooks struct {
	hooks    *sockhook.Hooks
	setNames func([]routing.Name) error // tells the gateways of containers
	test     func() error               // tests whether this machine supports the BPF hooks; see feature.Once
	// unapplied is why the latest table is not in the kernel, although the machine may support it. The agent sends the table again.
	unapplied atomic.Pointer[error]

	mu     sync.Mutex // guards what follows; held while a table is applied
	upload string     // the id of the rule table that is being received in parts
	parts  []byte
}

func (k *keeper) openNetworkHooks() {
	k.network.hooks = sockhook.New(slices.DeleteFunc([]string{k.groups.Root, k.groups.Former}, func(dir string) bool {
		_, err := os.Stat(dir)
		return feature.IsLack(err)
	})...)
	k.network.test = feature.Once(func() error {
		err := tryBPFHooks(k.groups)
		if feature.IsLack(err) {
			k.log.Info("this node can neither redirect connections between services, nor close their ports to clients outside the cluster", "reason", err)
		}
		return err
	})
}

func (n *networkHooks) isLacking() bool { return feature.IsLack(n.test()) }

// setAddress opens an address, or changes its targets. It opens none while the rules that may close its port are missing from the kernel.
func (k *keeper) setAddress(a Address) error {
	if why := k.network.unapplied.Load(); why != nil && !k.addresses.Has(a) {
		return fmt.Errorf("port %d stays closed until the rules for who may connect to it are in force: %w", a.Port, *why)
	}
	return k.addresses.Set(a)
}

func tryBPFHooks(groups *confine.Tree) error {
	if groups.Root == "" {
		return errors.New("control groups of version 2 (cgroup v2) are not available")
	}
	g, err := groups.Group("try hooks", confine.Limits{})
	if err != nil {
		return err
	}
	defer g.Close()
	return sockhook.Try(g.FD)
}

// receiveTableChunk collects the parts of a table, and applies it with the last one.
func (n *networkHooks) receiveTableChunk(id string, p routingTableChunk) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	if p.Offset == 0 {
		n.upload, n.parts = id, nil
	}
	switch {
	case id != n.upload || p.Offset != len(n.parts):
		return fmt.Errorf("%w: the transfer of the table of network rules was interrupted", ErrBusy)
	case p.Offset+len(p.Data) > maxRoutingTableBytes:
		n.parts = nil
		return fmt.Errorf("%w: the table of network rules has more than %d bytes", ErrBadRequest, maxRoutingTableBytes)
	}
	if n.parts = append(n.parts, p.Data...); !p.Last {
		return nil
	}
	var t networkTable
	err := json.Unmarshal(n.parts, &t)
	n.parts = nil
	if err := cmp.Or(err, t.Check()); err != nil {
		return fmt.Errorf("%w: %w", ErrBadRequest, err)
	}
	return n.apply(t)
}

func (n *networkHooks) apply(t networkTable) error {
	err := n.test()
	if feature.IsLack(err) {
		n.unapplied.Store(nil)
		return nil
	}
	if err == nil {
		err = n.hooks.Set(t.Table)
	}
	if err != nil {
		n.unapplied.Store(&err)
		return err
	}
	n.unapplied.Store(nil)
	return n.setNames(t.Names)
}

// applyNetworkRules applies the BPF rules to an instance. If that fails where they are supported, it must not run: its ports would be open.
func (k *keeper) applyNetworkRules(in *instance) (err error) {
	if !in.group.HoldsFamily() || k.network.isLacking() {
		return nil
	}
	if err = k.network.test(); err == nil {
		in.hooked, err = in.group.ID()
	}
	if err == nil {
		err = k.network.hooks.Add(in.hooked, in.spec.socketHookRules())
	}
	if err != nil {
		return fmt.Errorf("close the service's ports to clients outside the cluster: %w", err)
	}
	return nil
}

func (k *keeper) removeNetworkRules(in *instance) {
	if err := k.network.hooks.Remove(in.hooked); err != nil {
		k.log.Warn("cannot remove the rules that close the ports of an instance that has exited", "id", in.spec.ID, "error", err)
	}
}

func (s Spec) socketHookRules() sockhook.Start {
	st := sockhook.Start{System: s.System, Closed: slices.Clone(s.Closed), CloseAll: s.Root != nil && !s.Launch.Container.HostNetwork, Exempt: s.OwnNetwork, ServicesOnly: s.ServicesOnly}
	st.Name = state.FullName(s.System, s.Service)
	floating := s.Floating
	if s.System == "" { // this spec has passed through an earlier release, in which sockets handed to the program may have the declared port numbers
		st.System, floating = filepath.Base(s.LogDir), s.Launch.Sockets == ""
	}
	for _, p := range s.Own {
		st.Open = append(st.Open, p.Gets)
	}
	for name, port := range s.Ports {
		if floating && s.Sockets[name] == "" {
			st.Closed = append(st.Closed, port)
		}
	}
	return st
}
