// Package logship sends the logs of a node's services to the journal or to a syslog receiver.
//
// It reads the log files that the keeper writes, so no receiver can hold up a service or its start. The files are the queue: beside each log,
// .NAME.sent has the receiver and the position up to which it has the lines. A line is lost only if rotation deletes it before it is sent,
// and is then counted. On a full disk, the lines come from the keeper's memory.
// A connection that breaks, or an agent that is killed, may send the last batch twice.
package logship

import (
	"context"
	"log/slog"
	"net/netip"
	"path/filepath"
	"strings"
	"sync"

	"github.com/isonomia-mesh/isonomia/activate/keeper/logs"
	"github.com/isonomia-mesh/isonomia/model/logging"
	"github.com/isonomia-mesh/isonomia/model/rights"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// Log names the log of a service on this node.
type Log struct{ System, Name string }

// Order says who writes a log, and where its lines go.
type Order struct {
	Service string         `json:"service"` // its name in the model
	Origin  logging.Origin `json:"origin"`
	Logging state.Logging  `json:"logging"`
}

// Config is what a Shipper needs of its node.
type Config struct {
	Dir     string // has a directory of logs for each system
	Allowed func() rights.Allowed
	// IsOfCluster reports whether an address belongs to one of the cluster's machines or containers.
	IsOfCluster func(netip.Addr) bool
	// AskKeeper returns the records after a position that the keeper holds in memory for the log at path.
	AskKeeper func(path string, after logs.Position) logs.Held
	Warn      func(system, service, text string)
	Log       *slog.Logger
}

// Report says how the sending of one log goes.
type Report struct {
	Service       string
	Sent, Dropped uint64 // lines since the service first had a receiver
	Trouble       string // why lines wait, or that some were dropped a short while ago
}

// Shipper has one sender for each log that has a receiver.
type Shipper struct {
	cfg     Config
	running sync.WaitGroup
	ctx     context.Context //nolint:containedctx // senders outlive the calls that add them
	stop    context.CancelFunc

	mu        sync.Mutex // guards what follows, and is taken before a sender's lock
	senders   map[Log]*sender
	temporary map[Log]bool // those that are still written
}

// New returns a Shipper that sends nothing yet. The caller must call Close.
func New(cfg Config) *Shipper {
	s := &Shipper{cfg: cfg, senders: map[Log]*sender{}, temporary: map[Log]bool{}}
	s.ctx, s.stop = context.WithCancel(context.Background())
	return s
}

// Resume goes on with the logs that an earlier agent was sending, also those of services that are gone.
func (s *Shipper) Resume() {
	s.mu.Lock()
	defer s.mu.Unlock()
	files, _ := filepath.Glob(filepath.Join(s.cfg.Dir, "*", ".*"+progressSuffix)) // the pattern is valid
	for _, file := range files {
		log := Log{filepath.Base(filepath.Dir(file)), strings.TrimSuffix(filepath.Base(file)[1:], progressSuffix)}
		if p, ok := loadProgress(file, s.logPath(log)); ok && s.senders[log] == nil {
			s.start(log, p)
		}
	}
}

// Close ends all senders, and waits for them.
func (s *Shipper) Close() {
	s.mu.Lock()
	s.stop()
	s.mu.Unlock()
	s.running.Wait()
}

// Begin has the lines of a log sent from now on, unless that happens already. It does not wait for the receiver.
func (s *Shipper) Begin(log Log, order Order) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.begin(log, order)
	if sender := s.senders[log]; sender != nil && !sender.snapshot().Ended.IsZero() {
		sender.update(order, true)
	}
}

func (s *Shipper) begin(log Log, order Order) {
	if s.senders[log] != nil || !order.Logging.Driver.Sends() {
		return
	}
	p, ok := loadProgress(s.progressPath(log), s.logPath(log))
	if !ok {
		p = progress{Order: order, After: logs.End(s.logPath(log))}
	}
	s.start(log, p)
}

// BeginTemporary has a temporary log sent, whatever Update says. After end, the log is sent to its end and deleted.
func (s *Shipper) BeginTemporary(system string, order Order) (path string, end func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	log := Log{system, logs.TemporaryName()}
	s.temporary[log] = true
	s.begin(log, order)
	return s.logPath(log), func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		if delete(s.temporary, log); s.senders[log] != nil {
			s.senders[log].update(Order{}, false)
		}
	}
}

// Update takes the orders for all logs that an instance on this node writes to. The other logs are sent to their ends.
func (s *Shipper) Update(orders map[Log]Order) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for log, order := range orders {
		s.begin(log, order)
	}
	for log, sender := range s.senders {
		if order, isWritten := orders[log]; !s.temporary[log] {
			sender.update(order, isWritten)
		}
	}
}

// Reports returns a report for each log that has a receiver.
func (s *Shipper) Reports() map[Log]Report {
	s.mu.Lock()
	defer s.mu.Unlock()
	all := map[Log]Report{}
	for log, sender := range s.senders {
		if !logs.IsTemporary(log.Name) { // its counts would soon be gone; events tell of its trouble
			all[log] = sender.report()
		}
	}
	return all
}

func (s *Shipper) logPath(log Log) string {
	return logs.Path(filepath.Join(s.cfg.Dir, log.System), log.Name)
}

func (s *Shipper) progressPath(log Log) string {
	return filepath.Join(s.cfg.Dir, log.System, "."+log.Name+progressSuffix)
}

// start is called with mu held.
func (s *Shipper) start(log Log, p progress) {
	if s.ctx.Err() != nil {
		return
	}
	sender := newSender(s.cfg, s.logPath(log), s.progressPath(log), p)
	s.senders[log] = sender
	s.running.Go(func() {
		defer sender.close()
		for sender.run(s.ctx) && !s.retire(log, sender) {
		}
	})
}

// retire forgets a sender that has finished, unless its log has got a new order meanwhile.
func (s *Shipper) retire(log Log, sender *sender) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if sender.snapshot().Ended.IsZero() {
		return false
	}
	delete(s.senders, log)
	if logs.IsTemporary(log.Name) {
		_ = logs.Remove(s.logPath(log)) // nobody could do more about a failure
	}
	removeProgress(s.progressPath(log))
	return true
}
