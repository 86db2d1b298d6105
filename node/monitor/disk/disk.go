// Package disk watches the disk of a node's data directory. A disk that is full, read-only, stalled or failing is
// "sick", and the node announces that in State. A sick node gets no new instances and gives up leadership; its
// instances stay.
package disk

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/text/units"
	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/budget"
	problems "github.com/isonomia-mesh/isonomia/model/health"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/raftfsm"
)

const (
	checkEvery   = time.Second
	writeEvery   = 15 * time.Second // a check of a healthy disk tries to write this often
	stallLimit   = 5 * time.Second  // a check or a write that takes longer is a stall
	fullSteady   = 5 * time.Second  // for how long a full disk must be in order before it counts as healthy
	faultySteady = 30 * time.Second // the same for one that stalled or failed
)

type problem string

const (
	none     problem = ""
	full     problem = "full" // less is free than the node itself needs
	readOnly problem = "read-only"
	stalling problem = "stalls"
	failing  problem = "fails"
)

// check is what one look at the disk found.
type check struct {
	Space
	err       error         // of the check itself, or of the write that it tried
	logIsFull bool          // the raft log's last write found no space
	stall     time.Duration // how long the oldest check or write under way has waited
}

// health is the disk's current condition.
type health struct {
	problem  problem
	text     string    // for people, as it was when the problem began; "" if there is none
	noWrites bool      // the raft log cannot be written
	wellAt   time.Time // since when the problem has had no cause; zero while it has one
}

// after returns the health after a check. A problem ends some time after its cause has gone, and a disk that was full
// needs a quarter more free space. So a cause that comes and goes is reported once.
func (was health) after(c check, dir string, now time.Time) health {
	h := c.diagnose(dir, was.problem == full)
	switch {
	case h.problem == full && h.noWrites && !strings.HasSuffix(was.text, state.SickLogFull):
		return h
	case h.problem == was.problem && h.problem != none:
		was.wellAt, was.noWrites = time.Time{}, h.noWrites
		return was
	case h.problem != none:
		return h
	case was.problem == none:
		return was
	case was.wellAt.IsZero():
		was.wellAt = now
	}
	steady := faultySteady
	if was.problem == full || was.problem == readOnly {
		steady = fullSteady
	}
	if now.Sub(was.wellAt) < steady {
		return was
	}
	return health{}
}

func (c check) diagnose(dir string, wasFull bool) health {
	system := c.FileSystem()
	if wasFull {
		system = system.AfterBeingFull()
	}
	lack := system.Lack(system.NodeReserve())
	switch {
	case c.ReadOnly || errors.Is(c.err, syscall.EROFS):
		return health{problem: readOnly, text: fmt.Sprintf("%s at %s", state.SickReadOnly, dir), noWrites: true}
	case c.stall > stallLimit:
		return health{problem: stalling, text: fmt.Sprintf("disk stalls: a write at %s has taken more than %v", dir, stallLimit), noWrites: true}
	case c.FileSystem().LacksInodes() || lack.Inodes > 0 && lack.Bytes == 0:
		return c.fullHealth(fmt.Sprintf("%d inodes free of %d at %s", c.InodesFree, c.Inodes, dir))
	case IsFull(c.err) || lack.Bytes > 0:
		return c.fullHealth(fmt.Sprintf("%s free of %s at %s", units.Bytes(c.Free), units.Bytes(c.Size), dir))
	case c.err != nil:
		return health{problem: failing, text: fmt.Sprintf("%s at %s: %s", state.SickFails, dir, errnoText(c.err)), noWrites: true}
	}
	return health{}
}

func (c check) fullHealth(whatIsFree string) health {
	h := health{problem: full, text: state.SickFull + ": " + whatIsFree, noWrites: c.logIsFull}
	if c.logIsFull {
		h.text += state.SickLogFull
	}
	return h
}

// errnoText returns the system's text for an error, without the name of the call.
func errnoText(err error) string {
	if errno := syscall.Errno(0); errors.As(err, &errno) {
		return errno.Error()
	}
	return err.Error()
}

// fitness returns how fit a node with this disk is to lead the cluster.
func (h health) fitness() raftfsm.Fitness {
	switch {
	case h.noWrites:
		return raftfsm.Unable
	case h.problem != none:
		return raftfsm.Reluctant
	}
	return raftfsm.Fit
}

// Replica is this node's copy of the replicated log, which writes to the same disk.
type Replica interface {
	DiskStall() time.Duration // how long the oldest write under way has waited
	DiskFault() error         // of the last write
	SetFitness(raftfsm.Fitness)
}

// Config is what a Watch needs.
type Config struct {
	Dir     string // the data directory
	LogFile string // of the raft log
	Replica Replica
	Emit    func(api.Event)
	Log     *slog.Logger
}

// Watch checks a disk. A check is one goroutine, which a disk that hangs may hold for ever: there is at most one.
type Watch struct {
	cfg     Config
	changed chan struct{} // capacity 1: the problem changed

	mu      sync.Mutex // guards what follows
	began   time.Time  // of the check under way; zero if there is none
	written time.Time  // when a check tried to write last
	last    check
	health  health
	filling problems.Filling
}

// New returns a Watch whose disk counts as healthy until Run has found something else, unless it is full already. Otherwise a restart of the agent
// would end that problem for a moment.
func New(cfg Config) *Watch {
	w := &Watch{cfg: cfg, changed: make(chan struct{}, 1)}
	if c := checkDisk(cfg.Dir, false); c.err == nil && c.FileSystem().IsFull() {
		w.last, w.health = c, c.diagnose(cfg.Dir, false)
	}
	return w
}

// Changed returns a channel that signals when the result of Sick or Outlook changes. It supports one reader.
func (w *Watch) Changed() <-chan struct{} { return w.changed }

// Sick returns what is wrong with the disk, for people; "" if nothing is.
func (w *Watch) Sick() string {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.health.text
}

// Outlook returns the value of state.AttrDiskOutlook.
func (w *Watch) Outlook() string {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.filling.Outlook()
}

// Run checks the disk until ctx ends.
func (w *Watch) Run(ctx context.Context) error {
	for ctx.Err() == nil {
		if write, ok := w.begin(time.Now()); ok {
			go w.check(write)
		}
		wait.For(ctx, checkEvery)
		w.act(w.judge(time.Now(), w.cfg.Replica.DiskStall(), w.cfg.Replica.DiskFault()))
	}
	return nil
}

func (w *Watch) check(write bool) {
	c := checkDisk(w.cfg.Dir, write)
	if c.Size > 0 && !c.ReadOnly {
		w.keepRoom(c.Space, IsFull(w.cfg.Replica.DiskFault()))
	}
	w.end(c, write)
}

// CheckForRoom ends the problem of a full disk at once if the disk has room again. A person who has just freed space should not have to wait.
func (w *Watch) CheckForRoom() {
	if !state.IsDiskFull(w.Sick()) {
		return
	}
	c := checkDisk(w.cfg.Dir, false)
	if c.diagnose(w.cfg.Dir, true).problem != none || w.cfg.Replica.DiskFault() != nil {
		return
	}
	w.mu.Lock()
	was := w.health
	if was.problem == full {
		w.health, w.last = health{}, c
	}
	is := w.health
	w.mu.Unlock()
	w.act(is, was)
}

// act tells raft and people of the disk's health.
func (w *Watch) act(is, was health) {
	w.cfg.Replica.SetFitness(is.fitness())
	switch {
	case is.text == was.text:
	case is.problem == none:
		w.cfg.Log.Info("the disk is healthy again", "was", was.text)
		w.cfg.Emit(api.Event{Kind: "well", Message: "the disk is healthy again: this node accepts new instances. The problem was: " + was.text})
	default:
		w.cfg.Log.Warn("the disk is unhealthy: no new instances are placed on this node", "why", is.text)
		w.cfg.Emit(api.Event{Kind: "sick", Message: is.text + ": no new instances are placed on this node, and another node acts as the leader"})
	}
}

// begin reports whether a check may start, and whether it should try to write. Only one check runs at a time.
func (w *Watch) begin(now time.Time) (write, ok bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if !w.began.IsZero() {
		return false, false
	}
	w.began = now
	if write = w.health.problem != none || now.Sub(w.written) >= writeEvery; write {
		w.written = now
	}
	return write, true
}

func (w *Watch) end(c check, wrote bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.began = time.Time{}
	if !wrote && c.err == nil {
		c.err = w.last.err // of the last write that was tried
	}
	w.last = c
}

// judge returns the disk's health and its former one, from the last check and from the log's own writes.
func (w *Watch) judge(now time.Time, stall time.Duration, fault error) (is, was health) {
	w.mu.Lock()
	defer w.mu.Unlock()
	c := w.last
	c.err, c.logIsFull = cmp.Or(c.err, fault), IsFull(fault)
	if c.stall = stall; !w.began.IsZero() {
		c.stall = max(c.stall, now.Sub(w.began))
	}
	was = w.health
	w.health = was.after(c, w.cfg.Dir, now)
	outlook := w.filling.Outlook()
	if c.Size > 0 {
		w.filling = w.filling.After(now, c.Size, c.Free, budget.NodeReserve(c.Size))
	}
	if w.health.text != was.text || w.filling.Outlook() != outlook {
		wait.Wake(w.changed)
	}
	return w.health, was
}

// checkDisk reads the free space of dir's file system and, if write is set, tries a write.
func checkDisk(dir string, write bool) check {
	s, err := SpaceAt(dir)
	if err == nil && write && !s.ReadOnly {
		err = tryWriting(filepath.Join(dir, "disk.probe"))
	}
	return check{Space: s, err: err}
}

// tryWriting writes a page to a temporary file.
func tryWriting(path string) error {
	f, err := os.OpenFile(path, os.O_CREATE|os.O_TRUNC|os.O_WRONLY, 0o600)
	if err != nil {
		return fmt.Errorf("try to write: %w", err)
	}
	_, err = f.Write(make([]byte, 4096))
	if err == nil {
		err = f.Sync()
	}
	return errors.Join(err, f.Close(), os.Remove(path))
}
