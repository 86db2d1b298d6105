package diskwatch

import (
	"log/slog"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/isonomia-mesh/isonomia/internal/wait"
)

// Disk judges the health of the log's disk by the duration of each write.
//
// A leader whose disk stalls commits nothing, but keeps sending heartbeats, so no election would replace it. raft does
// not notice (hashicorp/raft issues 503 and 614), and cannot step down while its main goroutine waits for the write. So
// the transport of package raftfsm stops sending heartbeats during a stall.
type Disk struct {
	slow      time.Duration // a write that takes longer is a stall
	probation time.Duration // how long after a stall or an error the disk counts as sick
	through   func(write func() error) error
	log       *slog.Logger

	mu     sync.Mutex
	next   uint64
	began  map[uint64]time.Time // writes under way; raft has one or two at a time
	sick   time.Time            // counts as sick until then
	last   time.Duration
	err    error // of the last write that failed
	erred  time.Time
	recent [voteWrites]time.Duration // of the last writes
	told   bool                      // the present stall has been logged
}

// stallAfter is the number of election timeouts after which a write counts as stalled: 2 s on a LAN. Healthy but loaded
// machines can take half of that, and a change of leader would only add load.
const stallAfter = 8

// New returns a Disk for a cluster with the given election timeout. If through is not nil, each write is passed to it.
func New(election time.Duration, through func(write func() error) error, log *slog.Logger) *Disk {
	slow := stallAfter * election
	if through == nil {
		through = func(write func() error) error { return write() }
	}
	return &Disk{slow: slow, probation: slow, through: through, log: log, began: map[uint64]time.Time{}}
}

func (d *Disk) Do(write func() error) error {
	id := d.begin()
	err := d.through(write)
	d.mu.Lock()
	defer d.mu.Unlock()
	now := time.Now()
	d.last = now.Sub(d.began[id])
	delete(d.began, id)
	d.recent[id%voteWrites] = d.last
	if err != nil {
		d.err, d.erred = err, now
	}
	if err != nil || d.last > d.slow {
		d.sick = now.Add(d.probation)
	}
	if d.told {
		d.told = false
		d.log.Warn("the stalled write to disk has finished", "took", d.last, "error", err)
	}
	return err
}

// voteWrites is how often raft writes for one vote: the term, the term of the vote, and the candidate.
const voteWrites = 3

// Typical returns how long a write takes. The fastest recent one counts, so that one slow write changes nothing.
func (d *Disk) Typical() time.Duration {
	d.mu.Lock()
	defer d.mu.Unlock()
	return slices.Min(d.recent[:])
}

func (d *Disk) begin() uint64 {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.next++
	d.began[d.next] = time.Now()
	return d.next
}

// UnderWay returns how long the oldest write under way has taken, or 0.
func (d *Disk) UnderWay() time.Duration {
	d.mu.Lock()
	defer d.mu.Unlock()
	longest := time.Duration(0)
	for _, began := range d.began {
		longest = max(longest, time.Since(began))
	}
	return longest
}

// Stalled reports whether a write has been under way for too long.
func (d *Disk) Stalled() bool {
	took := d.UnderWay()
	if took <= d.slow {
		return false
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if !d.told && len(d.began) > 0 {
		d.told = true
		d.log.Warn("a write to disk is stalled: if this server is the raft leader, it stops responding so that another server takes over", "for", took)
	}
	return true
}

// Healthy reports whether all recent writes ended in time and without errors.
func (d *Disk) Healthy() bool {
	if d.Stalled() {
		return false
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	return !time.Now().Before(d.sick)
}

// Fault returns the error of a recently failed write, or nil.
func (d *Disk) Fault() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.err == nil || time.Since(d.erred) > d.probation {
		return nil
	}
	return d.err
}

func (d *Disk) LastWrite() time.Duration {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.last
}

// Logs is a LogStore whose appends are timed. Deletions are not, but an append that waits for one is.
type Logs struct {
	raft.LogStore
	Disk *Disk
}

func (t Logs) StoreLog(l *raft.Log) error { return t.StoreLogs([]*raft.Log{l}) }

func (t Logs) StoreLogs(logs []*raft.Log) error {
	return t.Disk.Do(func() error { return t.LogStore.StoreLogs(logs) })
}

// Stable is a StableStore (term and vote) whose writes are timed, and do not fail.
//
// raft panics when it cannot store its term, and a full disk must not end the agent. So a failed write is retried until
// it succeeds. Meanwhile raft's main goroutine waits, and the server is silent, which is safe.
type Stable struct {
	raft.StableStore
	Disk *Disk
	Log  *slog.Logger
	Stop <-chan struct{} // closed when raft shuts down
	On   atomic.Bool     // false while raft starts: errors are then returned, and Open fails
}

// Set writes a value.
func (t *Stable) Set(key, value []byte) error {
	return t.persist(func() error { return t.StableStore.Set(key, value) })
}

// SetUint64 writes a number.
func (t *Stable) SetUint64(key []byte, value uint64) error {
	return t.persist(func() error { return t.StableStore.SetUint64(key, value) })
}

func (t *Stable) persist(write func() error) error {
	for pauses := (wait.Backoff{First: 10 * time.Millisecond, Most: time.Second}); ; {
		err := t.Disk.Do(write)
		if err == nil || !t.On.Load() {
			return err
		}
		t.Log.Warn("raft's term or vote cannot be stored: waiting until the disk accepts writes again", "error", err)
		select {
		case <-time.After(pauses.Next()):
		case <-t.Stop:
			// raft is shutting down, and no return value is safe. An error makes raft panic, and nil lets it cast a
			// vote that is not stored. So its goroutine ends here; its deferred calls refuse the request.
			runtime.Goexit()
		}
	}
}
