package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"os"
	"slices"
	"sync"

	"github.com/isonomia-mesh/isonomia/internal/net/hostaddr"
	"github.com/isonomia-mesh/isonomia/mesh"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/monitor/doctor"
	"github.com/isonomia-mesh/isonomia/node/monitor/machine"
	"github.com/isonomia-mesh/isonomia/node/security/trust"
)

// FindAgent returns the process of the agent that uses a data directory.
func FindAgent(dir string) doctor.Process {
	return machine.FindAgent(paths(dir).socket(), paths(dir).lock())
}

// Examine runs the checks of "isonomia doctor" for an agent with this configuration, including connections to its peers and to further HOST:PORTs. An
// agent may be running. Without cfg.Bind, it tests the port that the node used last.
func Examine(ctx context.Context, cfg Config, further []string) doctor.Observed {
	last, remembered := mesh.Remembered(cfg.Dir)
	if host, port, err := net.SplitHostPort(last); err == nil && cfg.Bind == "" {
		if cfg.Bind = last; net.ParseIP(host) == nil || hostaddr.Missing(host) { // the remembered address may belong to a NAT
			cfg.Bind = "0.0.0.0:" + port
		}
	}
	if cluster, err := trust.Load(paths(cfg.Dir).cluster()); err == nil {
		cfg.Name = cmp.Or(cfg.Name, cluster.Get().Name)
	}
	cfg, err := cfg.complete()
	dir := paths(cfg.Dir)
	n := &doctor.Node{Settings: cfg.doctorSettings(), ConfigErr: err, Agent: FindAgent(cfg.Dir), Owner: machine.OtherOwner(dir.lock()),
		Firewall: machine.Firewall(), Unit: machine.HasUnit()}
	var as mesh.Surveyor
	var local sync.WaitGroup
	defer local.Wait()
	if n.Owner == "" {
		local.Go(func() {
			n.Machine = machine.TryKernel(n.Agent.PID)
			n.Disk = machine.TryDisk(ctx, cfg.Dir, n.Machine)
		})
		local.Go(func() { n.ActiveFirewall = machine.ActiveFirewall(ctx) })
		if n.Member, n.Left = machine.Exists(dir.cluster()), machine.Exists(dir.join(leftFile)); n.Member {
			as, n.IdentityErr = dir.loadPeerProber()
			local.Go(func() { n.Keeper = machine.AskKeeper(ctx, cfg.Dir) })
		}
	}
	client := api.NewClient(dir.socket())
	defer client.Close()
	o := doctor.Observed{Node: n, Cluster: doctor.Ask(ctx, client)}
	if o.Peers = o.Cluster.Peers(); o.Peers == nil {
		o.Peers = dir.peersWithNamesFromJournal(remembered)
	}
	if o.Peers == nil && n.ConfigErr == nil {
		further = slices.Concat(further, cfg.Join)
	}
	o.Peers = doctor.Survey(ctx, as, o.Peers, further)
	if n.PortTried = n.Owner == "" && n.ConfigErr == nil && !FindAgent(cfg.Dir).Runs; n.PortTried { // FindAgent is called again, because an agent may have started meanwhile
		n.PortErr = checkPeersCanReachPort(cfg.Bind, o.Peers)
	}
	return o
}

func (c Config) doctorSettings() doctor.Settings {
	c.Allowed = c.allowedNow()
	return doctor.Settings{Dir: c.Dir, Bind: c.Bind, Advertise: c.Advertise, Join: c.Join, AttributeNames: slices.Sorted(maps.Keys(c.Attributes)),
		AllowRoot: c.Allowed.Root, AllowCapabilities: c.Allowed.Capabilities, AllowPaths: c.Allowed.Paths, CloseNodePorts: c.CloseNodePorts,
		AllowDevices: c.Allowed.Devices, AllowHostNetwork: c.Allowed.HostNetwork, AllowPrivileged: c.Allowed.Privileged}
}

// loadPeerProber loads a member's keys as its agent would, so that the doctor command can probe peers. It creates no keys.
func (p paths) loadPeerProber() (mesh.Surveyor, error) {
	if why, _ := os.ReadFile(p.join(leftFile)); string(why) == wasRemoved {
		return mesh.Surveyor{}, errors.New("this node was removed from its cluster: to join again, it needs an empty data directory and a join token")
	}
	cluster, err := trust.Load(p.cluster())
	if err != nil {
		return mesh.Surveyor{}, err
	}
	key := p.join("node.key")
	if _, err := os.Stat(key); err != nil {
		return mesh.Surveyor{}, fmt.Errorf("find the node's key: %w", err)
	}
	id, err := mesh.LoadIdentityFile(key)
	if err != nil {
		return mesh.Surveyor{}, err
	}
	return mesh.Surveyor{ID: id.ID, GossipKey: cluster.Get().GossipKeys[0]}, nil
}

// peersWithNamesFromJournal completes the remembered peers with the node's locally saved State (journal), if that can be read.
func (p paths) peersWithNamesFromJournal(remembered []mesh.Peer) (peers []doctor.Peer) {
	s, err := p.journal().Read()
	for _, r := range remembered {
		peer := doctor.Peer{Address: cmp.Or(r.Addrs...), ID: r.ID}
		if err == nil {
			known := s.Nodes.At(r.ID)
			if peer.Name = known.Name; known.Left || known.Removed {
				continue
			}
		}
		if peer.Address != "" {
			peers = append(peers, peer)
		}
	}
	slices.SortStableFunc(peers, func(a, b doctor.Peer) int { return cmp.Compare(a.Name, b.Name) })
	return peers
}

// checkPeersCanReachPort tests whether peers can reach the agent's port. It asks only peers that have answered, so that it holds the port only briefly.
func checkPeersCanReachPort(bind string, peers []doctor.Peer) error {
	var alive []netip.AddrPort
	for _, p := range peers {
		if p.PresentedID != "" {
			alive = append(alive, p.To)
		}
	}
	silent, err := mesh.TryPort(bind, alive)
	for i, p := range peers {
		peers[i].PortBlocked = silent[p.To]
	}
	return err
}
