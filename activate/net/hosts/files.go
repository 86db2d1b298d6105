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

	"github.com/isonomia-mesh/isonomia/activate/net/routing"
)

// The paths at which a service sees generated files instead of the machine's own.
const (
	Path         = "/etc/hosts"
	NSSwitchPath = "/etc/nsswitch.conf"
)

const (
	dirName     = "hosts" // subdirectory of the node's data directory
	namesFile   = "names.json"
	hostsSuffix = ".hosts"
	linkSuffix  = ".link"
)

// Write stores the service names from which hosts files are generated. New services see the names at once, and running services soon after.
func Write(dataDir string, names []routing.Name) error {
	text, err := json.Marshal(names)
	if err != nil {
		return err
	}
	return replaceFile(filepath.Join(dataDir, dirName, namesFile), text)
}

// replaceFile atomically writes a world-readable file. It does not fsync, because all files are rewritten after a power cut.
func replaceFile(path string, text []byte) error {
	if old, err := os.ReadFile(path); err == nil && bytes.Equal(old, text) {
		return nil
	}
	fresh := path + ".new"
	if err := errors.Join(makeReadableDir(filepath.Dir(path)), os.WriteFile(fresh, text, 0o644), os.Chmod(fresh, 0o644)); err != nil {
		return fmt.Errorf("write the hosts file with the names of services: %w", err)
	}
	return os.Rename(fresh, path)
}

func makeReadableDir(dir string) error {
	if err := os.Mkdir(dir, 0o755); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	return os.Chmod(dir, 0o755)
}

// Files generates the hosts files for the services of one node, and keeps them up to date.
type Files struct {
	dir string

	mu                       sync.Mutex // guards the fields below
	machine, nsswitch, table cachedSourceFile
	names                    []routing.Name
	directory                routing.Directory // of names
	version                  sourceChangeCounters
	systems                  map[string]generatedFilesOfSystem
}

// sourceChangeCounters counts the changes of all source files, and separately those of the machine's own files.
type sourceChangeCounters struct{ all, machine uint64 }

type generatedFilesOfSystem struct {
	version uint64
	links   map[string]string
}

// cachedSourceFile is a cached file from which the hosts files are generated. A missing file counts as empty.
type cachedSourceFile struct {
	path, text string
	stamp      fileChangeStamp
	fresh      bool
}

// fileChangeStamp detects changes of a file, and of the symbolic link that may lead to it.
type fileChangeStamp [2]struct {
	inode   uint64
	size    int64
	changed unix.Timespec
}

func (s *cachedSourceFile) reload() bool {
	var now fileChangeStamp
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
		return false // keep the cached text; the next call tries to read the file again
	}
	s.text, s.stamp, s.fresh = string(text), now, true
	return true
}

// New returns the Files for a node's data directory.
func New(dataDir string) *Files {
	dir := filepath.Join(dataDir, dirName)
	return &Files{dir: dir, systems: map[string]generatedFilesOfSystem{},
		machine: cachedSourceFile{path: Path}, nsswitch: cachedSourceFile{path: NSSwitchPath}, table: cachedSourceFile{path: filepath.Join(dir, namesFile)}}
}

// reloadSourceFiles re-reads the changed source files. The caller must hold f.mu.
func (f *Files) reloadSourceFiles() {
	if hosts, nsswitch := f.machine.reload(), f.nsswitch.reload(); hosts || nsswitch {
		f.version.machine++
		f.version.all++
	}
	var names []routing.Name
	if f.table.reload() && json.Unmarshal([]byte(f.table.text), &names) == nil {
		f.names, f.directory, f.table.text = names, routing.NewDirectory(names), ""
		f.version.all++
	}
}

// ForImage returns the content of the hosts file for a system's services that run from an image.
func (f *Files) ForImage(system string) string {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.reloadSourceFiles()
	return Compose(f.machine.text, f.names, system, ServicesFirst)
}

// Links updates the hosts and nsswitch files for a system's processes. It returns symbolic links to them, keyed by the path that each is mounted
// over. After an error it returns the previous links, if any.
func (f *Files) Links(system string) (map[string]string, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.reloadSourceFiles()
	last := f.systems[system]
	if last.version == f.version.all {
		return last.links, nil
	}
	hosts, nsswitch, order := filepath.Join(f.dir, system+hostsSuffix), filepath.Join(f.dir, filepath.Base(NSSwitchPath)), FilesFirst(f.nsswitch.text)
	if err := errors.Join(writeFileAndSymlink(hosts, Compose(f.machine.text, f.names, system, MachineFirst)), writeFileAndSymlink(nsswitch, order)); err != nil {
		return last.links, err
	}
	links := map[string]string{Path: hosts + linkSuffix}
	if f.nsswitch.text != "" && order != f.nsswitch.text {
		links[NSSwitchPath] = nsswitch + linkSuffix
	}
	f.systems[system] = generatedFilesOfSystem{f.version.all, links}
	return links, nil
}

func writeFileAndSymlink(path, text string) error {
	if err := replaceFile(path, []byte(text)); err != nil {
		return err
	}
	if err := os.Symlink(path, path+linkSuffix); !errors.Is(err, fs.ErrExist) {
		return err
	}
	if target, _ := os.Readlink(path + linkSuffix); target == path {
		return nil
	}
	return errors.Join(os.Remove(path+linkSuffix), os.Symlink(path, path+linkSuffix)) // replace the symlink, whose target is outdated because the data directory has moved
}

// removeUnusedFiles deletes the files of the systems for which Links has not been called since the given version.
func (f *Files) removeUnusedFiles(since uint64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	entries, _ := os.ReadDir(f.dir)
	for _, e := range entries {
		if system, ok := strings.CutSuffix(strings.TrimSuffix(e.Name(), linkSuffix), hostsSuffix); ok && f.systems[system].version < since {
			delete(f.systems, system)
			_ = os.Remove(filepath.Join(f.dir, e.Name())) // on failure, the next call tries again
		}
	}
}
