package tunnel

import "sync/atomic"

const (
	minWindowBytes     = 32 << 10 // bytes that every tunnel may buffer, however much the other tunnels use
	initialWindowBytes = 128 << 10
	maxWindowBytes     = 8 << 20
	ackThresholdBytes  = minWindowBytes / 2
	maxQueueBytes      = maxWindowBytes + 4*maxFrameDataBytes // limit of the receive queue; more than a sender that respects its window can have in flight

	totalBufferBudgetBytes = 64 << 20
	freeBudgetDivisor      = 8 // a tunnel may use 1/8 of the free budget, so that stalled tunnels leave some memory to the others
)

// Budget limits the buffer memory that all tunnels of a node share. The zero value is ready to use.
type Budget struct{ used atomic.Int64 }

// allowedWindowBytes returns how many bytes one direction of a tunnel may buffer now.
func (b *Budget) allowedWindowBytes() int {
	return int(min(max((totalBufferBudgetBytes-b.used.Load())/freeBudgetDivisor, minWindowBytes), maxWindowBytes))
}

type segmentQueue struct {
	budget   *Budget
	segments []frame
	first    uint64 // sequence number of segments[0], which equals the number of delivered segments
	bytes    int
}

func (q *segmentQueue) nextSequenceNumber() uint64 { return q.first + uint64(len(q.segments)) }

func (q *segmentQueue) push(f frame) {
	q.segments = append(q.segments, f)
	q.addToBudgetUsage(f.memoryCost())
}

// dropBefore removes the segments whose sequence number is below n. n must be at most q.nextSequenceNumber().
func (q *segmentQueue) dropBefore(n uint64) {
	for ; q.first < n; q.first++ {
		q.addToBudgetUsage(-q.segments[0].memoryCost())
		q.segments[0], q.segments = nil, q.segments[1:]
	}
}

func (q *segmentQueue) addToBudgetUsage(bytes int) {
	q.bytes += bytes
	q.budget.used.Add(int64(bytes))
}
