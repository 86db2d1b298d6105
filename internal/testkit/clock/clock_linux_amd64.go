package clock

import (
	"errors"
	"fmt"
	"os"
	"sync/atomic"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// Lead is the offset by which clocks run ahead. Its shared file holds the seconds as a native int64.
type Lead struct{ seconds *atomic.Int64 }

const offsetFileSize = 8

// Create creates the shared file for a clock offset, which starts at zero.
func Create(path string) (Lead, error) {
	if err := os.WriteFile(path, make([]byte, offsetFileSize), 0o644); err != nil {
		return Lead{}, err
	}
	return mapFile(path, os.O_RDWR, unix.PROT_READ|unix.PROT_WRITE)
}

// Open opens the shared file of a clock offset that another process advances.
func Open(path string) (Lead, error) { return mapFile(path, os.O_RDONLY, unix.PROT_READ) }

// mapFile maps the offset file into memory. It never unmaps it, because any thread may be reading the time.
func mapFile(path string, flag, protection int) (Lead, error) {
	f, err := os.OpenFile(path, flag, 0)
	if err != nil {
		return Lead{}, err
	}
	defer f.Close()
	shared, err := unix.Mmap(int(f.Fd()), 0, offsetFileSize, protection, unix.MAP_SHARED)
	if err != nil {
		return Lead{}, fmt.Errorf("map %q: %w", path, err)
	}
	return Lead{(*atomic.Int64)(unsafe.Pointer(&shared[0]))}, nil
}

// Advance moves the clocks ahead by whole seconds. Only the process that created the Lead may call it.
func (l Lead) Advance(d time.Duration) { l.seconds.Add(int64(d / time.Second)) }

// Follow permanently adds the offset to this process's wall and monotonic clocks. Timers that an Advance passes fire when the process next wakes.
func (l Lead) Follow() error { return l.applyToClocks(unix.CLOCK_REALTIME, unix.CLOCK_MONOTONIC) }

// FollowDate adds the offset to the wall clock until stop is called. Timers and measured durations are not affected.
func (l Lead) FollowDate() (stop func(), err error) {
	return func() { leads[unix.CLOCK_REALTIME].Store(nil) }, l.applyToClocks(unix.CLOCK_REALTIME)
}

func (l Lead) applyToClocks(clocks ...int) error {
	if vdsoGettime == 0 {
		intercept()
	}
	if vdsoGettime == 0 {
		return errors.New("shift the clock: this kernel has no vDSO")
	}
	for _, id := range clocks {
		leads[id].Store(l.seconds)
	}
	return nil
}

// The assembly code that replaces the vDSO's clock_gettime reads these variables: the original function, and each clock's offset.
var (
	vdsoGettime uintptr
	leads       [2]atomic.Pointer[atomic.Int64] // indexed by clock id; the Go runtime reads only these two clocks
)

func intercept()
