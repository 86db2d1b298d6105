package node

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/fxamacker/cbor/v2"
	"golang.org/x/sync/errgroup"

	"github.com/isonomia-mesh/isonomia/activate/keeper"
	"github.com/isonomia-mesh/isonomia/activate/net/handoff"
	"github.com/isonomia-mesh/isonomia/internal/linux/footprint"
	"github.com/isonomia-mesh/isonomia/internal/linux/priority"
	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/mesh"
	"github.com/isonomia-mesh/isonomia/model/health"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/rights"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/agent"
	"github.com/isonomia-mesh/isonomia/node/agent/data"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/build"
	"github.com/isonomia-mesh/isonomia/node/change"
	"github.com/isonomia-mesh/isonomia/node/chores"
	"github.com/isonomia-mesh/isonomia/node/cluster"
	"github.com/isonomia-mesh/isonomia/node/data/content"
	"github.com/isonomia-mesh/isonomia/node/journal"
	"github.com/isonomia-mesh/isonomia/node/leader"
	"github.com/isonomia-mesh/isonomia/node/monitor/disk"
	"github.com/isonomia-mesh/isonomia/node/monitor/events"
	"github.com/isonomia-mesh/isonomia/node/net/network"
	"github.com/isonomia-mesh/isonomia/node/net/relay"
	"github.com/isonomia-mesh/isonomia/node/parsed"
	"github.com/isonomia-mesh/isonomia/node/permissions"
	"github.com/isonomia-mesh/isonomia/node/rebuild"
	"github.com/isonomia-mesh/isonomia/node/rpc"
	"github.com/isonomia-mesh/isonomia/node/security/access"
	"github.com/isonomia-mesh/isonomia/node/security/secrets"
	"github.com/isonomia-mesh/isonomia/node/security/trust"
	"github.com/isonomia-mesh/isonomia/node/server"
	"github.com/isonomia-mesh/isonomia/node/server/fresh"
	"github.com/isonomia-mesh/isonomia/raftfsm"
	"github.com/isonomia-mesh/isonomia/snapshotstore"
)

// Node holds the parts of a running agent. Mutable data are in State, in the subpackages, or local to one of the loops.
type Node struct {
	cfg     Config
	log     *slog.Logger
	dir     paths
	allowed rights.Source // cfg.Allowed, and what node allow has added
	id      *mesh.Identity
	address *nodeAddressWatcher
	trust   *trust.Cluster
	pins    *trust.Pins
	upkeep  *trust.Upkeep
	vault   *secrets.Vault
	mesh    *mesh.Mesh
	fsm     *raftfsm.Node
	store   *snapshotstore.Store
	keeper  *keeper.Client
	peers   *rpc.Client
	states  *data.Store // of services
	agent   *agent.Agent
	api     *server.Server
	socket  net.Listener // where people on this machine reach it
	events  *events.Log
	audit   *events.Log
	content *content.Store
	builds  *build.Builder
	chores  *chores.Set
	relay   *relay.Relay
	network *network.Network
	leader  *leader.Leader
	disk    *disk.Watch
	journal journal.File
	known   func() *state.State // the newest committed State: raft's, or the journal's
	rebuild *rebuild.Rebuilder

	logShipping logShipping

	cluster  *cluster.Client
	deployer *change.Deployer
	previews *change.Previews
	managers

	redirecting   redirectSupportCache
	looks         *looks
	keeperStarted chan struct{} // capacity 1: a new keeper may support other features
	hasCluster    chan struct{} // closed when cluster is set; raft calls other nodes earlier

	restarted bool   // the agent has restarted within this process
	restart   func() // restarts the agent within this process

	admits atomic.Bool // raft and the API are open, so machines and people can be admitted; their requests may arrive earlier

	undo []func() // the cleanups, in the order of opening
}

// errRestart ends the loops of an agent that is to start anew within its process.
var errRestart = errors.New("start anew")

// agentNice gives the agent priority over other processes, if it is root. On a fully loaded machine a leader that waits
// for a processor would soon be replaced. Services, builds and tools keep the normal priority.
const agentNice = -10

// Run runs an agent. It returns after an orderly stop when ctx ends, or when the agent cannot go on.
func Run(ctx context.Context, cfg Config) error {
	cfg, err := cfg.complete()
	if err != nil {
		return &api.Error{Code: api.CodeUsage, Message: err.Error()}
	}
	syscall.Umask(0o022) // services run as other users, and must reach their files
	if err := priority.Renice(agentNice); err != nil {
		cfg.Log.Debug("the agent has no priority over others", "err", err)
	}
	if err := priority.Slacken(); err != nil {
		cfg.Log.Debug("the agent's timers are as exact as any", "err", err)
	}
	releasing, stop := context.WithCancel(ctx)
	defer stop()
	go footprint.ReleaseAfterBursts(releasing)
	for restarted := false; ; restarted = true {
		err := run(ctx, cfg, restarted)
		if !errors.Is(err, errRestart) {
			return err
		}
		cfg.Log.Info("the agent is restarting")
		cfg.Join, cfg.Token = nil, "" // they have been used
	}
}

// run runs the agent from one start or restart to the next.
func run(ctx context.Context, cfg Config, restarted bool) error {
	n := &Node{cfg: cfg, log: cfg.Log, dir: paths(cfg.Dir), restarted: restarted}
	defer n.close()
	if err := n.open(ctx); err != nil {
		if errors.Is(err, context.Canceled) && ctx.Err() != nil {
			return nil // told to stop while it waited for its address, or to be admitted
		}
		return err
	}
	n.log.Info("agent started", "node", n.cfg.Name, "id", n.id.ID, "address", n.mesh.Addr(), "data", cfg.Dir, "version", Version)
	return n.serve(ctx)
}

// open starts the parts of the agent in the order in which they need each other. They are closed in the reverse order.
func (n *Node) open(ctx context.Context) error {
	for _, step := range []func(context.Context) error{
		n.openDir, n.awaitBindAddress, n.openIdentity, n.openStore, n.openMesh, n.openRaft, n.openKeeper, n.refuseServicesOfOutdatedState, n.replaceOldKeeper, n.openNetwork, n.openAgent, n.bootstrapRaft,
	} {
		if err := step(ctx); err != nil {
			return err
		}
	}
	return nil
}

func (n *Node) onClose(f func()) { n.undo = append(n.undo, f) }

func (n *Node) close() {
	for i := len(n.undo) - 1; i >= 0; i-- {
		n.undo[i]()
	}
}

func (n *Node) openDir(context.Context) error {
	if err := makeDirs(n.cfg.Dir); err != nil {
		return err
	}
	unlock, err := lockFile(n.dir.lock())
	if err != nil {
		return fmt.Errorf("data directory %s: %w", n.cfg.Dir, err)
	}
	n.onClose(unlock)
	disk.ReleaseSpare(n.cfg.Dir, disk.ForNode)
	if n.cfg, err = n.cfg.withOneTimeStartSettings(); err != nil {
		return err
	}
	if err := n.mayStart(); err != nil {
		return err
	}
	n.journal, n.allowed = n.dir.journal(), permissions.Open(n.cfg.Dir, n.cfg.Allowed, n.log)
	if n.events, err = events.Open(n.dir.events()); err != nil {
		return err
	}
	n.onClose(n.events.Close)
	if n.audit, err = events.OpenAudit(n.dir.join("audit")); err != nil {
		return err
	}
	n.onClose(n.audit.Close)
	return nil
}

// openIdentity loads this node's identity and its cluster, and makes or joins one if there is none.
func (n *Node) openIdentity(ctx context.Context) error {
	var err error
	if n.id, err = mesh.LoadIdentity(n.cfg.Dir); err != nil {
		return err
	}
	if n.address, err = newNodeAddressWatcher(ctx, n.cfg, n.lastRecordedHostAddress); err != nil {
		return err
	}
	if n.trust, err = enter(ctx, n.cfg, n.id, n.address); err != nil {
		return err
	}
	if err := n.dir.deleteOneTimeStartSettings(); err != nil {
		return err
	}
	n.keepJoinedNodeName()
	if n.socket, err = listenUnix(n.dir.socket()); err != nil { // an early caller is answered once all is open
		return err
	}
	n.onClose(func() { _ = n.socket.Close() })
	if _, err := os.Stat(n.dir.recoveryKey()); err == nil {
		n.log.Warn("the recovery key, which decrypts the cluster's secrets when all managers are lost, is on this machine: keep it elsewhere, and delete it here", "file", n.dir.recoveryKey())
	}
	return nil
}

func (n *Node) openStore(ctx context.Context) error {
	space, err := disk.SpaceAt(n.cfg.Dir)
	if err != nil {
		return err
	}
	reserve := space.FileSystem().NodeReserve().Bytes
	if n.store, err = snapshotstore.Open(n.dir.store(), snapshotstore.Options{Log: n.log, PackSize: reserve / 2, Grace: content.Grace, Room: func(bytes int64) error { return disk.RoomFor(n.cfg.Dir, bytes) },
		MakeRoom: func() { n.content.Relieve(context.WithoutCancel(ctx)) }}); err != nil {
		return err
	}
	n.onClose(func() { n.logClose("store", n.store.Close()) })
	return nil
}

func (n *Node) logClose(what string, err error) {
	if err != nil {
		n.log.Warn("cannot close or save a component of the agent", "what", what, "err", err)
	}
}

func (n *Node) openMesh(ctx context.Context) error {
	f := n.trust.Get()
	n.pins = trust.LoadPins(n.journal.Read, n.log)
	n.trust.Know(n.pins.Look)
	var err error
	n.mesh, err = mesh.Open(ctx, mesh.Config{Identity: n.id, Bind: n.cfg.Bind, Advertise: n.cfg.Advertise, Dir: n.cfg.Dir,
		Host: func() string { return n.address.currentHosts().announce },
		Cert: n.trust.Chain, Trust: n.trust.Accept, Join: n.admit, Person: n.letIn, Carry: n.carryTo, GossipKey: f.GossipKeys[0], OldGossipKeys: f.GossipKeys[1:],
		OnKeys: func(keys [][]byte) {
			n.logClose("gossip keys", n.trust.Change(func(f *trust.File) { f.GossipKeys = keys }))
		},
		OnCopy: func(from string) {
			n.emit(api.Event{Kind: "copy", Message: fmt.Sprintf("a machine with a copy of the data directory of node %s was started at %s, and the cluster refused it: give that machine an empty data directory and a join token", n.cfg.Name, from)})
		},
		Tags: n.tags(), Log: n.log})
	if twin := new(mesh.TwinError); errors.As(err, &twin) {
		return &api.Error{Code: api.CodeConflict, Message: fmt.Sprintf("node %s: %v", n.cfg.Name, twin),
			Hint: "If this machine is the copy, start it with an empty data directory and a token. If it replaces the other machine, switch that one off first."}
	}
	if err != nil {
		return err
	}
	n.onClose(func() { n.logClose("mesh", n.mesh.Close()) })
	n.hasCluster = make(chan struct{})
	n.peers = rpc.NewClient(rpc.Dialer(n.mesh.Dial).UntilDeath(n.awaitDeath))
	n.onClose(n.peers.Close)
	if len(f.Join) > 0 {
		if err := n.mesh.Rejoin(f.Join...); err != nil {
			n.log.Warn("cannot contact the other members of the cluster", "err", err)
		}
	}
	return nil
}

func (n *Node) openRaft(context.Context) error {
	err := rebuild.Dir(n.cfg.Dir).InstallSeed(n.restarted, n.log)
	if err != nil {
		return err
	}
	n.fsm, err = raftfsm.Open(raftfsm.Config{ID: n.id.ID, Dir: n.dir.raft(), Listener: n.trust.Managers(n.mesh.Listener(mesh.ProtoRaft)),
		Dial:    func(ctx context.Context, id string) (net.Conn, error) { return n.mesh.Dial(ctx, id, mesh.ProtoRaft) },
		Forward: n.forward, LeaderIndex: n.leaderIndex, Feed: n.mesh.Listener(mesh.ProtoFeed),
		DialFeed: n.dialFeed, Vet: access.Vet,
		Members: n.aliveMembers, RoundTrip: n.mesh.Latency, Log: n.log})
	if err != nil {
		return err
	}
	n.onClose(n.closeRaft)
	n.known = n.journal.Recall(n.fsm.State)
	n.upkeep = trust.New(trust.Config{Cluster: n.trust, Identity: n.id, Mesh: n.mesh, Replica: n.fsm, Peers: n.peers, Log: n.log, RecoveryFile: n.dir.recoveryKey(), Pins: n.pins})
	n.vault = secrets.New(secrets.Config{Identity: n.id, Replica: journalBackedReplica{n.fsm, n.known}, Keys: n.upkeep.ManagersKeys, Emit: n.emit, UseKeys: n.store.UseStateKeys, Recovery: n.upkeep.AnotherRecovery, RecoveryOf: n.upkeep.RecoveryOf,
		AskKey: func(ctx context.Context, component string) (uint64, error) { return n.api.AskKey(ctx, component) }})
	n.relay = relay.New(relay.Config{Node: n.id.ID, Replica: n.fsm, Emit: n.emit, Log: n.log,
		Known: n.known, ProxyDir: handoff.Dir(n.cfg.Dir), Key: n.id.Key, Addresses: n.mesh.Addresses,
		Alive: func(id string) bool {
			status := n.mesh.Status(id)
			return status == mesh.StatusAlive || status == mesh.StatusSuspect
		},
		Route: func(ctx context.Context, host string, number, to int, publish state.Publication) error {
			return n.agent.RouteToProxy(ctx, host, number, to, publish)
		},
		Dial: func(ctx context.Context, id string) (net.Conn, error) { return n.mesh.Dial(ctx, id, mesh.ProtoProxy) }})
	n.content, err = content.Open(content.Config{Node: n.id.ID, Dir: n.dir.packages(), Objects: n.store, Replica: n.fsm, Peers: n.peers, Probe: n.mesh.Probe, Asker: access.Node,
		Evict: func(ctx context.Context, snap state.Snapshot) (string, error) { return n.depot().Evict(ctx, snap) }, Emit: n.emit, Stages: n.dir.join("stage"),
		AnnounceRoom: func() { wait.Wake(n.looks.wanted) },
		Move:         func(pkg, to string, needed func() bool) (bool, error) { return n.agent.MovePackage(pkg, to, needed) }, Log: n.log})
	if err != nil {
		return err
	}
	n.rebuild = rebuild.New(rebuild.Config{Dir: rebuild.Dir(n.cfg.Dir), Node: n.id.ID, Name: n.cfg.Name, Replica: n.fsm, Journal: n.journal, Peers: n.peers,
		Members: n.knownMembers, Authority: n.upkeep.OwnCA, Restart: func() { n.restart() }, Emit: n.emit, Log: n.log})
	n.leader = leader.New(leader.Config{Node: n.id.ID, Replica: n.fsm, Members: n.mesh, Parse: parsed.Model, SealCA: n.upkeep.SealCA, ReplaceKeys: n.upkeep.ReplaceKeys, SealSecrets: n.vault.Seals, ReadIndex: n.fsm.HandleReadIndex, Emit: n.emit, Log: n.log,
		Slack: n.fsm.Slack, Reach: n.reach, Uploading: func() map[string]bool { return n.backups.Uploading() }, Memory: func() plan.MemoryUse { return n.observer.MemoryUse() }})
	n.chores = chores.Open(n.cfg.Dir, n.emit)
	n.builds = build.New(build.Config{Chores: n.chores, Dir: n.cfg.Dir, Node: n.id.ID, Key: n.id.Key, Replica: n.fsm, Store: n.store, Fetch: n.content.Fetch, Hold: n.content.AskToHold, Peers: n.peers, Emit: n.emit, Log: n.log})
	n.disk = disk.New(disk.Config{Dir: n.cfg.Dir, LogFile: raftfsm.LogPath(n.dir.raft()), Replica: n.fsm, Emit: n.emit, Log: n.log})
	n.cluster = cluster.New(n.id.ID, n.cfg.Name, cluster.Replica{Node: n.fsm, Disk: n.disk}, n.mesh, n.peers, n.journal, n.known)
	close(n.hasCluster)
	n.pins.Follow(n.fsm.State)
	return nil
}

func (n *Node) awaitDeath(ctx context.Context, node string, p mesh.Proto) {
	select {
	case <-n.hasCluster:
		n.cluster.AwaitDeath(ctx, node, p)
	case <-ctx.Done():
	}
}

// dialFeed connects to a raft server that this node may follow: the feed decides what the node does.
func (n *Node) dialFeed(ctx context.Context, id string) (net.Conn, error) {
	c, err := n.mesh.Dial(ctx, id, mesh.ProtoFeed)
	if err != nil {
		return nil, err
	}
	if err := n.trust.Manager(c); err != nil {
		return nil, errors.Join(err, c.Close())
	}
	return c, nil
}

// knownMembers returns all nodes that gossip has heard of, whether they are alive or not.
func (n *Node) knownMembers() []string {
	var ids []string
	for _, m := range n.mesh.Members() {
		ids = append(ids, m.ID)
	}
	return ids
}

// aliveMembers returns the nodes that are alive by gossip.
func (n *Node) aliveMembers() []string {
	var ids []string
	for _, m := range n.mesh.Members() {
		if m.Status == mesh.StatusAlive {
			ids = append(ids, m.ID)
		}
	}
	return ids
}

func (n *Node) closeRaft() {
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancel()
	n.logClose("raft", n.fsm.Close(ctx))
}

// bootstrapRaft finishes a bootstrap, if need be at a later start.
func (n *Node) bootstrapRaft(ctx context.Context) error {
	b := n.trust.Get().Init
	if len(b) == 0 {
		return nil
	}
	var part initPart
	if err := cbor.Unmarshal(b, &part); err != nil {
		return fmt.Errorf("cluster file %s: its initial cluster settings are damaged: %w", n.dir.cluster(), err)
	}
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	err := n.fsm.Bootstrap(ctx, part.Init)
	if refused, ok := errors.AsType[*state.ResultError](err); err != nil && (!ok || refused.Result.Code != state.ErrInitialised) {
		return fmt.Errorf("make the cluster: %w", err)
	}
	return n.trust.Change(func(f *trust.File) { f.Init = nil })
}

func (n *Node) openAgent(context.Context) error {
	exe, err := executable()
	if err != nil {
		return err
	}
	n.states = data.New(data.Config{Node: n.id.ID, Objects: n.store, Keys: n.vault, Fetch: n.content.FetchSnapshot, Send: n.sendObjects, MakeRoom: n.content.MakeRoom, Stages: n.dir.join("stage"), Log: n.log})
	n.logShipping = n.newLogShipping()
	n.agent = agent.New(agent.Config{Dir: n.cfg.Dir, Packages: n.dir.packages(), Node: n.id.ID, Name: n.cfg.Name, Program: exe, Allowed: n.allowed,
		Leader: n.fsm.Leader, SoleVoter: n.soleVoter, Sick: n.disk.Sick, ProposeAround: n.fsm.ProposeAround, NewerState: n.rebuild.Newer, Routes: n.network, Probe: n.mesh.Probe, MeshAddresses: n.mesh.Addresses,
		Replica: journalBackedReplica{n.cluster.Replica, n.known}, Keeper: n.keeper, Chores: n.chores, States: n.states, Objects: n.store, Keys: n.vault, Peers: n.peers, Log: n.log,
		FetchProcessImage: n.content.UnpackForProcess, EvictPackages: n.content.EvictPackages, PackageFiles: n.content.Files,
		Emit: n.emit, FetchPackage: n.content.Unpack, ReleasePorts: n.relay.Release, AskLease: n.askLease, StartKeeper: n.startKeeper, Secrets: n.vault, LogShipping: n.logShipping,
		Replace: func(ctx context.Context, r state.Instance, why string) error {
			return n.deployer.Replace(ctx, r, why)
		},
		TallyAll: func(ctx context.Context, q health.TallyQuery) (health.Tallies, bool) {
			return n.observer.TallyAll(ctx, q)
		}})
	n.looks = newLooks()
	n.openServer()
	n.states.UseRemotes(n.depot())
	n.admits.Store(true)
	return nil
}

// serve runs the loops until ctx ends or one of them cannot go on.
func (n *Node) serve(told context.Context) error {
	life, end := context.WithCancelCause(told)
	defer end(nil)
	n.restart = func() { end(errRestart) }
	g, ctx := errgroup.WithContext(life)
	run := func(f func(context.Context) error) { g.Go(func() error { return f(ctx) }) }
	start := fresh.Begin()
	run(func(ctx context.Context) error {
		start.FollowUntil(ctx, n.fsm, n.id.ID, n.hasExpectedVoters)
		return nil
	})
	run(func(ctx context.Context) error { return n.api.Serve(ctx, n.socket, start) })
	run(func(ctx context.Context) error { n.api.ServeHTTPS(ctx, n.cfg.HTTPS, start); return nil })
	run(func(ctx context.Context) error {
		if err := n.awaitUsableState(ctx); err != nil {
			return err
		}
		for _, loop := range n.managerLoops() {
			run(loop)
		}
		run(n.agent.Run)
		run(n.logShipping.run)
		run(n.network.Run)
		run(func(ctx context.Context) error { return n.relay.Run(ctx, n.mesh.Listener(mesh.ProtoProxy)) })
		run(n.content.Run)
		return n.journal.Keep(ctx, n.fsm, n.log)
	})
	run(n.decideNodePorts)
	run(n.leaveLoop)
	run(n.rebuild.Run)
	run(n.leader.Run)
	run(n.upkeep.Renew)
	run(n.upkeep.Expel)
	run(n.upkeep.FollowKeys)
	run(n.disk.Run)
	run(n.faultLoop)
	run(n.watchMachineAddresses)
	run(n.announceLoop)
	run(func(ctx context.Context) error { n.fsm.ShapeLoop(ctx); return nil })
	run(func(ctx context.Context) error { n.fsm.Lead(ctx, n.leader.Lead); return nil })
	err := g.Wait()
	if errors.Is(context.Cause(life), errRestart) {
		return errRestart
	}
	if errors.Is(err, context.Canceled) {
		err = nil
	}
	if errors.Is(err, errLeft) || errors.Is(err, errRemoved) {
		n.logClose("services", n.retire())
		n.logClose("mirrors", CloseMirrors(n.cfg.Dir))
		return nil
	}
	n.end(told)
	return err
}

// lockFile takes the lock of a data directory; it lasts as long as the process.
func lockFile(path string) (unlock func(), err error) {
	f, err := os.OpenFile(path, os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return nil, fmt.Errorf("open lock: %w", err)
	}
	if err := syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB); err != nil {
		defer f.Close()
		b, _ := os.ReadFile(path)
		pid, _, _ := strings.Cut(string(b), "\n")
		return nil, fmt.Errorf("another agent is using this data directory (pid %s)", pid)
	}
	_ = f.Truncate(0)
	_, _ = fmt.Fprintf(f, "%d\n", os.Getpid())
	return func() {
		_ = syscall.Flock(int(f.Fd()), syscall.LOCK_UN) // closing alone leaves the lock to a child that is between fork and exec
		_ = f.Close()
	}, nil
}

// executable returns the path of this binary, for the keeper. If the file was replaced, that is the new one.
func executable() (string, error) {
	exe, err := os.Executable()
	if err != nil {
		return "", fmt.Errorf("find this program: %w", err)
	}
	return filepath.Clean(exe), nil
}

// emit stores an event of this node.
func (n *Node) emit(e api.Event) {
	e.At, e.Node = time.Now().UTC(), n.cfg.Name
	n.events.Add(e)
}

// record adds an entry to the audit log.
func (n *Node) record(e api.Event) {
	e.At, e.Node = time.Now().UTC(), n.cfg.Name
	n.audit.Add(e)
}

// sendObjects brings the objects of a component's state to another node.
func (n *Node) sendObjects(ctx context.Context, node, component string, frames io.Reader) error {
	return rpc.Send(ctx, rpc.PushState.WithQuery(url.Values{"of": {component}}), n.peers, node, frames)
}

func (n *Node) forward(ctx context.Context, leader string, entry []byte) ([]byte, error) {
	return rpc.Ask(ctx, rpc.Forward, n.peers, leader, entry)
}

func (n *Node) leaderIndex(ctx context.Context, leader string) (uint64, error) {
	return rpc.Ask(ctx, rpc.ReadIndex, n.peers, leader, rpc.None{})
}

func (n *Node) reach(ctx context.Context, witness, node string) error {
	_, err := rpc.Ask(ctx, rpc.Reach, n.peers, witness, rpc.Text(node))
	return err
}
