package client

import (
	"cmp"
	"context"
	"iter"
	"maps"
	"time"

	"github.com/isonomia-mesh/isonomia/node/api"
)

// overlap is how far before its newest line a broken log is read again. The lines of other nodes may have been missing for
// that long, or their clocks be behind.
const overlap = 2 * time.Minute

// Logs is API.Logs. With a login, a log that is followed continues through another manager when its own fails.
func (c *Client) Logs(ctx context.Context, query api.LogQuery) iter.Seq2[api.LogLine, error] {
	first := c.API.Logs(ctx, query)
	if !query.Follow || c.Login() == nil {
		return first
	}
	return follow(ctx, c, first, func(since time.Time) iter.Seq2[api.LogLine, error] {
		query.Tail, query.Since = -1, since
		return c.API.Logs(ctx, query)
	}, func(l api.LogLine) (string, time.Time) { return l.Node + " " + l.Service + " " + l.Stream, l.At })
}

// Events is API.Events, and continues as Logs does.
func (c *Client) Events(ctx context.Context, query api.EventQuery) iter.Seq2[api.Event, error] {
	first := c.API.Events(ctx, query)
	if !query.Follow || c.Login() == nil {
		return first
	}
	return follow(ctx, c, first, func(time.Time) iter.Seq2[api.Event, error] {
		query.Tail = -1
		return c.API.Events(ctx, query)
	}, func(e api.Event) (string, time.Time) { return e.Node, e.At })
}

// AccessLog is API.AccessLog. With a login, a query that continues an earlier one waits for another manager.
func (c *Client) AccessLog(ctx context.Context, query api.AccessLogQuery) (api.AccessLog, error) {
	log, err := c.API.AccessLog(ctx, query)
	if query.After != "" && c.Login() != nil && isTransient(err) && c.reconnect(ctx) {
		return c.API.AccessLog(ctx, query)
	}
	return log, err
}

// reconnect reports whether a node answers again in time.
func (c *Client) reconnect(ctx context.Context) bool {
	for again := c.newRetry(watchPatience); again.wait(ctx); {
		if _, err := c.API.Version(ctx); !isTransient(err) {
			return true
		}
	}
	return false
}

// follow yields the items of a stream. When that breaks, it resumes with one that overlaps it, and leaves out what it has
// yielded. The items of one source are in order of time.
func follow[T any](ctx context.Context, c *Client, items iter.Seq2[T, error], resume func(since time.Time) iter.Seq2[T, error],
	origin func(T) (source string, at time.Time)) iter.Seq2[T, error] {
	return func(yield func(T, error) bool) {
		var none T
		if _, err := c.API.Version(ctx); err != nil { // a cluster that was never reached is not waited for
			yield(none, err)
			return
		}
		shown, since := map[string]logPlace{}, time.Now()
		var floor time.Time // of the present stream; the first has none
		for again := c.newRetry(watchPatience); ; floor, items = since, resume(since) {
			var broken error
			before, read, opened := maps.Clone(shown), map[string]logPlace{}, time.Now()
			for item, err := range items {
				if broken = err; err != nil {
					break
				}
				source, at := origin(item)
				place := read[source].next(at)
				if read[source] = place; at.Before(floor) || !place.after(before[source]) {
					continue
				}
				if len(shown) == 0 {
					since = at
				} else if at.Sub(since) > overlap {
					since = at.Add(-overlap)
				}
				if place.after(shown[source]) {
					shown[source] = place
				}
				if !yield(item, nil) {
					return
				}
			}
			if time.Since(opened) > lastPause { // it had worked
				again = c.newRetry(watchPatience)
			}
			if !isTransient(broken) || !again.wait(ctx) || !c.reconnect(ctx) {
				yield(none, cmp.Or(ctx.Err(), broken))
				return
			}
			c.note("The connection was lost, and has been restored to a manager node.")
		}
	}
}

// next returns the place of the following line, which has that time.
func (p logPlace) next(at time.Time) logPlace {
	if p.at.Equal(at) {
		return logPlace{at, p.lines + 1}
	}
	return logPlace{at, 1}
}

func (p logPlace) after(other logPlace) bool {
	return cmp.Or(p.at.Compare(other.at), p.lines-other.lines) > 0
}
