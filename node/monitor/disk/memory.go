package disk

import (
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"

	"golang.org/x/sys/unix"
)

// Memory is this agent's directory on an in-memory file system. Its content is lost when the machine is switched off.
type Memory struct {
	Data string // the data directory

	mu  sync.Mutex // guards dir
	dir string
}

// Find returns the directory's path. The first successful call creates the directory.
func (m *Memory) Find() (string, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.dir != "" {
		return m.dir, nil
	}
	var err error
	sum := sha256.Sum256([]byte(m.Data))
	name := "isonomia-" + hex.EncodeToString(sum[:6])
	for _, above := range []string{os.Getenv("XDG_RUNTIME_DIR"), "/run", "/dev/shm"} {
		if above == "" || !InMemory(above) {
			continue
		}
		dir := filepath.Join(above, name)
		if err = ownedDir(dir); err == nil {
			m.dir = dir
			return dir, nil
		}
	}
	return "", errors.Join(errors.New("there is no in-memory file system for the service's secrets: mount a tmpfs on /run or /dev/shm"), err)
}

// Leave removes the directory if nothing is in it.
func (m *Memory) Leave() {
	if dir, err := m.Find(); err == nil {
		_ = os.Remove(dir)
	}
}

// InMemory reports whether the files at path are lost when the machine is switched off.
func InMemory(path string) bool {
	var fs unix.Statfs_t
	err := unix.Statfs(path, &fs)
	return err == nil && (int64(fs.Type) == unix.TMPFS_MAGIC || int64(fs.Type) == unix.RAMFS_MAGIC)
}

// ownedDir creates a directory that only this agent can write to. It fails if another user created it first.
func ownedDir(dir string) error {
	if err := os.Mkdir(dir, 0o711); err != nil && !errors.Is(err, os.ErrExist) {
		return err
	}
	var st unix.Stat_t
	if err := unix.Lstat(dir, &st); err != nil {
		return err
	}
	if st.Mode&unix.S_IFMT != unix.S_IFDIR || int(st.Uid) != os.Geteuid() || st.Mode&0o022 != 0 {
		return fmt.Errorf("%s is somebody else's", dir)
	}
	return nil
}
