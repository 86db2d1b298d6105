package proxy

import (
	"runtime"
	"runtime/debug"
	"runtime/metrics"
)

const (
	maxGarbage   = 24 << 20
	garbageShare = 32 // of the machine's memory
	minGCPercent = 20
)

// boundHeap fits the collector to the machine. Its limit is above what the quotas admit, for near it the collector never rests.
func boundHeap(memory int64) {
	debug.SetMemoryLimit(memory / 2)
	boundGarbage(uint64(min(maxGarbage, memory/garbageShare)))
}

// boundGarbage sets the collector's target after each collection. Most of a large heap is the buffers of idle connections,
// and Go's default would double it.
func boundGarbage(allowance uint64) {
	live := []metrics.Sample{{Name: "/gc/heap/live:bytes"}}
	metrics.Read(live)
	debug.SetGCPercent(int(max(minGCPercent, 100*allowance/max(allowance, live[0].Value.Uint64()))))
	runtime.AddCleanup(new(*byte), func(struct{}) { boundGarbage(allowance) }, struct{}{})
}
