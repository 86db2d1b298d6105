package keeper

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/activate/mirror/syncer"
)

// wereMirrorWritesBlocked reports whether the instance's mirror (replicated disk) has blocked writes within span. The caller must hold no lock.
func (k *keeper) wereMirrorWritesBlocked(in *instance, span time.Duration) bool {
	return in.spec.System != "" && time.Since(syncer.LastHeld(k.home.dir, in.spec.System)) <= span
}

// prefetchProgramFiles reads the working directory and the program before the fork, so that a blocked mirror disk delays only this start, and not the shared
// thread that forks. The fork reports any errors.
func (k *keeper) prefetchProgramFiles(spec Spec) {
	if spec.Root != nil { // an image's paths do not refer to the machine's files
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
		_, _ = io.CopyN(io.Discard, program, min(st.Size, maxPrefetchBytes))
		program.Close()
	}
}

const maxPrefetchBytes = 64 << 20
