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
)

const (
	hostFile              = "host.json"
	addressCheckInterval  = time.Second     // between checks that the machine still has its address; the leader marks a silent node down after 3 s
	interfaceScanInterval = 5 * time.Second // between scans of all interfaces while the address is present
	lookupTimeout         = 2 * time.Second
)

// hostPair holds the address that a node announces and the one that it listens on. They differ behind 1:1 NAT.
type hostPair struct{ announce, listen string }

// savedHost is the content of hostFile. It lets a machine that boots before its network is up know its addresses.
type savedHost struct {
	hostaddr.Choice
	// Owned is an address of --advertise that this machine has had. If it is missing, a link is down: there is no NAT.
	Owned netip.Addr `json:"owned"`
	// Translated is the host of --advertise, if that is behind NAT.
	Translated string `json:"translated,omitempty"`
}

// detectNAT decides whether the advertised host is behind NAT. If ips is empty, the previous result stands.
func (m *savedHost) detectNAT(host string, ips []netip.Addr, all []hostaddr.Address) {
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

// hosts returns the addresses of a node with these settings.
func (m *savedHost) hosts(cfg Config) hostPair {
	own, advertised := cmp.Or(specificHost(cfg.Bind), m.IP.String()), specificHost(cfg.Advertise)
	if advertised != "" && advertised != m.Translated {
		own = advertised
	}
	return hostPair{announce: cmp.Or(advertised, own), listen: own}
}

// specificHost returns the host of HOST:PORT; "" for a wildcard.
func specificHost(addr string) string {
	host, _, _ := net.SplitHostPort(addr)
	if net.ParseIP(host).IsUnspecified() {
		return ""
	}
	return host
}

// lookupHost returns the IP addresses of HOST:PORT, IPv4 first; none if its name does not resolve now.
func lookupHost(ctx context.Context, addr string) []netip.Addr {
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	ips, _ := net.DefaultResolver.LookupNetIP(ctx, "ip", specificHost(addr))
	for i, ip := range ips {
		ips[i] = ip.Unmap().WithZone("")
	}
	slices.SortFunc(ips, netip.Addr.Compare)
	return ips
}

type addressWatch struct {
	cfg     Config
	now     atomic.Pointer[hostPair]
	changed chan struct{} // buffered, with capacity 1

	// Only the goroutine that calls rescan uses the remaining fields.
	memory, saved savedHost
	advertised    []netip.Addr
	peer          netip.Addr // the member through which this node joins
	unsoundSince  time.Time  // zero while the chosen address is usable
}

// newAddressWatch finds the addresses of this node. inState returns its host in State, or "".
func newAddressWatch(ctx context.Context, cfg Config, inState func() string) (*addressWatch, error) {
	o := &addressWatch{cfg: cfg, changed: make(chan struct{}, 1), advertised: lookupHost(ctx, cfg.Advertise)}
	if text, err := os.ReadFile(paths(cfg.Dir).join(hostFile)); err == nil && json.Unmarshal(text, &o.saved) == nil {
		o.memory = o.saved
	} else {
		o.keepPreviousAddress(inState())
	}
	if len(cfg.Join) > 0 && !o.memory.Home.IsValid() {
		o.peer = cmp.Or(lookupHost(ctx, cfg.Join[0])...)
	}
	return o, o.rescan(false)
}

// keepPreviousAddress keeps the address that the node has had without a hostFile, as under an earlier release.
func (o *addressWatch) keepPreviousAddress(host string) {
	if ip, _ := netip.ParseAddr(host); o.cfg.Advertise == "" && ip.IsGlobalUnicast() {
		o.memory.Choice = hostaddr.Choice{IP: ip, Home: ip}
	}
	if ip := cmp.Or(o.advertised...); host == specificHost(o.cfg.Advertise) && !hostaddr.Missing(ip.String()) {
		o.memory.Owned = ip
	}
}

func (o *addressWatch) hosts() hostPair { return *o.now.Load() }

// rescan lists the machine's interfaces, and chooses the node's addresses again.
func (o *addressWatch) rescan(loopbackWillDo bool) error {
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
	o.memory.detectNAT(specificHost(o.cfg.Advertise), o.advertised, all)
	o.now.Store(new(o.memory.hosts(o.cfg)))
	return nil
}

// save writes hostFile if it is out of date. After a failure, the next call tries again.
func (o *addressWatch) save() {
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

// hostInJournal returns the host that this node had in State when it last ran, or "".
func (n *Node) hostInJournal() string {
	s, err := n.journal.Read()
	if err != nil {
		return ""
	}
	return s.Nodes.At(n.id.ID).Host
}

// addressLoop watches the machine's addresses, and reports changes as events.
func (n *Node) addressLoop(ctx context.Context) error {
	o, wasMissing := n.address, false
	if h := o.hosts(); h.listen != h.announce {
		n.log.Info("the advertised address is not on any network interface, as is usual behind 1:1 NAT", "advertised", h.announce, "services_listen_on", h.listen)
	}
	for surveyed := time.Now(); ctx.Err() == nil; wait.For(ctx, addressCheckInterval) {
		o.save()
		before := o.hosts()
		missing := hostaddr.Missing(before.listen)
		if missing || wasMissing || time.Since(surveyed) >= interfaceScanInterval {
			surveyed = time.Now()
			if len(o.advertised) == 0 {
				o.advertised = lookupHost(ctx, n.cfg.Advertise)
			}
			if err := o.rescan(n.agent.AwaitsHost() && isAlone(n.fsm.State(), n.id.ID)); err != nil {
				n.log.Warn("cannot apply a change of the node's address", "err", err)
			}
		}
		switch now := o.hosts(); {
		case now != before:
			n.emitAddressEvent("the node's address is now %s, and was %s: its services restart", now.listen, before.listen)
			missing = false
			select {
			case o.changed <- struct{}{}:
			default:
			}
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

func isAlone(s *state.State, self string) bool {
	for id, node := range s.Nodes.All() {
		if id != self && !node.Left && !node.Removed {
			return false
		}
	}
	return s.Nodes.Has(self)
}
