package raftfsm

import (
	"context"
	"errors"
	"sync"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// Limits on the proposals that a leader remembers.
const (
	maxCallsUnderWay = 1024
	maxCallsDone     = 1024
)

var errBusy = errors.New("too many changes to the cluster state are in progress")

// calls holds the proposals in flight on this node and the most recently finished ones. A retry of one of them gets the
// same outcome, so a leader writes each request only once.
type calls struct {
	mu      sync.Mutex
	byID    map[requestID]*call
	done    []requestID // oldest first
	running int
}

// call is one proposal. results and err are set before done is closed.
type call struct {
	done    chan struct{}
	results []state.Result
	err     error
}

func (c *call) wait(ctx context.Context) ([]state.Result, error) {
	select {
	case <-c.done:
		return c.results, c.err
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

func (c *calls) init() { c.byID = map[requestID]*call{} }

// join returns the call for a request, and reports whether the call is new. The caller must carry out a new call.
func (c *calls) join(id requestID) (*call, bool, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if have, ok := c.byID[id]; ok {
		return have, false, nil
	}
	if c.running >= maxCallsUnderWay {
		return nil, false, errBusy
	}
	c.running++
	fresh := &call{done: make(chan struct{})}
	c.byID[id] = fresh
	return fresh, true, nil
}

// finish records the outcome of a call. A failed call is forgotten, so that a retry starts a new one.
func (c *calls) finish(id requestID, results []state.Result, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	done := c.byID[id]
	done.results, done.err = results, err
	if err != nil {
		delete(c.byID, id)
	} else {
		c.done = append(c.done, id)
	}
	if len(c.done) > maxCallsDone {
		delete(c.byID, c.done[0])
		c.done = c.done[1:]
	}
	close(done.done)
	c.running--
}

func (c *calls) underWay() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.running
}
