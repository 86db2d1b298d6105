//go:build linux

// Package footprint returns memory to the kernel that a long-running process needed only for its start, or for a burst of work.
package footprint

import (
	"context"
	"fmt"
	"os"
	"runtime/debug"
	"runtime/metrics"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/internal/wait"
)

const (
	sampleInterval      = 3 * time.Second
	minBurstBytes       = 4 << 20 // allocating less than this between two samples leaves too little garbage to matter
	burstEndRateDivisor = 4       // a burst is over when the allocation rate has fallen to a quarter of its peak
)

// Release frees the garbage on the heap, which the Go runtime would return only after minutes, and unmaps the program's own file.
func Release() {
	debug.FreeOSMemory()
	dropExecutablePages()
}

// ReleaseAfterBursts calls Release each time that a burst of allocations has ended, until ctx ends. The start of the process counts as
// a burst. A steady load never causes a call, because the process would need the memory again at once.
func ReleaseAfterBursts(ctx context.Context) {
	allocated := []metrics.Sample{{Name: "/gc/heap/allocs:bytes"}}
	bursts := allocationBurstDetector{peak: minBurstBytes}
	for wait.For(ctx, sampleInterval); ctx.Err() == nil; wait.For(ctx, sampleInterval) {
		metrics.Read(allocated)
		if bursts.hasBurstEnded(allocated[0].Value.Uint64()) {
			Release()
		}
	}
}

// allocationBurstDetector finds the ends of bursts in regular samples of the number of bytes that the process has allocated so far.
type allocationBurstDetector struct {
	lastTotal uint64
	peak      uint64 // the most bytes that were allocated between two samples since the last burst ended
}

func (b *allocationBurstDetector) hasBurstEnded(total uint64) bool {
	recent := total - b.lastTotal
	b.lastTotal = total
	b.peak = max(b.peak, recent)
	if b.peak < minBurstBytes || recent > b.peak/burstEndRateDivisor {
		return false
	}
	b.peak = 0
	return true
}

// dropExecutablePages drops the pages of the executable file from this process. The initialisation of all packages touches tens of megabytes
// that are never used again. The pages stay in the page cache until the kernel needs the memory, and the next access maps them again.
func dropExecutablePages() {
	program, err := os.Readlink("/proc/self/exe")
	if err != nil {
		return
	}
	smaps, _ := os.ReadFile("/proc/self/smaps") // if smaps cannot be read, nothing is unmapped
	var mapping string                          // the first line of the current mapping's entry; empty if the mapping must stay
	for line := range strings.Lines(string(smaps)) {
		switch name, value, _ := strings.Cut(line, " "); {
		case !strings.HasSuffix(name, ":"):
			mapping = line
		case (name == "Anonymous:" || name == "Swap:") && strings.TrimSpace(value) != "0 kB":
			mapping = "" // some pages differ from the file, for example by relocations, and unmapping would undo those changes
		case name == "VmFlags:" && strings.HasSuffix(mapping, " "+program+"\n"): // the last line of an entry
			unmapIfReadOnly(mapping)
		}
	}
}

func unmapIfReadOnly(mapping string) {
	var from, to uintptr
	var permissions string
	if _, err := fmt.Sscanf(mapping, "%x-%x %s", &from, &to, &permissions); err == nil && (permissions == "r-xp" || permissions == "r--p") {
		_, _, _ = unix.Syscall(unix.SYS_MADVISE, from, to-from, unix.MADV_DONTNEED) // madvise fails for locked pages, which then stay mapped
	}
}
