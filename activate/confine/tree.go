// Package confine groups the processes of a service, limits their resources, and hides other services' files from them.
//
// Grouping and limits use control groups. A cgroup v2 holds a family, all processes of one start: none can leave, and
// all can be frozen or killed together. Limits are set on the same group. If a controller is mounted as version 1, they
// are set on a group in that hierarchy. The directories are:
//
//	HOME/isonomia.MARK/keeper     the keeper itself, in version 2 only
//	HOME/isonomia.MARK/s-HASH     one per start, HASH of its id
//	HOME/isonomia.MARK.chores/c-* one per build, verification or drill
//	AGENT/isonomia-command.*      one per command that the agent runs for a system; that of a chore lies in the chore's group
//
// HOME is the cgroup of the agent that started the keeper. In version 2, a cgroup with processes cannot give
// controllers to its children. HOME is then the nearest ancestor that can, so the groups lie beside the agent's.
//
// Hiding uses mount namespaces: a View of the machine's files, or the Root of a container image.
package confine

import (
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/internal/linux/cgroup"
	"github.com/isonomia-mesh/isonomia/internal/linux/feature"
)

const prefix = cgroup.KeeperPrefix

// controllers are those that hold limits, in either version.
var controllers = []string{"memory", "pids", "cpu"}

// Tree is the directories in which a keeper creates the groups of its starts. The zero Tree has no groups and sets no limits.
type Tree struct {
	Root   string // in version 2; "": this process can make no families there
	Former string // the Root of the keeper's previous program, whose starts are still there
	Born   string // where this process was before it joined Root

	holds []string          // controllers that groups in Root have
	old   map[string]string // by controller: the root in its hierarchy of version 1
	locks []*os.File        // on those roots, see lockOld

	budgeted bool // see OpenBudget
}

// Of returns the cgroup v2 directory of a process, given its pid or "self".
func Of(pid string) (string, error) { return cgroup.Locate(pid, "") }

// Open creates the directories of the keeper with that mark, and moves this process into its cgroup v2. try tests whether a
// process can be forked into a group. An error says why version 2 cannot be used; the Tree still applies limits of version 1.
// After a transient error the Tree may lack what the machine has, and must only be closed.
func Open(mark string, try func(group *os.File) error) (*Tree, error) {
	old, err := formerRoots(mark)
	if err != nil {
		return &Tree{}, err
	}
	t := &Tree{old: old}
	t.lockOld()
	err = t.open(mark, try)
	t.sweep()
	return t, err
}

// Inherit is like Open, for a keeper whose previous program had the directories of t. If it had none, or they have no
// controllers, and another place has some, new starts get a new Root there.
func (t Tree) Inherit(mark string, try func(group *os.File) error) *Tree {
	_ = feature.Retry(func() (err error) { // a keeper with running services cannot give up
		if t.old, err = formerRoots(mark); err == nil {
			t.holds, err = enabledControllers(t.Root)
		}
		return err
	})
	t.lockOld()
	if t.Former != "" || len(t.holds) > 0 {
		return &t
	}
	if h, err := findParentCgroup(t.Born); err != nil || len(h.controllers) == 0 || h.dir == filepath.Dir(t.Root) {
		return &t
	}
	better := &Tree{old: t.old, locks: t.locks, Former: t.Root}
	if better.open(mark, try) != nil {
		return &t
	}
	better.Born = t.Born
	return better
}

func (t *Tree) open(mark string, try func(group *os.File) error) error {
	born, err := Of("self")
	if err != nil {
		return err
	}
	h, err := findParentCgroup(born)
	if err != nil {
		return err
	}
	holds, err := h.enableControllers()
	if err != nil {
		return err
	}
	t.Born, t.Root = born, filepath.Join(h.dir, prefix+mark)
	if err = t.join(); err == nil && len(holds) > 0 {
		err = os.WriteFile(filepath.Join(t.Root, "cgroup.subtree_control"), []byte("+"+strings.Join(holds, " +")), 0)
	}
	if err == nil {
		t.holds = holds
		err = t.try(try)
	}
	if err != nil {
		t.close()
		t.Root, t.holds = "", nil
	}
	return err
}

// join moves this process into its directory, and makes that again if another keeper's sweep was quicker.
func (t *Tree) join() (err error) {
	dir := filepath.Join(t.Root, "keeper")
	for range 10 {
		if err = os.MkdirAll(dir, 0o755); err == nil {
			err = os.WriteFile(filepath.Join(dir, "cgroup.procs"), []byte("0"), 0)
		}
		if !errors.Is(err, unix.ENOENT) && !errors.Is(err, unix.ENODEV) {
			break
		}
	}
	return err
}

func (t *Tree) try(born func(group *os.File) error) error {
	g, err := t.Group("try", Limits{})
	if err != nil {
		return err
	}
	defer g.Close()
	if _, err := os.Stat(filepath.Join(g.dir, "cgroup.kill")); err != nil {
		return err
	}
	return born(g.FD)
}

// formerRoots returns the keeper's directory in each writable hierarchy of version 1. It returns only transient errors.
func formerRoots(mark string) (map[string]string, error) {
	roots := map[string]string{}
	for _, c := range controllers {
		dir, err := cgroup.Locate("self", c)
		if feature.IsTransient(err) {
			return nil, err
		}
		if err == nil && unix.Access(dir, unix.W_OK) == nil {
			roots[c] = filepath.Join(dir, prefix+mark)
		}
	}
	return roots, nil
}

// PossibleRoots returns the directories that Open could choose for a keeper with that mark that begins in this process's cgroups.
func PossibleRoots(mark string) []string {
	old, _ := formerRoots(mark)
	roots := values(old)
	own, _ := Of("self")
	for dir := own; isCgroupDir(dir); dir = filepath.Dir(dir) {
		roots = append(roots, filepath.Join(dir, prefix+mark))
	}
	return roots
}

// Roots returns all directories, for Leftovers and Remove of the next keeper.
func (t *Tree) Roots() []string {
	var all []string
	for _, root := range append([]string{t.Root, t.Former}, values(t.old)...) {
		if root != "" {
			all = append(all, root)
		}
	}
	return all
}

func values(roots map[string]string) (list []string) {
	for _, c := range controllers {
		if roots[c] != "" {
			list = append(list, roots[c])
		}
	}
	return list
}

// Close moves this process back to its original cgroup and removes the directories that are empty.
func (t *Tree) Close() {
	t.close()
	Remove(t.Roots())
	for _, lock := range t.locks {
		lock.Close()
	}
}

func (t *Tree) close() {
	if t.Root != "" {
		t.leave()
		removeRoot(t.Root)
	}
}

// leave moves this process back to its original cgroup. If that has gone with the agent's unit or session, it uses the
// nearest ancestor that accepts processes.
func (t *Tree) leave() {
	for dir := t.Born; dir != "/" && dir != "."; dir = filepath.Dir(dir) {
		if isCgroupDir(dir) && os.WriteFile(filepath.Join(dir, "cgroup.procs"), []byte("0"), 0) == nil {
			return
		}
	}
}

// Leftovers returns the families that a dead keeper with this mark has left in its directories.
func Leftovers(roots []string, mark string) (all []*Group) {
	for _, root := range roots {
		if filepath.Base(root) != prefix+mark {
			continue // not ours to kill, whatever the note says
		}
		dirs, _ := filepath.Glob(filepath.Join(root, "s-*"))
		for _, dir := range dirs {
			if _, err := os.Stat(filepath.Join(dir, "cgroup.kill")); err != nil {
				continue // version 1 holds no families
			}
			all = append(all, &Group{dir: dir})
		}
	}
	return all
}

// Remove removes directories of a keeper as far as they are empty.
func Remove(roots []string) {
	for _, root := range roots {
		removeRoot(root)
	}
}

// lockOld makes and locks the roots of version 1. The keeper's process is not in them, so only the lock tells a sweep that the keeper is alive.
func (t *Tree) lockOld() {
	for _, root := range slices.Compact(slices.Sorted(maps.Values(t.old))) {
		for wait := time.Millisecond; wait < time.Second; wait *= 2 { // another keeper's sweep can be quicker
			_ = unix.Mkdir(root, 0o755)
			if lock := lockDir(root); lock != nil {
				t.locks = append(t.locks, lock)
				break
			}
			time.Sleep(wait)
		}
	}
}

// lockDir locks a directory until the file is closed. It returns nil if the directory is locked already, or is gone.
func lockDir(dir string) *os.File {
	f, err := openPlain(dir)
	if err != nil {
		return nil
	}
	if unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB) != nil || unix.Faccessat(int(f.Fd()), "cgroup.procs", unix.F_OK, 0) != nil {
		f.Close()
		return nil
	}
	return f
}

// sweep removes the empty directories of dead keepers beside those of t. A keeper whose DIR is gone or emptied has no successor that would do it.
func (t *Tree) sweep() {
	stays := map[string]bool{} // by name; keepers of earlier releases lock nothing
	for _, root := range beside(t.Root) {
		removeRoot(root)
		stays[filepath.Base(root)] = isCgroupDir(root)
	}
	for _, own := range t.old {
		for _, root := range beside(own) {
			if stays[filepath.Base(root)] {
				continue
			}
			if lock := lockDir(root); lock != nil {
				removeRoot(root)
				lock.Close()
			}
		}
	}
}

// beside returns the roots of all keepers in the directory that holds root; none if root is "".
func beside(root string) []string {
	if root == "" {
		return nil
	}
	roots, _ := filepath.Glob(filepath.Join(filepath.Dir(root), cgroup.KeeperGlob))
	return roots
}

// removeRoot removes the empty groups of a keeper, unless the keeper is alive in its cgroup v2.
func removeRoot(root string) {
	if err := unix.Rmdir(filepath.Join(root, "keeper")); err != nil && !errors.Is(err, unix.ENOENT) {
		return
	}
	families, _ := filepath.Glob(filepath.Join(root, "s-*"))
	for _, dir := range families {
		_ = unix.Rmdir(dir)
	}
	removeEmptyCgroups(root + taskCgroupsSuffix)
	_ = unix.Rmdir(root)
}

func nameOf(id string) string {
	sum := sha256.Sum256([]byte(id))
	return "s-" + hex.EncodeToString(sum[:8])
}

// rmdir removes a group whose last process has ended. A zombie that its parent is about to reap keeps it busy for a moment.
func rmdir(dir string) {
	for wait := time.Millisecond; wait < time.Second; wait *= 2 {
		if err := unix.Rmdir(dir); !errors.Is(err, unix.EBUSY) {
			return
		}
		time.Sleep(wait)
	}
}
