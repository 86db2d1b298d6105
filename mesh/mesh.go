package mesh

import (
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net"
	"path/filepath"
	"sync"
	"time"

	"github.com/quic-go/quic-go"

	"github.com/isonomia-mesh/isonomia/internal/durable"
)

// Config configures Open. Fields are required unless they say "optional".
type Config struct {
	Identity *Identity
	Bind     string // host:port of the UDP socket; port 0 picks one
	// Advertise is the host:port to announce to other nodes. Optional. The default is the host of Bind. If that is a
	// wildcard, it is what Host returns.
	Advertise string
	// Host returns this machine's IP address. It is called every second. Optional: the default is its best one at that time.
	Host func() string
	Dir  string // existing directory for the peers file and the reset key

	// Cert returns this node's certificate, followed by the CA's. It is called in every handshake, so that renewal
	// needs no restart; it must be quick. Optional: without a certificate the node uses a self-signed one.
	Cert func() (chainDER [][]byte, err error)
	// Trust returns nil if the holder of that key is a member. It is called on both sides of every handshake between
	// members. The chain is as the peer presented it, unverified: see VerifyNode.
	Trust func(pub ed25519.PublicKey, chain []*x509.Certificate) error
	// Join answers a request for admission from the holder of that key, within 15 s. A *Refused error reaches the
	// joining node unchanged. Optional: without it this node accepts no joins.
	Join func(ctx context.Context, peerKey ed25519.PublicKey, request []byte) (reply []byte, err error)
	// Person returns nil if the holder of that key may use ProtoPerson, and ErrBusy if it cannot tell yet. Optional: without it all
	// people are refused.
	Person func(pub ed25519.PublicKey) error
	// Carry returns the ids of the nodes to which this node carries the connections of the person with that key, or an
	// error if there is no such person. Optional: without it nothing is carried.
	Carry func(pub ed25519.PublicKey) (managers []string, err error)

	GossipKey     []byte              // 32 bytes
	OldGossipKeys [][]byte            // still accepted; optional
	OnKeys        func(keys [][]byte) // called when the keys change; the sending key is first; optional

	// OnCopy is called with the address of a cloned machine that was started with this node's key, and refused. Optional.
	OnCopy func(from string)

	Tags map[string]string // this node's tags; "name" becomes Member.Name
	Log  *slog.Logger      // optional
}

const (
	resetKeyFile = "reset.key"
	tick         = time.Second
)

// Mesh is this node's endpoint for all traffic between nodes.
type Mesh struct {
	cfg   Config
	id    *Identity
	log   *slog.Logger
	boot  boot
	udp   net.PacketConn
	tr    *quic.Transport
	ln    *quic.Listener
	certs *certificates

	table     *table
	links     *links
	paths     *pathRouter
	listeners *listeners
	gossip    *gossip
	rejoin    *rejoin
	joins     chan struct{} // semaphore: one slot per join in progress
	strangers strangers
	passages  userTunnelSet

	keysMu   sync.Mutex // guards lastKeys; held while OnKeys runs
	lastKeys [][]byte

	ctx    context.Context // ends when Close begins
	cancel context.CancelFunc
	mu     sync.Mutex // guards ended
	ended  bool       // no more goroutines
	wg     sync.WaitGroup
	once   sync.Once
}

// Open binds the socket, starts gossip, and starts connecting to the nodes from the peers file. It
// does not wait for them. ctx limits only Open itself. On error Open undoes everything. A *TwinError means that this
// node is already running elsewhere.
func Open(ctx context.Context, cfg Config) (*Mesh, error) {
	return open(ctx, cfg, listenUDP)
}

func open(ctx context.Context, cfg Config, listen func(string) (net.PacketConn, error)) (_ *Mesh, err error) {
	m, err := prepare(cfg)
	if err != nil {
		return nil, fmt.Errorf("open mesh: %w", err)
	}
	undo := []func(){m.cancel}
	defer func() {
		for i := len(undo) - 1; err != nil && i >= 0; i-- {
			undo[i]()
		}
	}()
	if m.udp, err = listen(cfg.Bind); err != nil {
		return nil, fmt.Errorf("open mesh: %w", err)
	}
	undo = append(undo, func() { _ = m.udp.Close() })
	if err = m.listen(); err != nil {
		return nil, fmt.Errorf("open mesh: %w", err)
	}
	undo = append(undo, func() { _ = m.tr.Close() })
	if err = errors.Join(m.unlikeItself(ctx), ctx.Err()); err != nil {
		return nil, fmt.Errorf("open mesh: %w", err)
	}
	if err = m.start(); err != nil {
		return nil, fmt.Errorf("open mesh: %w", err)
	}
	return m, nil
}

// prepare checks the configuration and reads the files.
func prepare(cfg Config) (*Mesh, error) {
	if cfg.Identity == nil || cfg.Dir == "" || cfg.Trust == nil {
		return nil, errors.New("the mesh's configuration needs Identity, Dir and Trust")
	}
	if cfg.Log == nil {
		cfg.Log = slog.New(slog.DiscardHandler)
	}
	m := &Mesh{cfg: cfg, id: cfg.Identity, log: cfg.Log, certs: &certificates{id: cfg.Identity, cert: cfg.Cert},
		table: newTable(cfg.Identity.ID), links: newLinks(), listeners: newListeners(),
		joins: make(chan struct{}, maxJoins)}
	_, _ = rand.Read(m.boot[:]) // never fails (crypto/rand)
	m.gossip, m.rejoin, m.paths = newGossip(m), newRejoin(m), newPathRouter(m)
	known, err := loadPeers(cfg.Dir)
	if err != nil {
		m.log.Warn("cannot read the file with the addresses of the other nodes, so the file is ignored", "error", err)
	}
	m.table.restore(known)
	m.ctx, m.cancel = context.WithCancel(context.Background())
	return m, nil
}

// listen starts QUIC on the socket.
func (m *Mesh) listen() error {
	reset, err := loadResetKey(m.cfg.Dir)
	if err != nil {
		return err
	}
	var n newcomers
	m.tr = &quic.Transport{Conn: newRoutingSocket(m.udp, m.paths), ConnectionIDLength: 8, StatelessResetKey: reset,
		VerifySourceAddress: func(net.Addr) bool { return n.suspicious(time.Now()) }}
	if m.ln, err = m.tr.Listen(m.serverTLS(), quicConfig(session)); err != nil { // the shorter idle timeout counts, so the dialler decides
		_ = m.tr.Close()
		return fmt.Errorf("listen: %w", err)
	}
	return nil
}

// loadResetKey reads or creates QUIC's stateless reset key. With it a restarted node tells its peers that their old
// connections are dead.
func loadResetKey(dir string) (*quic.StatelessResetKey, error) {
	var key quic.StatelessResetKey
	path := filepath.Join(dir, resetKeyFile)
	data, err := readFile(path, 1<<10)
	switch {
	case err == nil && len(data) == len(key):
		copy(key[:], data)
		return &key, nil
	case err != nil && !errors.Is(err, fs.ErrNotExist):
		return nil, err
	}
	_, _ = rand.Read(key[:]) // never fails (crypto/rand); losing an old key costs only time
	return &key, durable.WriteFile(path, key[:], 0o600)
}

// start starts gossip and the loops. It opens the listener for gossip streams before any connection is accepted.
func (m *Mesh) start() error {
	addr, err := advertised(m.cfg, m.udp.LocalAddr())
	if err != nil {
		return err
	}
	t := newTransport(m)
	streams := m.Listener(ProtoGossip)
	if err := m.gossip.start(t, m.cfg.Tags, addr); err != nil {
		return err
	}
	m.lastKeys = m.GossipKeys()
	m.paths.setKeys(m.lastKeys)
	m.spawn(m.paths.processInbox)
	m.spawn(m.paths.monitorPaths)
	m.spawn(t.readPackets)
	m.spawn(t.guardPackets)
	m.spawn(func(context.Context) { t.acceptStreams(streams) })
	m.spawn(m.gossip.run)
	m.spawn(m.acceptLoop)
	m.spawn(m.rejoin.run)
	m.spawn(m.maintain)
	return nil
}

// spawn runs f in a goroutine that Close waits for; f must end with its ctx. spawn returns false if the mesh is closed.
func (m *Mesh) spawn(f func(ctx context.Context)) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.ended {
		return false
	}
	m.wg.Go(func() { f(m.ctx) })
	return true
}

// maintain runs the periodic tasks.
func (m *Mesh) maintain(ctx context.Context) {
	t := time.NewTicker(tick)
	defer t.Stop()
	for {
		select {
		case <-t.C:
		case <-ctx.Done():
			return
		}
		m.dropUnused()
		m.noteKeys()
		m.save()
		if m.cfg.Advertise == "" { // at every tick: the leader gives a silent node up after three seconds
			m.followAddress()
		}
	}
}

func (m *Mesh) save() {
	if r, dirty := m.table.unsaved(); dirty {
		if err := savePeers(m.cfg.Dir, r); err != nil {
			m.log.Warn("cannot write the file with the addresses of the other nodes", "error", err)
		}
	}
}

// followAddress checks whether this machine's address has changed. If so, it announces the new one and reconnects.
func (m *Mesh) followAddress() {
	addr, err := advertised(m.cfg, m.udp.LocalAddr())
	if err != nil || addr == m.gossip.address() {
		return
	}
	m.log.Info("this node's address changed", "from", m.gossip.address(), "to", addr)
	if err := m.noteAddress(addr); err != nil {
		m.log.Warn("cannot write the file with this node's address", "error", err)
	}
	if err := m.gossip.setAddr(addr); err != nil {
		m.log.Debug("cannot announce this node's new address to the other nodes", "error", err)
	}
	m.drop(connStale, "address changed", func(*link) bool { return true })
	_ = m.Rejoin()
}

// drop closes the links that match.
func (m *Mesh) drop(code quic.ApplicationErrorCode, why string, match func(*link) bool) {
	for _, l := range m.links.list(match) {
		l.close(code, why)
	}
}

// dropFailed closes the silent links to a node that gossip has declared failed. It only probes the others, because
// then gossip is probably wrong.
func (m *Mesh) dropFailed(id string) {
	for _, l := range m.links.list(func(l *link) bool { return l.id == id }) {
		switch {
		case l.class == session, time.Duration(m.table.now()-l.received.Load()) <= heardLately:
		case l.silent.Load():
			l.close(connStale, "failed")
		default:
			l.closeIfSilent()
		}
	}
}

// dropMoved probes the links to a node's previous address, and closes the silent ones. It does not trust the new
// address alone, because any member can gossip one.
func (m *Mesh) dropMoved(id string) {
	now := m.table.active(id)
	for _, l := range m.links.list(func(l *link) bool { return l.id == id && l.remote != now }) {
		l.closeIfSilent()
	}
}

// dropUnused closes unused links that this node dialled.
func (m *Mesh) dropUnused() {
	m.drop(connIdle, "unused", func(l *link) bool {
		return l.dialed && l.streams.Load() == 0 && l.unused() > linkUnused
	})
}

// Recheck calls Config.Trust or Config.Person again for every link, and closes the links that are now refused. Call it
// after a node or person was removed.
func (m *Mesh) Recheck() {
	m.recheckTunnelAccess()
	for _, l := range m.links.list(func(*link) bool { return true }) {
		err := error(nil)
		if l.class == person {
			err = m.recheckPerson(l.pub)
		} else {
			err = m.cfg.Trust(l.pub, l.chain)
		}
		if err != nil {
			m.log.Info("closing the connection of a node or user that is no longer trusted", "node", l.id, "error", err)
			l.close(connUnauthorized, "no longer trusted")
		}
	}
}

// ID returns this node's id.
func (m *Mesh) ID() string { return m.id.ID }

// Addr returns the host:port that this node announces.
func (m *Mesh) Addr() string { return m.gossip.address() }

// Resolve returns the best known host:port of a node, and reports whether there is one.
func (m *Mesh) Resolve(id string) (string, bool) {
	if id == m.id.ID {
		return m.Addr(), true
	}
	if addrs := m.table.candidates(id); len(addrs) > 0 {
		return addrs[0], true
	}
	return "", false
}

// Close stops gossip, which uses the streams, and then closes the listeners, the connections and the socket. It
// notifies each connected peer. It waits for mesh's goroutines; those of serf and memberlist end by themselves within a
// second. The other nodes see this one as failed.
func (m *Mesh) Close() error {
	var err error
	m.once.Do(func() { err = m.shutdown() })
	return err
}

func (m *Mesh) shutdown() error {
	m.mu.Lock()
	m.ended = true
	m.mu.Unlock()
	err := m.gossip.serf.Shutdown()
	m.cancel()
	m.listeners.close()
	var wg sync.WaitGroup
	for _, l := range m.links.shut() {
		wg.Go(func() { l.close(connBye, "") })
	}
	wg.Wait()
	err = errors.Join(err, m.ln.Close(), m.tr.Close(), m.udp.Close())
	m.wg.Wait()
	m.save()
	return err
}
