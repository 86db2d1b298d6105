package client

import (
	"cmp"
	"context"
	"fmt"
	"iter"
	"maps"
	"time"

	"github.com/isonomia-mesh/isonomia/node/api"
)

// logResumeOverlap is how far before its newest line an interrupted log stream is read again. Lines from other nodes may arrive that late, or those
// nodes' clocks may be behind.
const logResumeOverlap = 2 * time.Minute

// Logs is like API.Logs. A followed log continues when the node's agent is back, and with a login, through another manager.
func (c *Client) Logs(ctx context.Context, query api.LogQuery) iter.Seq2[api.LogLine, error] {
	if !query.Follow {
		return c.API.Logs(ctx, query)
	}
	missingSince := map[string]time.Time{}
	resume := func(since time.Time) (iter.Seq2[api.LogLine, error], time.Time) {
		for _, at := range missingSince { // the lines of such a node are older than the newest of the others
			if at = at.Add(-logResumeOverlap); at.Before(since) {
				since = at
			}
		}
		query.Tail, query.Since = -1, since
		return c.API.Logs(ctx, query), since
	}
	return followStream(ctx, c, c.API.Logs(ctx, query), resume, func(l api.LogLine) (string, time.Time) {
		switch l.Gap {
		case "":
			return fmt.Sprint(l.Node, " ", l.Service, " ", l.Index, " ", l.Stream), l.At
		case api.GapBegins:
			missingSince[l.Node] = cmp.Or(missingSince[l.Node], l.At)
		default:
			delete(missingSince, l.Node)
		}
		return "", time.Time{}
	})
}

// Events is like API.Events. With a login, a followed stream continues through another manager if the current one fails.
func (c *Client) Events(ctx context.Context, query api.EventQuery) iter.Seq2[api.Event, error] {
	first := c.API.Events(ctx, query)
	if !query.Follow || c.Login() == nil {
		return first
	}
	return followStream(ctx, c, first, func(since time.Time) (iter.Seq2[api.Event, error], time.Time) {
		query.Tail = -1
		return c.API.Events(ctx, query), since
	}, func(e api.Event) (string, time.Time) { return e.Node, e.At })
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

// followStream yields the items of a stream. If the stream breaks, it resumes with an overlapping stream, and skips the items that it has already
// yielded. The items from each source must be ordered by time. An item without a time is always yielded. resume may begin earlier than it is asked to.
func followStream[T any](ctx context.Context, c *Client, items iter.Seq2[T, error], resume func(since time.Time) (_ iter.Seq2[T, error], from time.Time),
	origin func(T) (source string, at time.Time)) iter.Seq2[T, error] {
	return func(yield func(T, error) bool) {
		var none T
		if _, err := c.API.Version(ctx); err != nil { // fail at once if the cluster was never reachable
			yield(none, err)
			return
		}
		shown, since := map[string]api.LogPosition{}, time.Now()
		var floor time.Time // the start time of the current stream; zero for the first
		oldest := since     // older items were not asked for
		for again := c.newBackoff(nodeReconnectTimeout); ; items, floor = resume(since) {
			var broken error
			before, read, opened := maps.Clone(shown), map[string]api.LogPosition{}, time.Now()
			for item, err := range items {
				if broken = err; err != nil {
					break
				}
				source, at := origin(item)
				if at.IsZero() {
					if !yield(item, nil) {
						return
					}
					continue
				}
				place := read[source].Next(at)
				if read[source] = place; at.Before(floor) || !floor.IsZero() && at.Before(oldest) || !place.IsAfter(before[source]) {
					continue
				}
				if len(shown) == 0 {
					if since = at; at.Before(oldest) {
						oldest = at
					}
				} else if at.Sub(since) > logResumeOverlap {
					since = at.Add(-logResumeOverlap)
				}
				if place.IsAfter(shown[source]) {
					shown[source] = place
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
			c.showNote("The connection was lost, and has been restored.")
		}
	}
}
