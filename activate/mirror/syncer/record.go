package syncer

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"strconv"
	"time"

	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/activate/mirror/detached"
)

// lastWriteLossFile is the path of a file that tells a restarted syncer since when the mount has lost no write. It holds the boot id and an uptime. Without
// it, the new syncer counts from its own start, which is safe.
type lastWriteLossFile string

func lastWriteLossFileFor(s detached.Socket) lastWriteLossFile {
	return lastWriteLossFile(s.Path() + ".since")
}

func (r lastWriteLossFile) read() (since time.Duration, ok bool) {
	text, _ := os.ReadFile(string(r))
	digits, sameBoot := bytes.CutPrefix(text, bootID())
	digits, whole := bytes.CutSuffix(digits, []byte("\n"))
	n, err := strconv.ParseInt(string(digits), 10, 64)
	return time.Duration(n), sameBoot && whole && err == nil
}

func (r lastWriteLossFile) write(since time.Duration) {
	_ = os.WriteFile(string(r), fmt.Appendf(bootID(), "%d\n", since), 0o600)
}

func (r lastWriteLossFile) remove() error {
	// Ignore EROFS: once the disk has turned read-only, no mirror is mounted again before a reboot.
	if err := os.Remove(string(r)); !errors.Is(err, os.ErrNotExist) && !errors.Is(err, unix.EROFS) {
		return err
	}
	return nil
}

func bootID() []byte {
	id, _ := os.ReadFile("/proc/sys/kernel/random/boot_id")
	return id
}

func uptime() time.Duration {
	var now unix.Timespec
	_ = unix.ClockGettime(unix.CLOCK_MONOTONIC, &now) // every kernel has this clock
	return time.Duration(now.Nano())
}
