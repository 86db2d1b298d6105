package client

import (
	"cmp"
	"context"
	"iter"
	"maps"
	"time"

	"github.com/isonomia-mesh/isonomia/node/api"
)

// eventResumeOverlap is how far before its newest event an interrupted stream is read again. Events from other nodes may arrive that late, or those
// nodes' clocks may be behind.
const eventResumeOverlap = 2 * time.Minute

// Logs is like API.Logs. A followed log continues when the node's agent is back, and with a login, through another manager.
func (c *Client) Logs(ctx context.Context, query api.LogQuery) iter.Seq2[api.LogLine, error] {
	if !query.Follow {
		return c.API.Logs(ctx, query)
	}
	query.Cursor = cmp.Or(query.Cursor, &api.LogCursor{})
	return repeatWhenBroken(ctx, c, c.API.Logs(ctx, query))
}

// LogEnds returns a cursor at the present ends of the logs of a query. If they cannot be read, it is at their beginnings.
func (c *Client) LogEnds(ctx context.Context, query api.LogQuery) *api.LogCursor {
	query.Tail, query.Cursor = 1, &api.LogCursor{} // a node that is not upgraded yet tells its end only by its last line
	for range c.API.Logs(ctx, query) {             //nolint:revive,errcheck // reading moves the cursor, and a log that fails keeps it at its beginning
	}
	return query.Cursor
}

// Events is like API.Events. With a login, a followed stream continues through another manager if the current one fails.
func (c *Client) Events(ctx context.Context, query api.EventQuery) iter.Seq2[api.Event, error] {
	first := c.API.Events(ctx, query)
	if !query.Follow || c.Login() == nil {
		return first
	}
	return followEvents(ctx, c, first, func() iter.Seq2[api.Event, error] {
		query.Tail = -1
		return c.API.Events(ctx, query)
	})
}

// AccessLog is like API.AccessLog. With a login, a query that continues an earlier one is retried through another manager if it fails.
func (c *Client) AccessLog(ctx context.Context, query api.AccessLogQuery) (api.AccessLog, error) {
	log, err := c.API.AccessLog(ctx, query)
	if query.After != "" && c.Login() != nil && isTransient(err) && c.reconnect(ctx) {
		return c.API.AccessLog(ctx, query)
	}
	return log, err
}

// reconnect waits up to nodeReconnectTimeout for a node to answer again, and reports whether one did.
func (c *Client) reconnect(ctx context.Context) bool {
	for again := c.newBackoff(nodeReconnectTimeout); again.wait(ctx); {
		if _, err := c.API.Version(ctx); !isTransient(err) {
			return true
		}
	}
	return false
}

// repeatWhenBroken yields the items of a stream, and ranges over it again after each lost connection.
func repeatWhenBroken[T any](ctx context.Context, c *Client, items iter.Seq2[T, error]) iter.Seq2[T, error] {
	return func(yield func(T, error) bool) {
		var none T
		if _, err := c.API.Version(ctx); err != nil { // fail at once if the cluster was never reachable
			yield(none, err)
			return
		}
		for again := c.newBackoff(nodeReconnectTimeout); ; c.showNote("The connection was lost, and has been restored.") {
			var broken error
			opened := time.Now()
			for item, err := range items {
				if broken = err; err != nil {
					break
				}
				if !yield(item, nil) {
					return
				}
			}
			if time.Since(opened) > maxRetryDelay { // the stream worked for a while, so restart the retry timeout
				again = c.newBackoff(nodeReconnectTimeout)
			}
			if !isTransient(broken) || !again.wait(ctx) || !c.reconnect(ctx) {
				yield(none, cmp.Or(ctx.Err(), broken))
				return
			}
		}
	}
}

// eventPosition is a place among the events of one node: a time, and how many events with exactly that time have been seen.
type eventPosition struct {
	at    time.Time
	count int
}

func (p eventPosition) next(at time.Time) eventPosition {
	if p.at.Equal(at) {
		return eventPosition{at, p.count + 1}
	}
	return eventPosition{at, 1}
}

func (p eventPosition) isAfter(other eventPosition) bool {
	return cmp.Or(p.at.Compare(other.at), p.count-other.count) > 0
}

// followEvents yields the events of a stream. If the stream breaks, it resumes with an overlapping stream, and skips the events that it has already
// yielded. The events of each node must be ordered by time.
func followEvents(ctx context.Context, c *Client, items iter.Seq2[api.Event, error], resume func() iter.Seq2[api.Event, error]) iter.Seq2[api.Event, error] {
	shown, since := map[string]eventPosition{}, time.Now()
	var floor time.Time // the start time of the current stream; zero for the first
	oldest := since     // older items were not asked for
	return repeatWhenBroken(ctx, c, func(yield func(api.Event, error) bool) {
		defer func() { items, floor = resume(), since }()
		before, read := maps.Clone(shown), map[string]eventPosition{}
		for item, err := range items {
			if err != nil {
				yield(item, err)
				return
			}
			source, at := item.Node, item.At
			place := read[source].next(at)
			if read[source] = place; at.Before(floor) || !floor.IsZero() && at.Before(oldest) || !place.isAfter(before[source]) {
				continue
			}
			if len(shown) == 0 {
				if since = at; at.Before(oldest) {
					oldest = at
				}
			} else if at.Sub(since) > eventResumeOverlap {
				since = at.Add(-eventResumeOverlap)
			}
			if place.isAfter(shown[source]) {
				shown[source] = place
			}
			if !yield(item, nil) {
				return
			}
		}
	})
}
