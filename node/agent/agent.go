// Package agent makes this node match State: it starts, stops and watches the node's services.
//
// In each turn the agent observes the node and asks reconcile.Next for steps. It claims them in the log, and starts those whose claim was
// accepted. Other loops renew the node's lease and probe active instances. The agent also takes, restores and deletes snapshots and states,
// on request and on schedule.
//
// If the agent is killed at any point and started again, it does the remaining work, and nothing twice.
package agent

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/isonomia-mesh/isonomia/activate/image/hostpath"
	"github.com/isonomia-mesh/isonomia/activate/keeper"
	"github.com/isonomia-mesh/isonomia/activate/process"
	"github.com/isonomia-mesh/isonomia/internal/locks"
	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/health"
	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/rights"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
	"github.com/isonomia-mesh/isonomia/node/agent/data"
	"github.com/isonomia-mesh/isonomia/node/agent/reports"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/chores"
	"github.com/isonomia-mesh/isonomia/node/data/replication"
	"github.com/isonomia-mesh/isonomia/node/data/snapgroup"
	"github.com/isonomia-mesh/isonomia/node/data/verify"
	"github.com/isonomia-mesh/isonomia/node/data/wal"
	"github.com/isonomia-mesh/isonomia/node/monitor/disk"
	"github.com/isonomia-mesh/isonomia/node/rpc"
	"github.com/isonomia-mesh/isonomia/snapshotstore"
)

// Replica is this node's copy of State, and the way to change it.
type Replica interface {
	State() *state.State
	Watch() (changed <-chan struct{}, stop func())
	Read(context.Context) (*state.State, error) // State as new as the leader's
	Wait(ctx context.Context, index uint64) (*state.State, error)
	Propose(context.Context, ...state.Command) ([]state.Result, error)
}

// awaitIndex waits briefly for the local State to reach an index. A timeout is harmless: a later turn sees the change.
func awaitIndex(ctx context.Context, r Replica, index uint64) {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	_, _ = r.Wait(ctx, index)
}

// proposeAndAwait proposes a command, waits briefly until the local State shows it, and returns the command's error.
// A positive timeout limits the proposal.
func proposeAndAwait(ctx context.Context, r Replica, cmd state.Command, timeout time.Duration) error {
	proposing := ctx
	if timeout > 0 {
		var cancel context.CancelFunc
		proposing, cancel = context.WithTimeout(ctx, timeout)
		defer cancel()
	}
	res, err := r.Propose(proposing, cmd)
	if err != nil {
		return err
	}
	awaitIndex(ctx, r, res[0].Index)
	return res[0].Err()
}

// awaitClaim waits until the local State shows an accepted claim, however late that is. The instance must stay busy until then.
// By an older State, Next would repair a process that was just stopped, or repeat a start at once.
func awaitClaim(ctx context.Context, r Replica, claim uint64) { _, _ = r.Wait(ctx, claim) }

// Config is what an Agent needs.
type Config struct {
	Dir      string // the data directory
	Packages string // where packages are laid out, each in a directory named by its id
	Node     string // this node's id
	Name     string // and its name
	Program  string // the path of this program, for the keeper
	// Allowed lists the extra rights that services may get on this node.
	Allowed     rights.Source
	Secrets     Secrets
	Replica     Replica
	Keeper      *keeper.Client
	Chores      *chores.Set
	States      *data.Store // of services
	Peers       *rpc.Client
	Routes      Routes      // optional
	LogShipping LogShipping // optional
	Log         *slog.Logger
	// Objects and Keys are those of States. Without them, databases in images are verified only as files.
	Objects *snapshotstore.Store
	Keys    data.Keys

	Emit         func(api.Event)
	FetchPackage func(ctx context.Context, tree string) error  // brings a package here and lays it out
	ReleasePorts func(state.InstanceSpec)                      // closes the relay's listeners on an arriving instance's ports
	AskLease     func(ctx context.Context, epoch uint64) error // requests a lease from the leader
	StartKeeper  func(context.Context) error
	Leader       func() string // returns the leader's id; "" if this node knows none
	SoleVoter    func() bool   // reports whether this node is the only voter
	Sick         func() string // returns what is wrong with the disk; "" if nothing is
	// ProposeAround is Replica.Propose for a node whose disk may hold up its raft.
	ProposeAround func(context.Context, ...state.Command) ([]state.Result, error)
	// NewerState returns the newest committed State of a manager that answers, if that is newer than this node's; else nil.
	NewerState func(context.Context) *state.State
	// Replace asks the leader to restart an instance that runs but does not work.
	Replace func(ctx context.Context, r state.Instance, why string) error
	// TallyAll returns the recent requests at the ingresses of all nodes, and whether all nodes have answered. Optional.
	TallyAll func(context.Context, health.TallyQuery) (health.Tallies, bool)
	// MeshAddresses returns those of another node.
	MeshAddresses func(node string) []string
	// Probe makes one round trip to another node. Without it, State alone says which nodes are up.
	Probe func(ctx context.Context, node string) error

	// PackageFiles fetches a package, and returns its files without laying them out. Without it, volumes get no files from their projects.
	PackageFiles func(ctx context.Context, tree string) (fs.FS, error)

	// EvictPackages deletes old packages until so many bytes of the disk are free, if they can make up for the lack. Optional.
	EvictPackages func(ctx context.Context, free int64)

	// FetchProcessImage is FetchPackage for an image that is to run outside of a container, whatever its instances need.
	FetchProcessImage func(ctx context.Context, tree string) error
}

// emit records an event of a service.
func (c Config) emit(kind string, r state.InstanceSpec, format string, args ...any) {
	if r.PerNode {
		format = fmt.Sprintf("index %d: %s", r.Index, format)
	}
	c.Emit(api.Event{Kind: kind, System: r.System, Service: r.Service, Message: fmt.Sprintf(format, args...)})
}

// tally returns the requests to a service in each period of q. Without a source of tallies, all counts are zero.
func (c Config) tally(ctx context.Context, q health.TallyQuery) (periods []health.Tally, complete bool) {
	if c.TallyAll == nil {
		return make([]health.Tally, len(q.Ages)), true
	}
	all, complete := c.TallyAll(ctx, q)
	return all.Of(q.System, q.Service, len(q.Ages)), complete
}

// Agent makes this node match State.
type Agent struct {
	Catalogue Catalogue
	Garbage   *Garbage
	Lacks     *Lacks
	Logins    *Logins
	Servers   *ServerVersions
	Locks     *UpgradeLocks

	Replication *replication.Manager
	Collations  *Collations
	Groups      *snapgroup.Manager
	Verifier    *verify.Verifier
	Strangers   *Strangers

	cfg       Config
	host      host
	modules   modules
	own       *own
	instances *instances
	addresses *addresses
	lease     lease
	terms     leaseTermSync
	promises  noPromotionPromises
	quorum    quorum
	batch     *reports.Batcher
	ahead     locks.ByName // components of which a snapshot ahead of an upgrade is taken
	paused    locks.ByName // instances that are frozen or stopped for a snapshot
	mounts    locks.ByName // volumes whose project files are checked or edited
	arriving  locks.ByName // directories with own files that are being replaced
	archives  *wal.Manager
	changed   chan struct{} // capacity 1: own changed

	comparisons versionComparisons
	localCopy   localMirrorCopyProgress

	steps sync.WaitGroup
	slots chan struct{} // bounds the steps under way
	warms chan struct{} // bounds those of them that make warm copies

	retrying atomic.Bool // the timer of retrySoon runs

	mirrorLooks sync.Map // of mirrorObservation, by system
}

// maxSteps bounds the steps under way on a node. Starting a process is mostly waiting for it.
const maxSteps = 64

// New returns an Agent that does nothing before Run.
func New(cfg Config) *Agent { return newOn(newRealHost(cfg), cfg) }

func newOn(h host, cfg Config) *Agent {
	dir := paths(cfg.Dir)
	all := &instances{cfg: cfg, host: h, dir: dir, modules: h.openModules(dir), own: newOwn(cfg.Node, cfg.Packages), memory: &disk.Memory{Data: cfg.Dir}, guards: map[string]guarded{}}
	catalogue := Catalogue{cfg}
	a := &Agent{Catalogue: catalogue, Garbage: &Garbage{cfg: cfg, instances: all, catalogue: catalogue}, Logins: &Logins{instances: all},
		cfg: cfg, host: h, modules: all.modules, own: all.own, instances: all, addresses: newAddresses(cfg, h.keeper, all.own), batch: reports.NewBatcher(cfg.Node, cfg.Replica, all.own.toReport, all.modules.launching),
		Locks: &UpgradeLocks{instances: all, held: map[string]bool{}}, Strangers: newStrangers(), Lacks: newLacks(), changed: make(chan struct{}, 1), slots: make(chan struct{}, maxSteps), warms: make(chan struct{}, state.MovesPerNode)}
	a.comparisons.baselines, a.comparisons.warnings = map[baselineResponseKey]func() health.Answer{}, map[string]string{}
	a.comparisons.file.path = filepath.Join(cfg.Dir, "baselines.json")
	a.Servers = &ServerVersions{instances: all, changed: make(chan struct{}, 1)}
	a.Collations = &Collations{changed: a.Servers.changed, found: map[string]types.CollationUse{}}
	a.terms.permits.dir = filepath.Join(cfg.Dir, "leases")
	a.promises.held, a.promises.given = map[noPromotionPromiseKey]time.Duration{}, map[string]time.Time{}
	a.lease.needs, a.lease.began = make(chan struct{}, 1), time.Now()
	a.Replication, a.archives = a.newReplication(), a.newWALArchiver()
	all.replication = a.Replication
	all.hostPaths = &hostpath.Creator{Record: hostpath.RecordIn(cfg.Dir)}
	all.oneOffs.programs = process.NewOneOffs(cfg.Keeper, cfg.Log)
	all.wake = a.wake
	all.scratch = verify.NewScratch(dir.scratch(), cfg.Log)
	a.Groups = a.newSnapshotGroups()
	a.Verifier = a.newVerifier()
	return a
}

// Run works until ctx ends.
func (a *Agent) Run(ctx context.Context) error {
	if err := a.terms.permits.loadRecords(); err != nil {
		return fmt.Errorf("read the leases of this node: %w", err)
	}
	a.removeStaleServerSockets()
	var loops sync.WaitGroup
	for _, loop := range []func(context.Context){a.loop, a.batch.Run, a.watchKeeper, a.instances.watchHealth, a.instances.watchStates, a.holdLease, a.watchQuorum, a.keepSnapshots, a.watchCallers, a.watchUse, a.Servers.watchServers,
		a.Groups.Run, a.watchMounts, a.endAbandonedOneOffs, a.saveDataLeftByTakeOvers, a.Garbage.deleteDiscardedData, a.maintainMirrors, a.Verifier.Run, a.watchCollations, a.Replication.Run, func(ctx context.Context) { a.modules.watch(ctx, a.cfg.Log, a.wake) }} {
		loops.Go(func() { loop(ctx) })
	}
	loops.Wait()
	a.instances.memory.Leave()
	return nil
}

// paths names what an agent has in the data directory.
type paths string

func (p paths) module(typ string) string { return filepath.Join(string(p), "modules", typ) }
func (p paths) run(inst string) string   { return filepath.Join(string(p), "run", inst) }
func (p paths) scratch() string          { return p.stage(".scratch", "") }
func (p paths) stage(system, service string) string {
	return filepath.Join(string(p), "stage", system, service)
}
func (p paths) state(system, service string) string {
	return filepath.Join(string(p), types.StatePath(system, service))
}

// LogDir returns where the logs of a system's services are, below a data directory.
func LogDir(dir, system string) string { return filepath.Join(dir, "logs", system) }

// wake makes the loop look again.
func (a *Agent) wake() {
	wait.Wake(a.changed)
}

func (a *Agent) wakeLater(d time.Duration) { time.AfterFunc(d, a.wake) }

// retrySoon has one timer. With one for each failed turn, turns would multiply as long as they fail.
func (a *Agent) retrySoon() {
	if a.retrying.CompareAndSwap(false, true) {
		time.AfterFunc(time.Second, func() {
			a.retrying.Store(false)
			a.wake()
		})
	}
}

// loop looks, acts and waits until ctx ends; then it waits for the steps under way, which ctx has cancelled.
func (a *Agent) loop(ctx context.Context) {
	changed, stop := a.cfg.Replica.Watch()
	defer stop()
	defer a.steps.Wait()
	a.resumeLeaseFromKeeper(ctx)
	a.takeOverCommandsOnce(ctx)
	resume := sync.OnceFunc(func() {
		a.instances.guardAll()
		a.Locks.restore()
		a.steps.Go(func() { a.comeBack(ctx) })
	})
	for ctx.Err() == nil {
		began, next := time.Now(), time.Time{}
		switch {
		case a.quorum.get() == booting: // acting on an old State could start services that have moved elsewhere
			a.observe(ctx, a.cfg.Replica.State())
		case a.isOffline():
			next = a.offlineTurn(ctx)
		default:
			resume()
			a.instances.served.Store(nil)
			next = a.turn(ctx)
		}
		wait.Rest(ctx, began, a.own.stepsOver)
		wait.Until(ctx, next, changed, a.changed)
	}
}

// turn looks at State and at this node once and starts what Next asks for. All claims of the turn go into one log entry. Then
// those steps start whose claim was accepted. Losing a claim is normal; State has moved and the next turn sees it.
func (a *Agent) turn(ctx context.Context) time.Time {
	changing := a.terms.changing.Load()
	busy := a.own.busyKeys() // read before State: this State does not show a step that ends during the turn, which must not be repeated
	s := a.cfg.Replica.State()
	a.cfg.States.UseKey(s)
	a.observe(ctx, s)
	a.own.cancelObsolete(s)
	a.Locks.settle(ctx, s)
	a.instances.updateLayersAndMounts(s)
	a.instances.guardSites(s)
	a.arrange(ctx, s)
	known := a.known(s, busy)
	if !changing {
		a.startLeaseTermChanges(ctx, s, known)
	}
	steps, wake := reconcile.Next(s, a.cfg.Node, known, time.Now())
	a.own.setDue(wake)
	var claims []reconcile.Step
	for _, st := range steps {
		if !a.own.reserve(st.Key(), st.Kind) {
			continue // an operator's work on it began since Own was copied
		}
		if st.Claim != "" {
			claims = append(claims, st)
			continue
		}
		a.start(ctx, s, st, 0)
	}
	if len(claims) > 0 {
		a.claim(ctx, s, claims)
	}
	return wake
}

// arrange gives the keeper the terms of the leases, the routes and the addresses.
func (a *Agent) arrange(ctx context.Context, s *state.State) {
	untold := len(a.terms.permits.currentRecords()) > 0 && a.sendLeaseTermsToKeeper(ctx) != nil
	a.updateRoutes(ctx, s)
	if a.addresses.arrange(ctx, s, nil) || untold {
		a.retrySoon()
	}
}

// known returns what this node knows of itself. busy are the keys of the steps that were under way when the turn began.
func (a *Agent) known(s *state.State, busy []string) reconcile.Own {
	leases := a.leased()
	known := a.own.forNext(s, leases.Leased)
	known.Lapsed, known.Permits, known.Promised = leases.Lapsed, leases.Permits, leases.Promised
	for _, key := range busy {
		known.Busy[key] = true
	}
	return known
}

// observe records which instances run on this node, and which packages are on disk.
func (a *Agent) observe(ctx context.Context, s *state.State) {
	var looks []look
	for _, m := range a.modules {
		running, err := m.observe(ctx, a.wake)
		if err != nil && ctx.Err() != nil {
			return
		}
		if err != nil && !errors.Is(err, errPolling) {
			a.cfg.Log.Warn("cannot check which instances are running; will try again", "type", m.typ, "err", err)
			a.retrySoon()
		}
		looks = append(looks, look{m.typ, running, err})
	}
	for _, d := range a.own.take(s, looks) {
		a.cfg.Emit(api.Event{Kind: "died", System: d.inst.System, Service: d.inst.Service, Message: d.why})
	}
}

// claim proposes the claims of a turn without holding up the loop: the instances count as busy meanwhile.
func (a *Agent) claim(ctx context.Context, s *state.State, steps []reconcile.Step) {
	self, ok := s.Nodes.Get(a.cfg.Node)
	if !ok {
		for _, st := range steps {
			a.release(st.Key())
		}
		return
	}
	c := state.Claims{Node: self.ID, Epoch: self.Epoch, At: time.Now().UTC()}
	for _, st := range steps {
		c.Items = append(c.Items, state.Claim{Instance: st.Instance, Phase: st.Claim, Generation: st.Generation, Run: st.Run})
	}
	a.steps.Go(func() {
		verdicts, index := a.proposeClaims(ctx, c)
		for i, st := range steps {
			if i < len(verdicts) && verdicts[i].Code == state.OK {
				a.start(ctx, s, st, index)
			} else {
				a.release(st.Key())
			}
		}
		a.wake()
	})
}

// proposeClaims returns the verdicts and the log index. If the proposal fails it returns none; the instance's phase in State shows the
// outcome later.
func (a *Agent) proposeClaims(ctx context.Context, c state.Claims) ([]state.Verdict, uint64) {
	ctx, done := a.quorum.forClaim(ctx)
	defer done()
	res, err := a.cfg.Replica.Propose(ctx, c)
	switch {
	case err != nil:
		a.cfg.Log.Warn("the cluster did not answer this node's request to start or change instances; will try again", "instances", len(c.Items), "err", err)
		a.retrySoon()
		return nil, 0
	case res[0].Code != state.OK:
		a.cfg.Log.Info("the cluster refused this node's request to start or change instances", "reason", res[0].Message)
		return nil, 0
	}
	return res[0].Verdicts, res[0].Index
}

// release ends the work under way for a key. The instance is observed again.
func (a *Agent) release(key string) {
	typ := a.cfg.Replica.State().Instances.At(key).Spec.Type
	if m := a.modules.of(cmp.Or(typ, a.own.typeOf(key))); m != nil {
		m.changed()
	}
	a.own.clearRunning(key)
}

// start runs a step on its own goroutine. claim is the log index of the claim just accepted; 0 means that the instance
// carries it, or that none is needed.
func (a *Agent) start(ctx context.Context, s *state.State, st reconcile.Step, claim uint64) {
	ctx, cancel := context.WithCancel(ctx)
	slot := sync.OnceFunc(func() { <-a.slots })
	a.own.setRunning(st.Key(), runningStep{kind: st.Kind, cancel: cancel, slot: slot})
	a.steps.Go(func() {
		defer a.wake()
		defer a.release(st.Key())
		defer cancel()
		select {
		case a.slots <- struct{}{}:
			defer slot()
		case <-ctx.Done():
			return
		}
		a.perform(ctx, s, st, claim)
		slot()
		awaitClaim(ctx, a.cfg.Replica, claim)
	})
}

// Addresses returns this node's addresses, and how their connections are routed.
func (a *Agent) Addresses(ctx context.Context) ([]keeper.AddressStatus, error) {
	return a.cfg.Keeper.Addresses(ctx)
}

// Observed returns the observations of this node's instances, by key.
func (a *Agent) Observed() map[string]Observation {
	s, leases := a.cfg.Replica.State(), a.leased()
	all := a.own.observed(s)
	a.observeSnapshotFailures(s, all)
	a.addReplicaLags(s, all)
	a.addMirrorStatus(s, all)
	a.comparisons.addWarnings(all)
	a.instances.addStartWarnings(s, all)
	a.instances.markUnchecked(s, all)
	a.observeLogShipping(s, all)
	a.instances.observeChangedContainerFiles(s, all)
	for key, r := range s.Instances.Refs(a.cfg.Node + "/") {
		if ob := all[key]; !r.Obsolete && (!ob.Running || leases.Lapsed > 0) && !reconcile.MayRun(s, r.InstanceSpec, leases) {
			ob.Trouble = a.lease.lacking()
			all[key] = ob
		}
	}
	return all
}

// MovePackage renames the directory of a package unless it is needed, and reports whether it is gone. No step begins with a package
// that is going.
func (a *Agent) MovePackage(tree, to string, needed func() bool) (gone bool, err error) {
	return a.own.movePackage(tree, to, needed)
}
