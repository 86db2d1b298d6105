package replication

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/isonomia-mesh/isonomia/activate/mirror/drbd"
	"github.com/isonomia-mesh/isonomia/activate/mirror/relay"
	"github.com/isonomia-mesh/isonomia/internal/durable"
	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/health"
	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// MirrorConfig holds the dependencies that a Manager needs only for mirrors (disks replicated between two nodes with DRBD).
type MirrorConfig struct {
	DataDir string
	// Addresses returns the network addresses at which a node's mesh port can be reached.
	Addresses func(node string) []string
	// Kill sends SIGKILL to the processes that use a system's mirror. It does not wait for processes that are blocked in a write.
	Kill func(_ context.Context, system string)
	// Mounting is called before a system's mirrored disk is mounted.
	Mounting func(system string)
	// Changed is called when a mirrored disk has been mounted or unmounted.
	Changed func()
	// Prefetch downloads the packages that this node would need to run the services on a system's mirror.
	Prefetch func(_ context.Context, _ *state.State, system string) error
	// DamagedDir returns the directory that keeps a system's mirror images that can no longer be mounted.
	DamagedDir func(system string) string
	// KeepStrays snapshots the services' data in the given directory of a mirror copy that is about to be deleted.
	KeepStrays func(_ context.Context, system, states string, _ Worth) error
}

const (
	mirrorCopyRecordFile    = "pair.json"
	mirrorCopyRecordVersion = 1
)

// mirrorCopyRecord is what a node stores on disk about its copy of a mirror, in the file mirrorCopyRecordFile.
type mirrorCopyRecord struct {
	Version int `json:"version"`
	reconcile.MirrorNotes
	// Secret is generated anew for each partner node. If both copies of the mirror have the same secret, DRBD knows which of their blocks differ.
	Secret string `json:"secret,omitempty"`
	// FormerSecret is the Secret that the copy had when it forgot its partner. A primary that still has it has kept its disk since.
	FormerSecret string `json:"former_secret,omitempty"`
	// Token proves that this copy of the mirror was stopped cleanly (see state.CleanStop). It is cleared at the next start.
	Token string `json:"token,omitempty"`
}

// mirror manages this node's copy of a mirrored disk, as primary or as replica. Code that changes the disk holds the Exclude lock, except
// runWriteGuard, which must be able to release the blocked writes that the lock's holder may be waiting for.
type mirror struct {
	controlLoop
	system      string
	disk        drbd.Disk
	loopStarted bool // guarded by mu

	inUse sync.RWMutex // read-locked by Keep, to postpone the disk's deletion

	pairRecordMu sync.Mutex
	cachedRecord atomic.Pointer[mirrorCopyRecord] // nil until the file has been read

	writeGuard
	mirrorRetryState
	room       atomic.Pointer[Room]
	comparison atomic.Pointer[health.Comparison] // progress of comparing the mirror's two copies; nil if no comparison is running
	mountError atomic.Pointer[string]            // the error, if the last mount attempt found the disk damaged or missing
}

// mirrorFor returns the object that manages a mirror on this node, creating the object on first use. The disk itself need not exist.
func (m *Manager) mirrorFor(component string) *mirror {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.mirrors[component] == nil {
		system, _, _ := state.SplitCustodyKey(component)
		disk := drbd.Disk{Dir: m.cfg.StateDir(component), Name: hashedResourceName(m.cfg.Node, system)}
		m.mirrors[component] = &mirror{controlLoop: m.newControlLoop(component), system: system, disk: disk}
	}
	return m.mirrors[component]
}

func hashedResourceName(owner, system string) string {
	return fmt.Sprintf("isonomia-%.6x", sha256.Sum256([]byte(owner+"/"+system)))
}

func (m *Manager) mirrorsOnDisk() (all []*mirror) {
	dirs, _ := filepath.Glob(m.cfg.StateDir(state.MirrorKey("*"))) // Glob fails only for a malformed pattern
	for _, dir := range dirs {
		all = append(all, m.mirrorFor(state.MirrorKey(filepath.Base(filepath.Dir(dir)))))
	}
	return all
}

// startMirrorLoops starts a control loop for each mirror in which this node has or had a role. The loops run until the agent stops.
func (m *Manager) startMirrorLoops(ctx context.Context, loops *sync.WaitGroup) {
	s := m.cfg.Cluster.State()
	for component, all := range s.Replication.All() {
		if _, named := all.Replica(m.cfg.Node); state.IsMirror(component) && (named || all.Primary == m.cfg.Node) {
			m.mirrorFor(component)
		}
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, x := range m.mirrors {
		x.wakeIfAffected(s)
		if !x.loopStarted {
			x.loopStarted = true
			loops.Go(func() { x.run(ctx) })
		}
	}
}

func (x *mirror) run(ctx context.Context) {
	for ctx.Err() == nil && x.cfg.Booting() {
		wait.For(ctx, busyPollInterval)
	}
	var tasks sync.WaitGroup
	defer tasks.Wait()
	tasks.Go(func() { x.runWriteGuard(ctx) })
	tasks.Go(func() { x.watchPrimary(ctx) })
	tasks.Go(func() { x.prefetchPackages(ctx) })
	tasks.Go(func() { x.runComparisons(ctx) })
	go x.monitorFreeSpace(ctx) // nothing waits for this goroutine: blocked writes could keep it from ever returning
	for ctx.Err() == nil {
		x.reportProblem(ctx, x.reconcileOnce(ctx))
		wait.For(ctx, idlePollInterval, x.wake)
	}
}

// reconcileOnce takes the next step that the mirror needs, except for the steps on blocked writes, which runWriteGuard takes.
func (x *mirror) reconcileOnce(ctx context.Context) error {
	defer x.Exclude(x.component)()
	s := x.cfg.Cluster.State()
	own, err := x.observeCopy()
	if err != nil {
		return err
	}
	switch step := reconcile.NextForMirror(s, x.component, x.cfg.Node, own); {
	case step == reconcile.MirrorUnlink:
		return x.disconnectFromPeer(ctx)
	case step == reconcile.MirrorLead:
		return x.maintainUnusedDisk(ctx, s, own)
	case x.cfg.Offline():
		return nil
	default:
		return x.stepAsFollower(ctx, s, step, own)
	}
}

var diskStateByDRBDState = map[drbd.DiskState]reconcile.DiskState{
	drbd.Unknown: reconcile.DiskPartial, drbd.Diskless: reconcile.DiskFailed, drbd.Inconsistent: reconcile.DiskPartial,
	drbd.Outdated: reconcile.DiskWhole, drbd.Consistent: reconcile.DiskWhole, drbd.UpToDate: reconcile.DiskCurrent,
}

func (x *mirror) observeCopy() (reconcile.MirrorCopy, error) {
	own, _, err := x.observeCopyAndTraffic()
	return own, err
}

func (x *mirror) observeCopyAndTraffic() (reconcile.MirrorCopy, drbd.Traffic, error) {
	n, err := x.readCopyRecord()
	if err != nil {
		return reconcile.MirrorCopy{}, drbd.Traffic{}, err
	}
	status, err := x.disk.Status()
	own := reconcile.MirrorCopy{MirrorNotes: n.MirrorNotes, Primary: status.Primary, Mounted: status.Mounted, Link: linkStateOf(status)}
	if status.Up {
		own.Disk = diskStateByDRBDState[status.Disk]
	} else if status.Exists {
		own.Disk = reconcile.DiskDown
	}
	return own, status.Traffic, err
}

func linkStateOf(status drbd.Status) reconcile.LinkState {
	switch {
	case !status.Up || status.Link == drbd.StandAlone:
		return reconcile.Unlinked
	case status.Link == drbd.Connecting:
		return reconcile.LinkSeeks
	case status.Link == drbd.Connected && status.Disk == drbd.UpToDate && status.PeerDisk == drbd.UpToDate:
		return reconcile.LinkInSync
	}
	return reconcile.LinkUp
}

func (x *mirror) readCopyRecord() (mirrorCopyRecord, error) {
	if known := x.cachedRecord.Load(); known != nil {
		return *known, nil
	}
	var n mirrorCopyRecord
	path := filepath.Join(x.disk.Dir, mirrorCopyRecordFile)
	raw, err := os.ReadFile(path)
	if err == nil {
		err = json.Unmarshal(raw, &n)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return n, fmt.Errorf("read %s: %w", path, err)
	}
	if n.Version > mirrorCopyRecordVersion {
		return n, fmt.Errorf("%s was written by a later release: upgrade this node", path)
	}
	x.cachedRecord.CompareAndSwap(nil, &n)
	return *x.cachedRecord.Load(), nil
}

func (x *mirror) updateCopyRecord(change func(*mirrorCopyRecord)) error {
	x.pairRecordMu.Lock()
	defer x.pairRecordMu.Unlock()
	n, err := x.readCopyRecord()
	if err != nil {
		return err
	}
	n.Version = mirrorCopyRecordVersion
	change(&n)
	raw, err := json.Marshal(n)
	if err != nil {
		return err
	}
	if err := durable.WriteFile(filepath.Join(x.disk.Dir, mirrorCopyRecordFile), raw, 0o600); err != nil {
		return err
	}
	x.cachedRecord.Store(&n)
	return nil
}

// recordRuleAndLineage stores the mirror's commit rule and history id (lineage) from s in n, so that an older State cannot override them later.
func (x *mirror) recordRuleAndLineage(n *mirrorCopyRecord, s *state.State) {
	if rule := state.CommitRuleOf(s, x.component, x.cfg.Node); !rule.OlderThan(n.Rule) {
		n.Rule = rule
		n.Lineage = s.Replication.At(x.component).Lineage()
	}
}

func (x *mirror) nameOnBothNodes() string { return hashedResourceName("", x.system) }

func (x *mirror) ensureRelayProcess(ctx context.Context) error {
	x.helperProcessMu.Lock()
	defer x.helperProcessMu.Unlock()
	n, err := x.readCopyRecord()
	if err != nil {
		return err
	}
	pair := relay.Pair{DataDir: x.cfg.Mirror.DataDir, Name: x.nameOnBothNodes(), Secret: n.Secret, Peer: x.cfg.Mirror.Addresses(n.Partner)}
	if pair.Own, pair.Relay, err = x.disk.Ends(); err != nil {
		return err
	}
	return relay.Ensure(ctx, pair)
}

func (x *mirror) connectToPeer(ctx context.Context, secret string, follows bool) error {
	if err := x.ensureRelayProcess(ctx); err != nil {
		return fmt.Errorf("start the relay: %w", err)
	}
	return x.disk.Connect(ctx, secret, follows)
}

func (x *mirror) disconnectFromPeer(ctx context.Context) error {
	return errors.Join(x.disk.Disconnect(ctx), x.stopRelayProcess())
}

func (x *mirror) detachDisk(ctx context.Context) error {
	return errors.Join(x.disk.Down(ctx), x.stopRelayProcess())
}

func (x *mirror) stopRelayProcess() error {
	return relay.Stop(x.cfg.Mirror.DataDir, x.nameOnBothNodes())
}

func (x *mirror) removeLocalCopy(ctx context.Context) error {
	x.pairRecordMu.Lock()
	defer x.pairRecordMu.Unlock()
	if err := errors.Join(x.disk.Delete(ctx), x.stopRelayProcess()); err != nil {
		return err
	}
	defer x.cachedRecord.Store(nil)
	return os.RemoveAll(x.disk.Dir)
}

// prefetchPackages keeps the packages of the mirror's services on the replica's node, so that they start quickly after a failover.
func (x *mirror) prefetchPackages(ctx context.Context) {
	const pause = 3 * time.Second
	for fetched := uint64(0); ctx.Err() == nil; wait.For(ctx, pause) {
		s := x.cfg.Cluster.State()
		generation := s.Systems.At(x.system).Generation
		if _, named := s.Replication.At(x.component).Replica(x.cfg.Node); !named {
			fetched = 0
		} else if generation != fetched && x.cfg.Mirror.Prefetch(ctx, s, x.system) == nil {
			fetched = generation
		}
	}
}

// MirrorStatus is the observed status of this node's copy of a mirrored disk.
type MirrorStatus struct {
	drbd.Status
	System     string
	Room       Room               // the disk's space usage; set only on the node where the disk is mounted
	Comparison *health.Comparison // progress of comparing the mirror's two copies; nil if no comparison is running
}

// Mirrors returns the status of each mirrored disk of which this node has a copy.
func (m *Manager) Mirrors() (all []MirrorStatus) {
	for _, x := range m.mirrorsOnDisk() {
		status, err := x.disk.Status()
		if err != nil || !status.Exists {
			continue
		}
		seen := MirrorStatus{Status: status, System: x.system, Comparison: x.comparison.Load()}
		if room := x.room.Load(); room != nil && status.Mounted {
			seen.Room = *room
		}
		all = append(all, seen)
	}
	return all
}

// diskStatus returns the DRBD status of a system's mirror, or the zero Status if this node has no such mirror or cannot read its status.
func (m *Manager) diskStatus(system string) (status drbd.Status) {
	var x *mirror
	m.withLock(func() { x = m.mirrors[state.MirrorKey(system)] })
	if x != nil {
		status, _ = x.disk.Status()
	}
	return status
}

// Held reports whether writes to a system's mirror are currently blocked.
func (m *Manager) Held(system string) bool { return m.diskStatus(system).Held }

// Mounted reports whether a system's mirror is mounted here.
func (m *Manager) Mounted(system string) bool { return m.diskStatus(system).Mounted }

// Usable reports whether a system's mirror is mounted on this node, and its writes are not blocked.
func (m *Manager) Usable(system string) bool {
	status := m.diskStatus(system)
	return status.Mounted && !status.Held
}

// Keep prevents a system's mirror from being deleted until release is called, even if no service uses it any more.
func (m *Manager) Keep(system string) (release func()) {
	x := m.mirrorFor(state.MirrorKey(system))
	x.inUse.RLock()
	return x.inUse.RUnlock
}

// HidesWrites reports whether this node has a copy of a system's mirror that cannot be read now, and may contain writes that no other copy has.
func (m *Manager) HidesWrites(s *state.State, system string) bool {
	component := state.MirrorKey(system)
	if _, err := os.Lstat(m.cfg.StateDir(component)); err != nil {
		return false
	}
	all := s.Replication.At(component)
	own, err := m.mirrorFor(component).observeCopy()
	isUnread := own.Lineage != all.Lineage() || all.Primary == m.cfg.Node && !m.Usable(system)
	return err != nil || own.Disk != reconcile.NoDisk && isUnread
}

// Paired reports whether this node is the primary of a system's mirror and connected to the replica. A connected replica is never promoted.
func (m *Manager) Paired(system string) bool {
	status := m.diskStatus(system)
	return status.Primary && linkStateOf(status) >= reconcile.LinkUp
}
