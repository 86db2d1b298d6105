package repository

import (
	"runtime/debug"
	"sync"
)

// packingGCPercent applies while packs are written. Most of the heap is then their buffers, which cost the collector
// nothing to scan, and for which Go's default would allow as much garbage again.
const packingGCPercent = 20

var packing struct {
	sync.Mutex
	packers      int
	usualPercent int
}

// boundGarbage lowers the collector's target of the whole process, until each caller has called release.
func boundGarbage() (release func()) {
	packing.Lock()
	defer packing.Unlock()
	if packing.packers++; packing.packers == 1 {
		packing.usualPercent = debug.SetGCPercent(packingGCPercent)
	}
	return sync.OnceFunc(func() {
		packing.Lock()
		defer packing.Unlock()
		if packing.packers--; packing.packers == 0 {
			debug.SetGCPercent(packing.usualPercent)
		}
	})
}
