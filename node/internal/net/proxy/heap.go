package proxy

import (
	"runtime"
	"runtime/debug"
	"runtime/metrics"
)

const (
	garbageAllowance = 24 << 20
	minGCPercent     = 20
)

// boundGarbage sets the collector's target after each collection. Most of a large heap is the buffers of idle connections,
// and Go's default would double it.
func boundGarbage() {
	live := []metrics.Sample{{Name: "/gc/heap/live:bytes"}}
	metrics.Read(live)
	debug.SetGCPercent(int(max(minGCPercent, 100*garbageAllowance/max(garbageAllowance, live[0].Value.Uint64()))))
	runtime.AddCleanup(new(*byte), func(struct{}) { boundGarbage() }, struct{}{})
}
