package hosts

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"

	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/internal/net/routing"
)

// The files that a service gets in the place of the machine's.
const (
	Path         = "/etc/hosts"
	NSSwitchPath = "/etc/nsswitch.conf"
)

const (
	dirName     = "hosts" // in the data directory
	namesFile   = "names.json"
	hostsSuffix = ".hosts"
	linkSuffix  = ".link"
)

// Write gives the names to the keeper of a data directory. A service that starts afterwards has them; running ones follow.
func Write(dataDir string, names []routing.Name) error {
	text, err := json.Marshal(names)
	if err != nil {
		return err
	}
	return replace(filepath.Join(dataDir, dirName, namesFile), text)
}

// replace writes a file whole, for all to read. It does not wait for the disk: after a power cut, all is written again.
func replace(path string, text []byte) error {
	if old, err := os.ReadFile(path); err == nil && bytes.Equal(old, text) {
		return nil
	}
	fresh := path + ".new"
	if err := errors.Join(makeDir(filepath.Dir(path)), os.WriteFile(fresh, text, 0o644), os.Chmod(fresh, 0o644)); err != nil {
		return fmt.Errorf("write the hosts file with the names of services: %w", err)
	}
	return os.Rename(fresh, path)
}

func makeDir(dir string) error {
	if err := os.Mkdir(dir, 0o755); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	return os.Chmod(dir, 0o755)
}

// Files are the hosts files of one keeper.
type Files struct {
	dir string

	mu                       sync.Mutex // guards what follows
	machine, nsswitch, table source
	names                    []routing.Name
	version                  version
	systems                  map[string]written
}

// version counts the changes of all sources, and of those that are the machine's.
type version struct{ all, machine uint64 }

type written struct {
	version uint64
	links   map[string]string
}

// source is a file from which hosts files are made. A missing one is empty.
type source struct {
	path, text string
	stamp      stamp
	fresh      bool
}

// stamp tells the states of a file apart, and of the symbolic link that may lead to it.
type stamp [2]struct {
	inode   uint64
	size    int64
	changed unix.Timespec
}

// reload reads the file if it has changed, and reports that.
func (s *source) reload() bool {
	var now stamp
	for i, stat := range []func(string, *unix.Stat_t) error{unix.Lstat, unix.Stat} {
		if st := new(unix.Stat_t); stat(s.path, st) == nil {
			now[i].inode, now[i].size, now[i].changed = st.Ino, st.Size, st.Ctim
		}
	}
	if s.fresh && now == s.stamp {
		return false
	}
	text, err := os.ReadFile(s.path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return false // the next call tries again
	}
	s.text, s.stamp, s.fresh = string(text), now, true
	return true
}

// New returns the files of a data directory.
func New(dataDir string) *Files {
	dir := filepath.Join(dataDir, dirName)
	return &Files{dir: dir, systems: map[string]written{},
		machine: source{path: Path}, nsswitch: source{path: NSSwitchPath}, table: source{path: filepath.Join(dir, namesFile)}}
}

// reload is called with mu held.
func (f *Files) reload() {
	if hosts, nsswitch := f.machine.reload(), f.nsswitch.reload(); hosts || nsswitch {
		f.version.machine++
		f.version.all++
	}
	var names []routing.Name
	if f.table.reload() && json.Unmarshal([]byte(f.table.text), &names) == nil {
		f.names, f.table.text = names, ""
		f.version.all++
	}
}

// ForImage returns the text of the hosts file for the images of a system.
func (f *Files) ForImage(system string) string {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.reload()
	return Compose(f.machine.text, f.names, system, ServicesFirst)
}

// Links brings the files for the processes of a system up to date. It returns symbolic links to them, by the path that each covers.
// After an error the links lead to the previous files, if there are any.
func (f *Files) Links(system string) (map[string]string, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.reload()
	last := f.systems[system]
	if last.version == f.version.all {
		return last.links, nil
	}
	hosts, nsswitch, order := filepath.Join(f.dir, system+hostsSuffix), filepath.Join(f.dir, filepath.Base(NSSwitchPath)), FilesFirst(f.nsswitch.text)
	if err := errors.Join(writeLinked(hosts, Compose(f.machine.text, f.names, system, MachineFirst)), writeLinked(nsswitch, order)); err != nil {
		return last.links, err
	}
	links := map[string]string{Path: hosts + linkSuffix}
	if f.nsswitch.text != "" && order != f.nsswitch.text {
		links[NSSwitchPath] = nsswitch + linkSuffix
	}
	f.systems[system] = written{f.version.all, links}
	return links, nil
}

func writeLinked(path, text string) error {
	if err := replace(path, []byte(text)); err != nil {
		return err
	}
	if err := os.Symlink(path, path+linkSuffix); !errors.Is(err, fs.ErrExist) {
		return err
	}
	if target, _ := os.Readlink(path + linkSuffix); target == path {
		return nil
	}
	return errors.Join(os.Remove(path+linkSuffix), os.Symlink(path, path+linkSuffix)) // the data directory has moved
}

// prune removes the files of systems for which nobody has asked since a version.
func (f *Files) prune(since uint64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	entries, _ := os.ReadDir(f.dir)
	for _, e := range entries {
		if system, ok := strings.CutSuffix(strings.TrimSuffix(e.Name(), linkSuffix), hostsSuffix); ok && f.systems[system].version < since {
			delete(f.systems, system)
			_ = os.Remove(filepath.Join(f.dir, e.Name())) // or the next time
		}
	}
}
