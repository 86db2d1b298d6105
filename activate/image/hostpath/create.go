package hostpath

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/internal/durable"
	"github.com/isonomia-mesh/isonomia/model/rights"
)

// IDs holds a numeric user ID and group ID on the host.
type IDs struct{ UID, GID int }

// Owner is the owner of a new directory, on a file system with idmapped mounts and on one without.
type Owner struct{ Mapped, Unmapped IDs }

// Creator creates missing host directories for bind mounts. It never creates a path that was mounted on this node before (it records those on disk):
// that path had data, so its disk is probably not mounted.
type Creator struct {
	Record string // the file that lists the previously mounted paths, one per line

	mu      sync.Mutex
	mounted map[string]bool // the paths in the file Record, or nil until it is read; guarded by mu
}

// RecordIn returns the Record of the node that has this data directory.
func RecordIn(dataDir string) string { return filepath.Join(dataDir, "mounted-paths") }

func (c *Creator) loadMountedPaths() error {
	if c.mounted != nil {
		return nil
	}
	text, err := os.ReadFile(c.Record)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	c.mounted = map[string]bool{}
	for line := range strings.Lines(string(text)) {
		c.mounted[strings.TrimSuffix(line, "\n")] = true
	}
	return nil
}

// NoteMounted records on disk that services have mounted these host paths, so that they are never created again if missing.
func (c *Creator) NoteMounted(paths ...string) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if err := c.loadMountedPaths(); err != nil {
		return err
	}
	var lines []string
	for _, path := range paths {
		if path = rights.CanonicalPath(path); !c.mounted[path] {
			lines = append(lines, path)
		}
	}
	if len(lines) == 0 {
		return nil
	}
	lines = slices.AppendSeq(lines, maps.Keys(c.mounted))
	slices.Sort(lines)
	c.mounted = nil // drop the cache, so that the next call reads what was actually written to disk
	return durable.WriteFile(c.Record, []byte(strings.Join(slices.Compact(lines), "\n")+"\n"), 0o600)
}

// Check returns why Create would refuse to create a missing host path, as a phrase that can follow "because".
func (c *Creator) Check(path string, allowed rights.Allowed) error {
	parent, _, err := c.openDeepestExistingDir(path, allowed)
	if err != nil {
		return err
	}
	return unix.Close(parent)
}

// openDeepestExistingDir opens the deepest directory of a path that exists, and returns the names that are missing below it.
func (c *Creator) openDeepestExistingDir(path string, allowed rights.Allowed) (parent int, missing []string, err error) {
	dir := filepath.Clean(path)
	for parent, err = Open(dir); errors.Is(err, unix.ENOENT) && dir != "/"; parent, err = Open(dir) {
		missing = slices.Insert(missing, 0, filepath.Base(dir))
		dir = filepath.Dir(dir)
	}
	if err != nil {
		return -1, nil, fmt.Errorf("%s cannot be opened as a directory without symbolic links: %w", dir, err)
	}
	if len(missing) > 0 {
		if err := c.checkMayCreate(path, filepath.Join(dir, missing[0]), allowed); err != nil {
			unix.Close(parent)
			return -1, nil, err
		}
	}
	return parent, missing, nil
}

// checkMayCreate returns an error if a missing path must not be created. top is its first missing directory.
func (c *Creator) checkMayCreate(path, top string, allowed rights.Allowed) error {
	asRoot := allowed.Owners // where containers may act as the host's root user, so that no check of privileges is needed
	if allowed.Root {
		asRoot = []string{"/"}
	}
	if !ResolvesInto(filepath.Dir(top), slices.Concat(allowed.Paths, asRoot)) {
		return errors.New("the directory that the node allows does not exist either")
	}
	if !ResolvesInto(filepath.Dir(top), asRoot) && couldEscalatePrivileges(path, top) {
		return errors.New("the operating system or a user's programs may take their settings from that place")
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if err := c.loadMountedPaths(); err != nil {
		return err
	}
	wanted := rights.Mount{From: rights.CanonicalPath(path)}
	for used := range c.mounted {
		old := rights.Mount{From: used}
		if old.Within(wanted.From) || wanted.Within(used) && old.Within(rights.CanonicalPath(top)) {
			return fmt.Errorf("a service has used %s before, so its disk may not be mounted", used)
		}
	}
	return nil
}

// systemDirs are the directories that hold the host's programs and configuration.
var systemDirs = []string{"/boot", "/etc", "/nix", "/root", "/run", "/snap", "/usr", "/var"}

// couldEscalatePrivileges reports whether owning a new directory could let a service escalate its privileges. For example, allowing /etc for reading must
// not give away /etc/systemd/system/ssh.service.d. top is the first missing directory of the path.
func couldEscalatePrivileges(path, top string) bool {
	m := rights.Mount{From: rights.CanonicalPath(path)}
	mayBeReadAtLogin := strings.Contains(path, "/.") || strings.Contains(path+"/", "/bin/") // for example, ~/.config and ~/bin are read when a user logs in
	return mayBeReadAtLogin || filepath.Dir(top) == "/" || m.Within(systemDirs...) && !m.Within("/var/www", "/var/tmp")
}

// Create makes a directory unless it exists. Missing directories above it belong to root, as under Docker.
func (c *Creator) Create(path string, owner Owner, allowed rights.Allowed) error {
	fd, missing, err := c.openDeepestExistingDir(path, allowed)
	if err != nil {
		return fmt.Errorf("%s is not created because %w", path, err)
	}
	dir := os.NewFile(uintptr(fd), path)
	defer func() { dir.Close() }()
	for i, name := range missing {
		next, isNew, err := makeDirAt(dir, name)
		if err != nil {
			return fmt.Errorf("create %s: %w", path, err)
		}
		dir.Close()
		dir = next
		if !isNew {
			continue
		}
		if err := chownAndSync(dir, owner, i == len(missing)-1); err != nil {
			return fmt.Errorf("set the owner of %s: %w", path, err)
		}
	}
	return nil
}

// Recreate creates a directory for a restore, although services have used it before. The caller has checked that the node allows the path, and
// that its disks are mounted. If those disks are known, even the allowed directory itself may be missing.
func Recreate(path string, disks Identity, allowed rights.Allowed) error {
	unused := &Creator{mounted: map[string]bool{}}
	if _, err := os.Lstat(disks.file()); err == nil {
		allowed.Paths, allowed.Root = []string{"/"}, allowed.Root || ResolvesInto(path, allowed.Owners)
	}
	self := IDs{UID: os.Geteuid(), GID: os.Getegid()}
	return unused.Create(path, Owner{self, self}, allowed)
}

// makeDirAt creates and opens a directory. isNew is false if a concurrently starting container created it first.
func makeDirAt(parent *os.File, name string) (dir *os.File, isNew bool, err error) {
	made := unix.Mkdirat(int(parent.Fd()), name, 0o755)
	if made != nil && !errors.Is(made, unix.EEXIST) {
		return nil, false, made
	}
	fd, err := unix.Openat(int(parent.Fd()), name, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, false, err
	}
	return os.NewFile(uintptr(fd), name), made == nil, nil
}

// chownAndSync syncs a new directory, and gives it to the owner if it is the last of its path. A service that may write to the parent could have
// renamed another directory to this name meanwhile, so a directory that contains files is left alone.
func chownAndSync(dir *os.File, owner Owner, isLast bool) error {
	if !isLast {
		return dir.Sync()
	}
	if _, err := dir.Readdirnames(1); !errors.Is(err, io.EOF) {
		return err
	}
	ids := owner.Mapped
	if IsUnmapped(int(dir.Fd())) {
		ids = owner.Unmapped
	}
	if err := dir.Chown(ids.UID, ids.GID); err != nil {
		return err
	}
	return dir.Sync()
}
