package confine

import (
	"crypto/rand"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/activate/internal/shortage"
	"github.com/isonomia-mesh/isonomia/internal/linux/cgroup"
	"github.com/isonomia-mesh/isonomia/internal/linux/procfile"
)

// Chores lie beside the keeper's root, because the rules of the services' network apply to all that is below it.
const (
	choresSuffix = ".chores"
	chorePrefix  = "c-"
	choreLeaf    = "main"  // has the processes, so that a drill's keeper can have controllers beside it
	endedMark    = "ended" // an empty group, by which the keeper tells the agent why a chore was killed
)

// ChoreScore is the oom_score_adj of chores: the kernel kills them before any service.
const ChoreScore = shortage.ChoreScore

// Chore is the control groups of a build, a verification or a drill. A nil Chore leaves processes in the caller's groups.
type Chore struct {
	dir       string // in version 2
	memory    memoryGroup
	shortages *alarm // version 1 counts a kill only in the victim's group, which a drill's keeper removes
}

// NewChore makes a chore within the Budget of the keeper with these Roots. It returns nil if that has none.
func NewChore(roots []string) *Chore {
	c := &Chore{}
	name := chorePrefix + rand.Text()
	for _, root := range roots {
		dir := filepath.Join(root+choresSuffix, name)
		if os.Mkdir(dir, 0o755) != nil {
			continue
		}
		if unix.Access(dir+"/cgroup.kill", unix.F_OK) == nil {
			c.dir = dir
		} else {
			c.memory = memoryGroup{dir: dir, version1: true}
			c.shortages, _ = newAlarm(dir)
		}
	}
	if c.dir == "" {
		c.Close()
		return nil
	}
	if !c.memory.version1 {
		c.memory.dir = c.dir
	}
	return c
}

// RemoveChores removes the empty groups of chores, which a killed agent leaves.
func RemoveChores(roots []string) {
	for _, root := range roots {
		for _, dir := range choresOf(root) {
			removeTree(dir)
		}
	}
}

func choresOf(root string) []string {
	dirs, _ := filepath.Glob(filepath.Join(root+choresSuffix, chorePrefix+"*"))
	return dirs
}

// removeTree removes a group and those below it, as far as they are empty.
func removeTree(dir string) {
	entries, _ := os.ReadDir(dir)
	for _, e := range entries {
		if e.IsDir() {
			removeTree(filepath.Join(dir, e.Name()))
		}
	}
	_ = unix.Rmdir(dir)
}

// Start calls start, which forks with sys, so that the process begins in the chore. The caller has locked its thread,
// which is not the first of its process.
func (c *Chore) Start(sys *syscall.SysProcAttr, start func() error) error {
	if c == nil {
		return start()
	}
	leaf := filepath.Join(c.dir, choreLeaf)
	if err := errors.Join(os.MkdirAll(leaf, 0o755), os.MkdirAll(c.memory.dir, 0o755)); err != nil { // a new keeper removes empty ones
		return err
	}
	group, err := openPlain(leaf)
	if err != nil {
		return err
	}
	defer group.Close()
	sys.UseCgroupFD = true
	sys.CgroupFD = int(group.Fd())
	if !c.memory.version1 {
		return start()
	}
	own, err := cgroup.Locate("self", "memory")
	if err != nil {
		return err
	}
	home, err := os.OpenFile(filepath.Join(own, "tasks"), os.O_WRONLY, 0) // start may change the thread's mounts
	if err != nil {
		return err
	}
	defer home.Close()
	if err := enterThread(c.memory.dir); err != nil {
		return err
	}
	defer func() { _, _ = home.WriteString("0") }() // no limit refuses a move
	return start()
}

// SetWeight sets the share of a busy processor that all chores have together. All services together have 100.
func (c *Chore) SetWeight(weight int64) {
	_ = set(filepath.Join(filepath.Dir(c.dir), "cpu.weight"), text(weight)) // only in version 2
}

// Usage returns its processor time and its memory so far.
func (c *Chore) Usage() (cpu time.Duration, memory int64) {
	cpu, _ = (&Group{dir: c.dir}).CPUTime()
	return cpu, c.memory.use().Resident
}

// DiskBytes returns what its processes have read and written.
func (c *Chore) DiskBytes() (sum int64) {
	_ = filepath.WalkDir(c.dir, func(dir string, e fs.DirEntry, err error) error {
		if err == nil && e.IsDir() {
			for _, pid := range (&Group{dir: dir}).PIDs() {
				sum += procfile.DiskBytes("/proc/" + strconv.Itoa(pid))
			}
		}
		return nil // a group may just have gone
	})
	return sum
}

// Peak returns the most memory that it has had, with cached files; 0: not known.
func (c *Chore) Peak() int64 {
	return number(c.memory.file("memory.peak", "memory.max_usage_in_bytes"))
}

// LackedMemory reports whether one of its processes was killed for the machine's shortage, and not for a limit inside a drill.
func (c *Chore) LackedMemory() bool {
	kills := c.memory.kills()
	return kills.Processes > 0 && kills.AtLimit == 0 || c.shortages.count() > 0 || isGroup(filepath.Join(c.dir, endedMark))
}

// Close removes its groups.
func (c *Chore) Close() {
	c.shortages.close()
	removeTree(c.dir)
	removeTree(c.memory.dir)
}
