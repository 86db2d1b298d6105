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

	"github.com/isonomia-mesh/isonomia/activate/shortage"
	"github.com/isonomia-mesh/isonomia/internal/linux/cgroup"
	"github.com/isonomia-mesh/isonomia/internal/linux/procfile"
)

// Background tasks have their cgroups beside the root cgroup of the services, because the services' network rules apply to all below that root.
const (
	taskCgroupsSuffix     = ".chores"
	taskCgroupPrefix      = "c-"
	taskLeafCgroup        = "main"  // the leaf cgroup for the task's processes, so that a restore drill can enable controllers in the parent cgroup
	oomKilledMarkerCgroup = "ended" // an empty cgroup whose existence tells the agent that the keeper (process supervisor) killed the task for lack of memory
)

// ChoreScore is the oom_score_adj of background tasks: the kernel kills them before any service.
const ChoreScore = shortage.ChoreScore

// Chore holds the cgroups of a background task (a build, verification or restore drill). A nil Chore leaves processes in the caller's cgroups.
type Chore struct {
	dir       string // the cgroup v2 directory
	memory    memoryCgroup
	shortages *oomNotifier // needed because cgroup v1 counts an OOM kill only in the victim's cgroup, which a restore drill removes
}

// NewChore creates a background task's cgroups beside the given root cgroups of the services. It returns nil if the node has no Budget.
func NewChore(roots []string) *Chore {
	c := &Chore{}
	name := taskCgroupPrefix + rand.Text()
	for _, root := range roots {
		dir := filepath.Join(root+taskCgroupsSuffix, name)
		if os.Mkdir(dir, 0o755) != nil {
			continue
		}
		if unix.Access(dir+"/cgroup.kill", unix.F_OK) == nil {
			c.dir = dir
		} else {
			c.memory = memoryCgroup{dir: dir, version1: true}
			c.shortages, _ = newOOMNotifier(dir)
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

// RemoveChores removes the empty cgroups of background tasks that a killed agent has left.
func RemoveChores(roots []string) {
	for _, root := range roots {
		for _, dir := range backgroundTaskCgroups(root) {
			removeEmptyCgroups(dir)
		}
	}
}

func backgroundTaskCgroups(root string) []string {
	dirs, _ := filepath.Glob(filepath.Join(root+taskCgroupsSuffix, taskCgroupPrefix+"*"))
	return dirs
}

// removeEmptyCgroups removes a cgroup and its descendants, except those that still have processes.
func removeEmptyCgroups(dir string) {
	entries, _ := os.ReadDir(dir)
	for _, e := range entries {
		if e.IsDir() {
			removeEmptyCgroups(filepath.Join(dir, e.Name()))
		}
	}
	_ = unix.Rmdir(dir)
}

// Start calls start, which must fork with sys, so that the process begins in the task's cgroups. The caller must have locked a thread other than the
// main thread.
func (c *Chore) Start(sys *syscall.SysProcAttr, start func() error) error {
	if c == nil {
		return start()
	}
	leaf := filepath.Join(c.dir, taskLeafCgroup)
	if err := errors.Join(os.MkdirAll(leaf, 0o755), os.MkdirAll(c.memory.dir, 0o755)); err != nil { // the cgroups are created again, because a new keeper (process supervisor) may have removed them while they were empty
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
	home, err := os.OpenFile(filepath.Join(own, "tasks"), os.O_WRONLY, 0) // the file is opened beforehand, because start may change the thread's mounts
	if err != nil {
		return err
	}
	defer home.Close()
	if err := enterThread(c.memory.dir); err != nil {
		return err
	}
	defer func() { _, _ = home.WriteString("0") }() // a memory limit never prevents moving the thread back
	return start()
}

// SetWeight sets the CPU weight of all background tasks together. All services together have the weight 100.
func (c *Chore) SetWeight(weight int64) {
	_ = set(filepath.Join(filepath.Dir(c.dir), "cpu.weight"), text(weight)) // the error is ignored, because cpu.weight exists only in cgroup v2
}

// Usage returns the task's CPU time so far, and its current memory use.
func (c *Chore) Usage() (cpu time.Duration, memory int64) {
	cpu, _ = (&Group{dir: c.dir}).CPUTime()
	return cpu, c.memory.readUsage().Resident
}

// DiskBytes returns the bytes that the task's processes have read from and written to disks.
func (c *Chore) DiskBytes() (sum int64) {
	_ = filepath.WalkDir(c.dir, func(dir string, e fs.DirEntry, err error) error {
		if err == nil && e.IsDir() {
			for _, pid := range (&Group{dir: dir}).PIDs() {
				sum += procfile.DiskBytes("/proc/" + strconv.Itoa(pid))
			}
		}
		return nil // a cgroup may just have been removed
	})
	return sum
}

// Peak returns the task's peak memory use, including the page cache, or 0 if it is unknown.
func (c *Chore) Peak() int64 {
	return readNumberFile(c.memory.pathForCgroupVersion("memory.peak", "memory.max_usage_in_bytes"))
}

// LackedMemory reports whether a process of the task was killed because the machine was short of memory, and not by a limit inside a drill.
func (c *Chore) LackedMemory() bool {
	kills := c.memory.readOOMKills()
	return kills.Processes > 0 && kills.AtLimit == 0 || c.shortages.eventCount() > 0 || isCgroupDir(filepath.Join(c.dir, oomKilledMarkerCgroup))
}

// Close removes the task's cgroups.
func (c *Chore) Close() {
	c.shortages.close()
	removeEmptyCgroups(c.dir)
	removeEmptyCgroups(c.memory.dir)
}
