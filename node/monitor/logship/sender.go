package logship

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/isonomia-mesh/isonomia/activate/keeper/logs"
	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/logging"
)

const (
	pollEvery = 200 * time.Millisecond
	// troubleAfter is how long lines may wait before a person is told. A receiver that restarts takes less.
	troubleAfter = 10 * time.Second
	// lossShownFor is how long dropped lines count as trouble.
	lossShownFor = 10 * time.Minute
	// lingerFor is how long a log is watched after its last instance has gone, because a program may outlive its instance in State.
	lingerFor = time.Minute
	// giveUpAfter is how long the last lines of a service that is gone wait for their receiver.
	giveUpAfter = 24 * time.Hour
	// shutdownPatience is how long a batch may take once the agent stops. Its successor would send the batch again.
	shutdownPatience = time.Second
)

// sender sends one log.
type sender struct {
	cfg                Config
	logPath, savedPath string

	// Owned by run.
	cursor *logs.Cursor
	batch  batch
	untold logs.Missed // the receiver has not been told of these yet

	// Owned by the one delivery that is under way.
	conn    *connection
	connFor Order

	mu           sync.Mutex // guards what follows
	progress     progress
	isChanged    bool // progress differs from its file
	waitingSince time.Time
	obstacle     error // why the last try has failed
	isReported   bool  // an event has told of the wait
	lastLoss     time.Time
	recentLoss   logs.Missed
}

func newSender(cfg Config, logPath, savedPath string, p progress) *sender {
	s := &sender{cfg: cfg, logPath: logPath, savedPath: savedPath, progress: p, isChanged: true, cursor: logs.NewCursor(logPath, p.After)}
	s.cursor.AskKeeper = func(after logs.Position) logs.Held { return cfg.AskKeeper(logPath, after) }
	if p.Ended.IsZero() {
		_ = os.MkdirAll(filepath.Dir(logPath), 0o755) // save tries again, once a start has made the directory
	}
	s.save()
	return s
}

func (s *sender) close() {
	s.cursor.Close()
	s.disconnect()
}

func (s *sender) snapshot() progress {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.progress
}

// update takes the newest order. Lines that still wait go to the new receiver, so correcting an address loses nothing.
func (s *sender) update(order Order, isWritten bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	p, before := &s.progress, s.progress
	switch {
	case order.Logging.Driver.Sends():
		if order != p.Order {
			s.obstacle = nil
		}
		p.Order, p.Ended, p.Last = order, time.Time{}, 0
	case p.Ended.IsZero():
		p.Ended = time.Now()
	}
	if isWritten && !p.Ended.IsZero() && p.Last == 0 {
		p.Last = max(logs.End(s.logPath), 1)
	}
	s.isChanged = s.isChanged || *p != before
}

func (s *sender) save() {
	s.mu.Lock()
	p, isChanged := s.progress, s.isChanged
	s.isChanged = false
	s.mu.Unlock()
	if isChanged && p.save(s.savedPath) != nil {
		s.mu.Lock()
		s.isChanged = true
		s.mu.Unlock()
	}
}

// run sends until ctx ends, or until nothing is left of a log that has no instance with a receiver. It reports whether the latter is the case.
func (s *sender) run(ctx context.Context) (hasFinished bool) {
	for ctx.Err() == nil {
		s.watchFiles()
		s.fill()
		switch ended := s.snapshot().Ended; {
		case s.batch.isReady():
			if !s.sendBatch(ctx) {
				return ctx.Err() == nil
			}
		case len(s.batch.records) == 0 && !ended.IsZero() && time.Since(ended) > lingerFor:
			return true
		default:
			wait.For(ctx, pollEvery)
		}
	}
	s.save()
	return false
}

// watchFiles keeps up with the log's rotation, and saves the progress.
func (s *sender) watchFiles() {
	if err := s.cursor.Refresh(); err != nil {
		s.cfg.Log.Debug("cannot open a service's log to send it", "log", s.logPath, "err", err)
	}
	s.countMissed()
	s.save()
}

func (s *sender) countMissed() {
	if missed := s.cursor.TakeMissed(); missed != (logs.Missed{}) {
		s.untold = sumOf(s.untold, missed)
		s.countLoss(missed)
	}
}

// fill reads records into the batch, until it is full or the log has no more.
func (s *sender) fill() {
	defer s.countMissed()
	for last := s.snapshot().Last; !s.batch.isFull(); {
		l, err := s.cursor.Next()
		if err != nil {
			if !errors.Is(err, io.EOF) {
				s.cfg.Log.Debug("cannot read a service's log to send it", "log", s.logPath, "err", err)
			}
			return
		}
		if last == 0 || l.End <= last {
			s.batch.add(l)
		}
	}
}

// sendBatch returns false if ctx has ended first, or if the batch is given up.
func (s *sender) sendBatch(ctx context.Context) bool {
	entries, droppedByKeeper := s.batch.entries()
	lines, position := countLines(entries), s.cursor.Position()
	if s.untold != (logs.Missed{}) {
		note := logging.Entry{At: time.Now(), Severity: logging.Loss, Text: lossPrefix + s.untold.String() + " were deleted from the node's log before they could be sent"}
		entries, s.untold = append([]logging.Entry{note}, entries...), logs.Missed{}
	}
	if len(entries) > 0 && !s.awaitDelivery(ctx, entries) {
		return false
	}
	if droppedByKeeper > 0 {
		s.countLoss(logs.Missed{Lines: droppedByKeeper})
	}
	s.batch = batch{}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.progress.After, s.isChanged = position, true
	s.progress.Sent += lines
	return true
}

func countLines(entries []logging.Entry) (n uint64) {
	for _, e := range entries {
		if e.Severity != logging.Loss {
			n++
		}
	}
	return n
}

// awaitDelivery keeps watching the files while the receiver takes its time.
func (s *sender) awaitDelivery(ctx context.Context, entries []logging.Entry) (isDelivered bool) {
	s.setWaiting(time.Now())
	for len(entries) > 0 {
		order := s.snapshot().Order
		delivery, cancel := context.WithCancel(context.WithoutCancel(ctx))
		left := make(chan []logging.Entry, 1)
		go func() { left <- s.deliver(delivery, order, entries) }()
		entries = s.superviseDelivery(ctx, order, left, cancel)
		cancel()
		if len(entries) > 0 && (ctx.Err() != nil || s.givesUp()) {
			return false
		}
	}
	s.setWaiting(time.Time{})
	return true
}

// superviseDelivery returns what a delivery has left. It cancels the delivery if that has become pointless.
func (s *sender) superviseDelivery(ctx context.Context, order Order, left <-chan []logging.Entry, cancel func()) []logging.Entry {
	tick := time.NewTicker(pollEvery)
	defer tick.Stop()
	for {
		select {
		case rest := <-left:
			return rest
		case <-ctx.Done():
			defer time.AfterFunc(shutdownPatience, cancel).Stop()
			return <-left
		case <-tick.C:
			s.watchFiles()
			s.reportWait()
			if s.snapshot().Order != order || s.hasWaitedInVain() {
				cancel()
			}
		}
	}
}

// hasWaitedInVain reports whether the service is gone, and either that was long ago or a person has deleted its log.
func (s *sender) hasWaitedInVain() bool {
	ended := s.snapshot().Ended
	if ended.IsZero() {
		return false
	}
	_, err := os.Stat(s.logPath)
	return time.Since(ended) > giveUpAfter || time.Since(ended) > troubleAfter && errors.Is(err, os.ErrNotExist)
}

func (s *sender) givesUp() bool {
	if !s.hasWaitedInVain() {
		return false
	}
	s.warn("the last log lines of the service were not sent, and the node has stopped trying")
	return true
}

// deliver tries until the receiver has all entries, or ctx ends. It returns those that are left.
func (s *sender) deliver(ctx context.Context, order Order, entries []logging.Entry) []logging.Entry {
	for retry := (wait.Backoff{First: 100 * time.Millisecond, Most: 3 * time.Second}); ; {
		err := s.connect(ctx, order)
		if err == nil {
			s.setObstacle(nil)
			var sent int
			sent, err = s.conn.send(ctx, entries)
			entries = entries[sent:]
		}
		if s.setObstacle(err); err == nil {
			return nil
		}
		if s.disconnect(); retry.Wait(ctx) != nil {
			return entries
		}
	}
}

func (s *sender) connect(ctx context.Context, order Order) (err error) {
	if s.conn != nil && s.connFor == order && !s.conn.isClosedByPeer() {
		return nil
	}
	s.disconnect()
	s.conn, err = dial(ctx, s.cfg, order)
	s.connFor = order
	return err
}

func (s *sender) disconnect() {
	if s.conn != nil {
		s.conn.close()
		s.conn = nil
	}
}

func (s *sender) setObstacle(err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.obstacle = err
}

func (s *sender) setWaiting(since time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.waitingSince, s.isReported = since, false
}

// reportWait emits one event for each long wait.
func (s *sender) reportWait() {
	s.mu.Lock()
	text := s.describeWait()
	isNews := text != "" && !s.isReported
	s.isReported = s.isReported || isNews
	s.mu.Unlock()
	if isNews {
		s.warn(text)
	}
}

// describeWait is called with mu held.
func (s *sender) describeWait() string {
	_, isRefused := errors.AsType[*refusal](s.obstacle)
	if s.waitingSince.IsZero() || time.Since(s.waitingSince) < troubleAfter && !isRefused {
		return ""
	}
	settings, _ := logging.Parse(s.progress.Order.Logging) // if that fails, the obstacle says so
	why := "the receiver does not take them"
	if s.obstacle != nil {
		why = s.obstacle.Error()
	}
	return fmt.Sprintf("log lines for %s wait on the node: %s", settings.Receiver(), why)
}

func (s *sender) countLoss(missed logs.Missed) {
	s.mu.Lock()
	isNews := time.Since(s.lastLoss) > lossShownFor
	if isNews {
		s.recentLoss = logs.Missed{}
	}
	s.recentLoss, s.lastLoss, s.isChanged = sumOf(s.recentLoss, missed), time.Now(), true
	s.progress.Dropped += max(missed.Lines, 1)
	s.mu.Unlock()
	if isNews {
		s.warn("log lines are being dropped before they are sent; isonomia status counts them")
	}
}

func (s *sender) warn(text string) {
	order := s.snapshot().Order
	s.cfg.Warn(order.Origin.Project, order.Service, text)
}

func (s *sender) report() Report {
	s.mu.Lock()
	defer s.mu.Unlock()
	r := Report{Service: s.progress.Order.Service, Sent: s.progress.Sent, Dropped: s.progress.Dropped, Trouble: s.describeWait()}
	if time.Since(s.lastLoss) <= lossShownFor {
		if r.Trouble != "" {
			r.Trouble += "; "
		}
		r.Trouble += s.recentLoss.String() + " were dropped before they could be sent"
	}
	return r
}

func sumOf(a, b logs.Missed) logs.Missed {
	return logs.Missed{Lines: a.Lines + b.Lines, AndMore: a.AndMore || b.AndMore}
}
