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

	"github.com/isonomia-mesh/isonomia/internal/durable"
	"github.com/isonomia-mesh/isonomia/internal/mirror/drbd"
	"github.com/isonomia-mesh/isonomia/internal/mirror/relay"
	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/health"
	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// MirrorConfig is what only mirrors need.
type MirrorConfig struct {
	DataDir string
	// Addresses returns those of a node's mesh port.
	Addresses func(node string) []string
	// Kill sends SIGKILL to the programs that use a system's mirror. It does not wait for those whose writes are held.
	Kill func(_ context.Context, system string)
	// Mounting is called before a disk is mounted.
	Mounting func(system string)
	// Changed is called when a disk has been mounted or unmounted.
	Changed func()
	// Prefetch brings the packages here that the programs on a system's mirror would need.
	Prefetch func(_ context.Context, _ *state.State, system string) error
	// DamagedDir returns where the disks of a system's mirror are kept that do not mount.
	DamagedDir func(system string) string
	// KeepStrays saves the states in a directory of a copy that is about to be deleted.
	KeepStrays func(_ context.Context, system, states string, _ Worth) error
}

const (
	notesFile    = "pair.json"
	notesVersion = 1
)

// notes are the content of notesFile.
type notes struct {
	Version int `json:"version"`
	reconcile.MirrorNotes
	// Secret is new for each partner. Two copies with the same one know by what they differ.
	Secret string `json:"secret,omitempty"`
	// Token is that of a state.CleanStop, until the next start.
	Token string `json:"token,omitempty"`
}

// mirror is this node's side of one, in either role. Whatever changes the disk holds Exclude, except for its guard: that must be
// able to release the writes for which the others may be waiting.
type mirror struct {
	loop
	system string
	disk   drbd.Disk
	runs   bool // guarded by mu

	inUse sync.RWMutex // see Keep

	noting sync.Mutex
	notes  atomic.Pointer[notes] // nil: not read yet

	guard
	follower
	room        atomic.Pointer[Room]
	comparison  atomic.Pointer[health.Comparison] // nil: none is under way
	unmountable atomic.Pointer[string]            // why the last try to mount found the disk damaged or missing; nil: it did not
}

// mirror returns that of a component, which need not exist.
func (m *Manager) mirror(component string) *mirror {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.mirrors[component] == nil {
		system, _, _ := state.SplitCustodyKey(component)
		disk := drbd.Disk{Dir: m.cfg.StateDir(component), Name: shortName(m.cfg.Node, system)}
		m.mirrors[component] = &mirror{loop: m.newLoop(component), system: system, disk: disk}
	}
	return m.mirrors[component]
}

func shortName(owner, system string) string {
	return fmt.Sprintf("isonomia-%.6x", sha256.Sum256([]byte(owner+"/"+system)))
}

// mirrorsOnDisk returns those of which this node has files.
func (m *Manager) mirrorsOnDisk() (all []*mirror) {
	dirs, _ := filepath.Glob(m.cfg.StateDir(state.MirrorKey("*"))) // only a malformed pattern fails
	for _, dir := range dirs {
		all = append(all, m.mirror(state.MirrorKey(filepath.Base(filepath.Dir(dir)))))
	}
	return all
}

// arrangeMirrors starts the loops of the mirrors that this node has had to do with. They last as long as the agent.
func (m *Manager) arrangeMirrors(ctx context.Context, loops *sync.WaitGroup) {
	s := m.cfg.Cluster.State()
	for component, all := range s.Replication.All() {
		if _, named := all.Replica(m.cfg.Node); state.IsMirror(component) && (named || all.Primary == m.cfg.Node) {
			m.mirror(component)
		}
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, x := range m.mirrors {
		x.notice(s)
		if !x.runs {
			x.runs = true
			loops.Go(func() { x.run(ctx) })
		}
	}
}

func (x *mirror) run(ctx context.Context) {
	for ctx.Err() == nil && x.cfg.Booting() {
		wait.For(ctx, busyPoll)
	}
	var tasks sync.WaitGroup
	defer tasks.Wait()
	tasks.Go(func() { x.keepGuard(ctx) })
	tasks.Go(func() { x.watchPrimary(ctx) })
	tasks.Go(func() { x.prefetch(ctx) })
	tasks.Go(func() { x.keepComparing(ctx) })
	go x.keepRoom(ctx) // held writes may keep it for ever
	for ctx.Err() == nil {
		x.tell(ctx, x.pass(ctx))
		wait.For(ctx, idlePoll, x.wake)
	}
}

// pass takes the next step that is not the guard's.
func (x *mirror) pass(ctx context.Context) error {
	defer x.Exclude(x.component)()
	s := x.cfg.Cluster.State()
	own, err := x.look()
	if err != nil {
		return err
	}
	switch step := reconcile.NextForMirror(s, x.component, x.cfg.Node, own); {
	case step == reconcile.MirrorUnlink:
		return x.unlink(ctx)
	case step == reconcile.MirrorLead:
		return x.keepUnclaimed(ctx, s, own)
	case x.cfg.Offline():
		return nil
	default:
		return x.stepAsFollower(ctx, s, step, own)
	}
}

var diskStates = map[drbd.DiskState]reconcile.DiskState{
	drbd.Unknown: reconcile.DiskPartial, drbd.Diskless: reconcile.DiskFailed, drbd.Inconsistent: reconcile.DiskPartial,
	drbd.Outdated: reconcile.DiskWhole, drbd.Consistent: reconcile.DiskWhole, drbd.UpToDate: reconcile.DiskCurrent,
}

func (x *mirror) look() (reconcile.MirrorCopy, error) {
	own, _, err := x.lookWithTraffic()
	return own, err
}

func (x *mirror) lookWithTraffic() (reconcile.MirrorCopy, drbd.Traffic, error) {
	n, err := x.readNotes()
	if err != nil {
		return reconcile.MirrorCopy{}, drbd.Traffic{}, err
	}
	status, err := x.disk.Status()
	own := reconcile.MirrorCopy{MirrorNotes: n.MirrorNotes, Primary: status.Primary, Mounted: status.Mounted, Link: linkOf(status)}
	if status.Up {
		own.Disk = diskStates[status.Disk]
	} else if status.Exists {
		own.Disk = reconcile.DiskDown
	}
	return own, status.Traffic, err
}

func linkOf(status drbd.Status) reconcile.LinkState {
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

func (x *mirror) readNotes() (notes, error) {
	if known := x.notes.Load(); known != nil {
		return *known, nil
	}
	var n notes
	path := filepath.Join(x.disk.Dir, notesFile)
	raw, err := os.ReadFile(path)
	if err == nil {
		err = json.Unmarshal(raw, &n)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return n, fmt.Errorf("read %s: %w", path, err)
	}
	if n.Version > notesVersion {
		return n, fmt.Errorf("%s was written by a later release: upgrade this node", path)
	}
	x.notes.CompareAndSwap(nil, &n)
	return *x.notes.Load(), nil
}

// note returns when a change is durable.
func (x *mirror) note(change func(*notes)) error {
	x.noting.Lock()
	defer x.noting.Unlock()
	n, err := x.readNotes()
	if err != nil {
		return err
	}
	n.Version = notesVersion
	change(&n)
	raw, err := json.Marshal(n)
	if err != nil {
		return err
	}
	if err := durable.WriteFile(filepath.Join(x.disk.Dir, notesFile), raw, 0o600); err != nil {
		return err
	}
	x.notes.Store(&n)
	return nil
}

// adopt makes the copy one of the mirror that s has. No older State decides on it afterwards.
func (x *mirror) adopt(n *notes, s *state.State) {
	if rule := state.CommitRuleOf(s, x.component, x.cfg.Node); !rule.OlderThan(n.Rule) {
		n.Rule = rule
		n.Lineage = s.Replication.At(x.component).Lineage()
	}
}

// pairName is the same on both nodes.
func (x *mirror) pairName() string { return shortName("", x.system) }

func (x *mirror) ensureRelay(ctx context.Context) error {
	x.ensuring.Lock()
	defer x.ensuring.Unlock()
	n, err := x.readNotes()
	if err != nil {
		return err
	}
	pair := relay.Pair{DataDir: x.cfg.Mirror.DataDir, Name: x.pairName(), Secret: n.Secret, Peer: x.cfg.Mirror.Addresses(n.Partner)}
	if pair.Own, pair.Relay, err = x.disk.Ends(); err != nil {
		return err
	}
	return relay.Ensure(ctx, pair)
}

func (x *mirror) link(ctx context.Context, secret string, follows bool) error {
	if err := x.ensureRelay(ctx); err != nil {
		return fmt.Errorf("start the relay: %w", err)
	}
	return x.disk.Connect(ctx, secret, follows)
}

func (x *mirror) unlink(ctx context.Context) error {
	return errors.Join(x.disk.Disconnect(ctx), x.stopRelay())
}

func (x *mirror) down(ctx context.Context) error { return errors.Join(x.disk.Down(ctx), x.stopRelay()) }

func (x *mirror) stopRelay() error { return relay.Stop(x.cfg.Mirror.DataDir, x.pairName()) }

func (x *mirror) remove(ctx context.Context) error {
	x.noting.Lock()
	defer x.noting.Unlock()
	if err := errors.Join(x.disk.Delete(ctx), x.stopRelay()); err != nil {
		return err
	}
	defer x.notes.Store(nil)
	return os.RemoveAll(x.disk.Dir)
}

// prefetch keeps a replica's node ready for the programs.
func (x *mirror) prefetch(ctx context.Context) {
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

// MirrorStatus is what this node observes of its side of a mirror.
type MirrorStatus struct {
	drbd.Status
	System     string
	Room       Room               // where it is mounted
	Comparison *health.Comparison // nil: none is under way
}

// Mirrors returns those of which this node has a copy.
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

// statusOf returns the zero Status for a mirror that this node has nothing to do with, or cannot observe.
func (m *Manager) statusOf(system string) (status drbd.Status) {
	var x *mirror
	m.locked(func() { x = m.mirrors[state.MirrorKey(system)] })
	if x != nil {
		status, _ = x.disk.Status()
	}
	return status
}

// Held reports whether the writes to a system's mirror wait now.
func (m *Manager) Held(system string) bool { return m.statusOf(system).Held }

// Mounted reports whether a system's mirror is mounted here.
func (m *Manager) Mounted(system string) bool { return m.statusOf(system).Mounted }

// Usable reports whether a system's mirror is mounted here, and would keep nobody waiting.
func (m *Manager) Usable(system string) bool {
	status := m.statusOf(system)
	return status.Mounted && !status.Held
}

// Keep puts off the deletion of a system's spent mirror until release is called.
func (m *Manager) Keep(system string) (release func()) {
	x := m.mirror(state.MirrorKey(system))
	x.inUse.RLock()
	return x.inUse.RUnlock
}

// HidesWrites reports whether this node has a copy of a system's mirror that may have writes of its own, and cannot be read now.
func (m *Manager) HidesWrites(s *state.State, system string) bool {
	component := state.MirrorKey(system)
	if _, err := os.Lstat(m.cfg.StateDir(component)); err != nil {
		return false
	}
	all := s.Replication.At(component)
	own, err := m.mirror(component).look()
	isUnread := own.Lineage != all.Lineage() || all.Primary == m.cfg.Node && !m.Usable(system)
	return err != nil || own.Disk != reconcile.NoDisk && isUnread
}

// Paired reports whether a system's mirror has its primary here, connected to its replica. That is not promoted before it has disconnected.
func (m *Manager) Paired(system string) bool {
	status := m.statusOf(system)
	return status.Primary && linkOf(status) >= reconcile.LinkUp
}
