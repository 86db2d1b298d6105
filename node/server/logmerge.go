package server

import (
	"bufio"
	"cmp"
	"context"
	"io"
	"iter"
	"math"
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/activate/keeper/logs"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/cluster"
	"github.com/isonomia-mesh/isonomia/node/rpc"
)

const (
	// tailAllLines is the tail with which clients ask for a whole log. Such an answer is passed on line by line, so it may have any size.
	tailAllLines = math.MaxInt32
	// maxTailBytes limits the log bytes that one node contributes to a limited tail, which is assembled in memory.
	maxTailBytes = 256 << 20
	// maxLogLineJSONBytes limits one log line encoded as JSON, in which escaping may turn one byte into six.
	maxLogLineJSONBytes = 8 * logs.MaxWhole

	logLineTimeout   = 10 * time.Second // how long to wait for a node's next line
	logSearchTimeout = 2 * time.Minute  // how long to wait for a node's next line during a search, which may read the whole log
)

type logLines = iter.Seq[api.LogLine]

// fetchPeerLogs asks the other nodes for their log lines. It calls missing with the name of each node that does not answer, or later stops halfway.
// The requests end with ctx.
func (n *streams) fetchPeerLogs(ctx context.Context, q logQuery, missing func(node string)) (all []logLines) {
	s := n.cluster.State()
	for _, a := range rpc.Each(n.others(s, q.node), func(id string) (logLines, error) {
		if s.Nodes.At(id).Down {
			return nil, cluster.ErrNodeIsDown
		}
		return n.fetchPeerLog(ctx, id, s.NodeName(id), q, missing)
	}) {
		if a.Err != nil {
			n.log.Debug("cannot fetch a service's log from another node", "node", s.NodeName(a.Node), "err", a.Err)
			missing(s.NodeName(a.Node))
			continue
		}
		all = append(all, a.Value)
	}
	return all
}

func (n *streams) fetchPeerLog(ctx context.Context, id, name string, q logQuery, missing func(node string)) (logLines, error) {
	lineWithin := logLineTimeout
	if q.searches() {
		lineWithin = logSearchTimeout
	}
	ctx, cancel := context.WithCancel(ctx)
	silence := time.AfterFunc(n.patience(id)+n.cluster.Raft.Slack(id), cancel)
	defer silence.Stop()
	resp, err := rpc.Open(ctx, callLogs.WithQuery(q.values(name)), n.cluster.Peers, id, rpc.None{}) //nolint:bodyclose // closed when its lines are read, or by the end of ctx
	if err != nil {
		return nil, err
	}
	return func(yield func(api.LogLine) bool) {
		defer resp.Body.Close()
		body := &io.LimitedReader{R: resp.Body, N: math.MaxInt64}
		if q.tail < tailAllLines && q.cursor.Of(name).IsEmpty() {
			body.N = maxTailBytes
		}
		in := bufio.NewScanner(body)
		in.Buffer(nil, maxLogLineJSONBytes)
		scan := func() bool { // the timer runs only while reading, so a slow client does not count against the node
			silence.Reset(lineWithin)
			defer silence.Stop()
			return in.Scan()
		}
		for scan() {
			if l, ok := q.parsePeerLine(in.Bytes(), name); ok && !yield(l) {
				return
			}
		}
		if in.Err() != nil || body.N == 0 {
			missing(name)
		}
	}, nil
}

// mergeLogs joins the logs of several nodes in order of time. The lines of each keep their order. Unless future is zero,
// lines that are later than it count as the oldest, because the clock has been set back since.
func mergeLogs(all []logLines, future time.Time) logLines {
	switch len(all) {
	case 0:
		return slices.Values([]api.LogLine{})
	case 1:
		return all[0]
	}
	timeOf := func(l api.LogLine) time.Time {
		if !future.IsZero() && l.At.After(future) {
			return l.At.AddDate(-1000, 0, 0)
		}
		return l.At
	}
	return func(yield func(api.LogLine) bool) {
		next, stop := iter.Pull(mergeLogs(all[len(all)/2:], future))
		defer stop()
		b, ok := next()
		for a := range mergeLogs(all[:len(all)/2], future) {
			for ; ok && cmp.Or(timeOf(b).Compare(timeOf(a)), cmp.Compare(b.Node, a.Node)) < 0; b, ok = next() {
				if !yield(b) {
					return
				}
			}
			if !yield(a) {
				return
			}
		}
		for ok && yield(b) {
			b, ok = next()
		}
	}
}

// tailOf returns the lines that q.tail asks for, and then the marks. The lines after the reader's cursor all pass, and are not counted.
func (q logQuery) tailOf(s *state.State, all logLines) logLines {
	if q.tail >= tailAllLines {
		return all
	}
	return func(yield func(api.LogLine) bool) {
		var last, marks []api.LogLine
		isWanted := true
		counted := func(count func(api.LogLine) bool) {
			all(func(l api.LogLine) bool {
				switch _, isResumed := q.cursor.PositionIn(l); {
				case l.IsMark():
					marks = append(marks, l)
				case isResumed:
					isWanted = yield(l)
				default:
					return count(l)
				}
				return isWanted
			})
		}
		if q.containers {
			last = lastLinesOfEachContainer(s, q, counted)
		} else {
			last = lastLines(counted, q.tail)
		}
		if isWanted {
			slices.Values(append(last, marks...))(yield)
		}
	}
}

func lastLines(all logLines, n int) (last []api.LogLine) {
	for l := range all {
		if last = append(last, l); len(last) > n {
			last = last[1:]
		}
	}
	return last
}

// sendAllLines sends lines that are already available, without flushing each. It sends the HTTP header first: reading the lines may take a while.
func sendAllLines[T any](l *lines, all iter.Seq[T]) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if err := l.rc.Flush(); err != nil {
		return err
	}
	for line := range all {
		if err := l.enc.Encode(line); err != nil {
			return err
		}
	}
	return l.rc.Flush()
}
