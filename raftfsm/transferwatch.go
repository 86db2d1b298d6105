package raftfsm

import (
	"log/slog"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// transferWatch notices a leader whose raft is stuck in a transfer of leadership and refuses every entry. That can
// happen when leadership is lost during a transfer, and it lasts when the server is elected again (hashicorp/raft issue
// 696). Only a restart clears it, so such a server does not lead again.
type transferWatch struct {
	limit time.Duration // how long raft may still refuse entries after a transfer has ended
	log   *slog.Logger

	mu    sync.Mutex
	under int       // transfers under way
	ended time.Time // when the last one ended
	stuck bool
}

func newTransferWatch(t Timing, log *slog.Logger) *transferWatch {
	return &transferWatch{limit: 2*t.RPC + 4*t.Election, log: log}
}

// watch counts a transfer from before it begins until raft says how it ended.
func (w *transferWatch) watch(begin func() raft.Future) raft.Future {
	w.mu.Lock()
	w.under++
	w.mu.Unlock()
	return watched{begin(), w}
}

type watched struct {
	raft.Future
	of *transferWatch
}

// Error waits for the end of the transfer. It is called once.
func (f watched) Error() error {
	err := f.Future.Error()
	f.of.mu.Lock()
	defer f.of.mu.Unlock()
	f.of.under--
	f.of.ended = time.Now()
	return err
}

// refused notes that raft refused an entry because of a transfer.
func (w *transferWatch) refused(now time.Time) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.under == 0 && now.Sub(w.ended) > w.limit && !w.stuck {
		w.stuck = true
		w.log.Error("raft is stuck after a transfer of leadership and refuses all entries: restart this agent", "ended", now.Sub(w.ended))
	}
}

func (w *transferWatch) isStuck() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.stuck
}
