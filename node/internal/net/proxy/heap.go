package proxy

import (
	"runtime"
	"runtime/debug"
	"runtime/metrics"
)

const (
	maxGarbageBytes      = 24 << 20
	garbageMemoryDivisor = 32 // garbage may take at most 1/32 of the machine's memory
	minGCPercent         = 20
)

// tuneGC fits the garbage collector to the machine's memory. The memory limit is above what the quotas allow, because near the limit the collector
// runs constantly.
func tuneGC(memory int64) {
	debug.SetMemoryLimit(memory / 2)
	limitGarbage(uint64(min(maxGarbageBytes, memory/garbageMemoryDivisor)))
}

// limitGarbage resets GOGC after each collection, so that garbage stays near allowance bytes. A large heap is mostly buffers of idle connections, and
// Go's default would double it.
func limitGarbage(allowance uint64) {
	live := []metrics.Sample{{Name: "/gc/heap/live:bytes"}}
	metrics.Read(live)
	debug.SetGCPercent(int(max(minGCPercent, 100*allowance/max(allowance, live[0].Value.Uint64()))))
	runtime.AddCleanup(new(*byte), func(struct{}) { limitGarbage(allowance) }, struct{}{})
}
