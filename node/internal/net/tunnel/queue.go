package tunnel

import "sync/atomic"

const (
	minWindow   = 32 << 10 // every tunnel may use that much, whatever the others hold
	firstWindow = 128 << 10
	maxWindow   = 8 << 20
	ackEvery    = minWindow / 2
	maxQueue    = maxWindow + 4*maxData // more than any sender that keeps to its window can send

	sharedBytes = 64 << 20
	share       = 8 // a tunnel may use this fraction of the free part, so that stalled ones leave some to others
)

// Budget is the memory that the tunnels of a node share. The zero value is ready.
type Budget struct{ used atomic.Int64 }

// window returns how many bytes one direction of a tunnel may hold now.
func (b *Budget) window() int {
	return int(min(max((sharedBytes-b.used.Load())/share, minWindow), maxWindow))
}

// queue holds the segments of one direction that are not delivered yet.
type queue struct {
	budget   *Budget
	segments []frame
	first    uint64 // the number of segments[0], which is how many were delivered
	bytes    int
}

// next returns the number of the next segment to be pushed.
func (q *queue) next() uint64 { return q.first + uint64(len(q.segments)) }

func (q *queue) push(f frame) {
	q.segments = append(q.segments, f)
	q.charge(f.cost())
}

// dropBefore forgets the segments with a lower number than n, which is at most next.
func (q *queue) dropBefore(n uint64) {
	for ; q.first < n; q.first++ {
		q.charge(-q.segments[0].cost())
		q.segments[0], q.segments = nil, q.segments[1:]
	}
}

func (q *queue) charge(bytes int) {
	q.bytes += bytes
	q.budget.used.Add(int64(bytes))
}
