package syncer

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"strconv"
	"time"

	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/internal/mirror/detached"
)

// record is the file that tells a syncer's successor since when the mount has lost no write. It has the id of the boot, and the
// uptime. Without it the successor counts from its own start, which is safe.
type record string

func recordOf(s detached.Socket) record { return record(s.Path() + ".since") }

func (r record) read() (since time.Duration, ok bool) {
	text, _ := os.ReadFile(string(r))
	digits, sameBoot := bytes.CutPrefix(text, bootID())
	digits, whole := bytes.CutSuffix(digits, []byte("\n"))
	n, err := strconv.ParseInt(string(digits), 10, 64)
	return time.Duration(n), sameBoot && whole && err == nil
}

func (r record) write(since time.Duration) {
	_ = os.WriteFile(string(r), fmt.Appendf(bootID(), "%d\n", since), 0o600)
}

func (r record) remove() error {
	// On a disk that has turned read-only, nothing is mounted again in this boot.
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
	_ = unix.ClockGettime(unix.CLOCK_MONOTONIC, &now) // every kernel has it
	return time.Duration(now.Nano())
}
