package keeper

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/internal/mirror/syncer"
)

// wasHeld reports whether the mirror of a start's system has held writes within the last span. No lock may be held.
func (k *keeper) wasHeld(in *instance, span time.Duration) bool {
	return in.spec.System != "" && time.Since(syncer.LastHeld(k.home.dir, in.spec.System)) <= span
}

// prefetch has the kernel read what the fork will need of a state. So a held disk delays this start alone, and not the thread
// that forks. The fork reports the errors.
func (k *keeper) prefetch(spec Spec) {
	if spec.Root != nil { // its paths are not the machine's
		return
	}
	_, _ = os.Stat(spec.Dir)
	fd, err := unix.Open(spec.Argv[0], unix.O_PATH|unix.O_CLOEXEC, 0)
	if err != nil {
		return
	}
	defer unix.Close(fd)
	var st unix.Stat_t
	inState := strings.HasPrefix(spec.Argv[0], filepath.Join(k.home.dir, "state")+"/")
	if !inState || unix.Fstat(fd, &st) != nil || st.Mode&unix.S_IFMT != unix.S_IFREG {
		return
	}
	if program, err := os.Open(fmt.Sprint("/proc/self/fd/", fd)); err == nil {
		_, _ = io.CopyN(io.Discard, program, min(st.Size, maxPrefetch))
		program.Close()
	}
}

const maxPrefetch = 64 << 20
