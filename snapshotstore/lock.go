package snapshotstore

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"
)

// lockDir locks a store for this process. The kernel unlocks it when the process dies,
// however it dies.
func lockDir(dir string) (*os.File, error) {
	f, err := os.OpenFile(filepath.Join(dir, "lock"), os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, fmt.Errorf("open store %q: %w", dir, err)
	}
	for err = unix.EINTR; errors.Is(err, unix.EINTR); {
		err = unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB)
	}
	if err == nil {
		noteHolder(f)
		return f, nil
	}
	defer f.Close()
	if errors.Is(err, unix.EWOULDBLOCK) {
		return nil, &InUseError{Dir: dir, Holder: readHolder(f)}
	}
	return nil, fmt.Errorf("lock store %q: %w", dir, err)
}

// noteHolder writes the process id into the lock file, for the InUseError of other processes. A failure only makes that
// error less informative.
func noteHolder(f *os.File) {
	_ = f.Truncate(0)
	_, _ = f.WriteAt(fmt.Appendf(nil, "pid %d\n", os.Getpid()), 0)
}

func readHolder(f *os.File) string {
	var buf [64]byte
	n, _ := f.ReadAt(buf[:], 0)
	return strings.TrimSpace(strings.ToValidUTF8(string(buf[:n]), ""))
}

// unlockDir unlocks a store explicitly. Closing the file is not enough: a child process that is being started shares
// the lock until its exec.
func unlockDir(f *os.File) error {
	return cmp.Or(unix.Flock(int(f.Fd()), unix.LOCK_UN), f.Close())
}
