package repository

import (
	"runtime/debug"
	"sync"
)

// packingGCPercent is the GOGC value while packs are written. The heap then consists mostly of pack buffers, which are free to scan, and Go's default
// would let it grow to twice their size.
const packingGCPercent = 20

var gcOverride struct {
	sync.Mutex
	packers      int
	usualPercent int
}

// lowerGCPercent makes the garbage collector run more often, for the whole process, until every caller has called release.
func lowerGCPercent() (release func()) {
	gcOverride.Lock()
	defer gcOverride.Unlock()
	if gcOverride.packers++; gcOverride.packers == 1 {
		gcOverride.usualPercent = debug.SetGCPercent(packingGCPercent)
	}
	return sync.OnceFunc(func() {
		gcOverride.Lock()
		defer gcOverride.Unlock()
		if gcOverride.packers--; gcOverride.packers == 0 {
			debug.SetGCPercent(gcOverride.usualPercent)
		}
	})
}
