package node

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net"
	"net/netip"
	"os"
	"slices"
	"sync/atomic"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/durable"
	"github.com/isonomia-mesh/isonomia/internal/net/hostaddr"
	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/cluster"
)

const (
	hostFile              = "host.json"
	addressCheckInterval  = time.Second     // interval between checks that the machine still has its IP address; the leader marks a silent node down after 3 s
	interfaceScanInterval = 5 * time.Second // interval between scans of all network interfaces while the node's address is present
	hostLookupTimeout     = 2 * time.Second
)

// announceAndListenHosts holds the address that a node announces and the one that it listens on. They differ behind 1:1 NAT.
type announceAndListenHosts struct{ announce, listen string }

// savedHostAddresses is the content of hostFile. It lets a machine that boots before its network is up know its addresses.
type savedHostAddresses struct {
	hostaddr.Choice
	// Owned is an advertised address that this machine once had on an interface. If that address disappears, a link is down, and NAT is not assumed.
	Owned netip.Addr `json:"owned"`
	// Translated is the host given with --advertise, if that host is behind NAT.
	Translated string `json:"translated,omitempty"`
}

// detectNAT decides whether the advertised host is behind NAT. If ips is empty, the previous result stands.
func (m *savedHostAddresses) detectNAT(host string, ips []netip.Addr, all []hostaddr.Address) {
	for _, ip := range ips {
		here := slices.ContainsFunc(all, func(a hostaddr.Address) bool { return a.IP == ip })
		if ip.IsLoopback() { // many machines resolve their own name to loopback, although other machines do not
			here = host == "localhost" || net.ParseIP(host) != nil
		}
		if here || ip == m.Owned {
			m.Owned, m.Translated = ip, ""
			return
		}
		m.Translated = host
	}
}

// announceAndListenHosts returns the address that a node with these settings announces, and the address on which it listens.
func (m *savedHostAddresses) announceAndListenHosts(cfg Config) announceAndListenHosts {
	own, advertised := cmp.Or(nonWildcardHost(cfg.Bind), m.IP.String()), nonWildcardHost(cfg.Advertise)
	if advertised != "" && advertised != m.Translated {
		own = advertised
	}
	return announceAndListenHosts{announce: cmp.Or(advertised, own), listen: own}
}

// nonWildcardHost returns the host of HOST:PORT; "" for a wildcard.
func nonWildcardHost(addr string) string {
	host, _, _ := net.SplitHostPort(addr)
	if net.ParseIP(host).IsUnspecified() {
		return ""
	}
	return host
}

// lookupHost returns the IP addresses of HOST:PORT, IPv4 first; none if its name does not resolve now.
func lookupHost(ctx context.Context, addr string) []netip.Addr {
	ctx, cancel := context.WithTimeout(ctx, hostLookupTimeout)
	defer cancel()
	ips, _ := net.DefaultResolver.LookupNetIP(ctx, "ip", nonWildcardHost(addr))
	for i, ip := range ips {
		ips[i] = ip.Unmap().WithZone("")
	}
	slices.SortFunc(ips, netip.Addr.Compare)
	return ips
}

type nodeAddressWatcher struct {
	cfg     Config
	now     atomic.Pointer[announceAndListenHosts]
	changed chan struct{} // signals a change of the node's address; buffered, with capacity 1

	// Only the goroutine that calls rescanInterfaces uses the remaining fields.
	memory, saved savedHostAddresses
	advertised    []netip.Addr
	peer          netip.Addr // the member through which this node joins
	unsoundSince  time.Time  // since when the chosen address has been unusable; zero while it is usable
}

// newNodeAddressWatcher finds the addresses of this node. inState returns its host in State, or "".
func newNodeAddressWatcher(ctx context.Context, cfg Config, inState func() string) (*nodeAddressWatcher, error) {
	o := &nodeAddressWatcher{cfg: cfg, changed: make(chan struct{}, 1), advertised: lookupHost(ctx, cfg.Advertise)}
	if text, err := os.ReadFile(paths(cfg.Dir).join(hostFile)); err == nil && json.Unmarshal(text, &o.saved) == nil {
		o.memory = o.saved
	} else {
		o.keepPreviousAddress(inState())
	}
	if len(cfg.Join) > 0 && !o.memory.Home.IsValid() {
		o.peer = cmp.Or(lookupHost(ctx, cfg.Join[0])...)
	}
	return o, o.rescanInterfaces(false)
}

// keepPreviousAddress keeps the node's former IP address if no hostFile records one, as after an upgrade from an earlier release.
func (o *nodeAddressWatcher) keepPreviousAddress(host string) {
	if ip, _ := netip.ParseAddr(host); o.cfg.Advertise == "" && ip.IsGlobalUnicast() {
		o.memory.Choice = hostaddr.Choice{IP: ip, Home: ip}
	}
	if ip := cmp.Or(o.advertised...); host == nonWildcardHost(o.cfg.Advertise) && !hostaddr.Missing(ip.String()) {
		o.memory.Owned = ip
	}
}

func (o *nodeAddressWatcher) currentHosts() announceAndListenHosts { return *o.now.Load() }

// rescanInterfaces lists the machine's interfaces, and chooses the node's addresses again.
func (o *nodeAddressWatcher) rescanInterfaces(loopbackWillDo bool) error {
	all, err := hostaddr.List(cmp.Or(cmp.Or(o.advertised...), o.peer))
	if err != nil {
		return err
	}
	var unsound time.Duration
	if !o.memory.Sound(all) {
		o.unsoundSince = cmp.Or(o.unsoundSince, time.Now())
		unsound = time.Since(o.unsoundSince)
	}
	if o.memory.Choice = o.memory.Next(all, unsound, loopbackWillDo); o.memory.Sound(all) {
		o.unsoundSince = time.Time{}
	}
	o.memory.detectNAT(nonWildcardHost(o.cfg.Advertise), o.advertised, all)
	o.now.Store(new(o.memory.announceAndListenHosts(o.cfg)))
	return nil
}

// saveHostFile writes hostFile if it is out of date. After a failure, the next call tries again.
func (o *nodeAddressWatcher) saveHostFile() {
	if o.memory == o.saved {
		return
	}
	text, err := json.Marshal(o.memory)
	if err == nil {
		err = durable.WriteFile(paths(o.cfg.Dir).join(hostFile), text, 0o600)
	}
	if err != nil {
		o.cfg.Log.Debug("the node's address is not saved", "err", err)
		return
	}
	o.saved = o.memory
}

// lastRecordedHostAddress returns the host that this node had in State when it last ran, or "".
func (n *Node) lastRecordedHostAddress() string {
	s, err := n.journal.Read()
	if err != nil {
		return ""
	}
	return s.Nodes.At(n.id.ID).Host
}

// watchMachineAddresses watches the machine's addresses, and reports changes as events.
func (n *Node) watchMachineAddresses(ctx context.Context) error {
	o, wasMissing := n.address, false
	if h := o.currentHosts(); h.listen != h.announce {
		n.log.Info("the advertised address is not on any network interface, as is usual behind 1:1 NAT", "advertised", h.announce, "services_listen_on", h.listen)
	}
	for surveyed := time.Now(); ctx.Err() == nil; wait.For(ctx, addressCheckInterval) {
		o.saveHostFile()
		before := o.currentHosts()
		missing := hostaddr.Missing(before.listen)
		if missing || wasMissing || time.Since(surveyed) >= interfaceScanInterval {
			surveyed = time.Now()
			if len(o.advertised) == 0 {
				o.advertised = lookupHost(ctx, n.cfg.Advertise)
			}
			if err := o.rescanInterfaces(n.agent.AwaitsHost() && isOnlyNodeInCluster(n.fsm.State(), n.id.ID)); err != nil {
				n.log.Warn("cannot apply a change of the node's address", "err", err)
			}
		}
		switch now := o.currentHosts(); {
		case now != before:
			n.emitAddressEvent("the node's address is now %s, and was %s: its services restart", now.listen, before.listen)
			missing = false
			wait.Wake(o.changed)
		case missing && !wasMissing:
			n.emitAddressEvent("the machine no longer has the node's address %s: the node waits until the address is back", now.listen)
		case wasMissing && !missing:
			n.emitAddressEvent("the machine has its address %s again", now.listen)
		}
		wasMissing = missing
	}
	return nil
}

func (n *Node) emitAddressEvent(format string, args ...any) {
	message := fmt.Sprintf(format, args...)
	n.log.Warn(message)
	n.emit(api.Event{Kind: "address", Message: message})
}

func isOnlyNodeInCluster(s *state.State, self string) bool {
	return s.Nodes.Has(self) && !slices.ContainsFunc(cluster.MemberIDs(s), func(id string) bool { return id != self })
}
