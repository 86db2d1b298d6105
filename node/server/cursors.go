package server

import (
	"cmp"
	"maps"
	"net/http"
	"net/url"
	"sync"
	"time"
)

// streamCursorParam is the query parameter that starts a followed stream after a time on the node's own clock. Earlier releases ignore it.
const streamCursorParam = "after"

// streamCursors has the time of the newest event from each node. A followed stream resumes at that time, so that it misses no event that was
// written while the stream was being opened, or was broken.
type streamCursors struct {
	mu     sync.Mutex
	newest map[string]time.Time // by node name
	began  time.Time            // cursor for nodes that have sent no line; if zero, each node starts at its current time
}

func newStreamCursors(tail int) *streamCursors {
	c := &streamCursors{newest: map[string]time.Time{}}
	if tail > 0 { // set the start time only if past lines are wanted (tail), because a node whose clock is ahead would send old lines
		c.began = time.Now()
	}
	return c
}

func (c *streamCursors) advance(node string, at time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if at.After(c.newest[node]) {
		c.newest[node] = at
	}
}

func (c *streamCursors) cursorOfNode(node string) time.Time {
	c.mu.Lock()
	defer c.mu.Unlock()
	return cmp.Or(c.newest[node], c.began)
}

// resumeCall returns the call with which to follow a node from its cursor.
func (c *streamCursors) resumeCall(call jsonLinesCall, query url.Values) func(node string) jsonLinesCall {
	return func(node string) jsonLinesCall {
		v := maps.Clone(query)
		v.Set(streamCursorParam, c.cursorOfNode(node).Format(time.RFC3339Nano))
		return call.WithQuery(v)
	}
}

// streamResumeTime returns the cursor's time, or the present time if the cursor is zero or in the future.
func streamResumeTime(cursor, present time.Time) time.Time {
	if cursor.IsZero() || cursor.After(present) {
		return present
	}
	return cursor
}

// streamCursorOfRequest returns the cursor of another node's request; zero if it has none.
func streamCursorOfRequest(r *http.Request) time.Time {
	at, _ := timeParam(r, streamCursorParam)
	return at
}
