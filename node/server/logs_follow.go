package server

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/rpc"
)

// This file follows the logs of all nodes. If the stream of a node breaks, it is opened again a little before its last lines, and what has
// been passed on already is left out.

const (
	// logResumeParam is NAME@TIME for each log that is to be read from a later time than streamCursorParam. Earlier releases ignore it.
	logResumeParam = "resume"
	// followsAfterHeader has the time, by the answering node's clock, after which its lines are sent.
	followsAfterHeader = "Isonomia-Follows-After"
	// maxLogDisorder is how much older a line may be than the one before it, because each stream waits for the disk on its own.
	maxLogDisorder = 5 * time.Second

	peerLogRetryPause = time.Second
)

// logStart says after which time the logs of a node are followed.
type logStart struct {
	after time.Time            // zero: the present
	byLog map[string]time.Time // later times for some logs
}

func logStartOfRequest(r *http.Request) logStart {
	start := logStart{after: streamResumeTime(streamCursorOfRequest(r), time.Now()), byLog: map[string]time.Time{}}
	for _, text := range r.URL.Query()[logResumeParam] {
		if name, when, ok := strings.CutLast(text, "@"); ok {
			start.byLog[name], _ = time.Parse(time.RFC3339Nano, when) // the zero time changes nothing
		}
	}
	return start
}

func (s logStart) of(log string) time.Time {
	if s.byLog[log].After(s.after) {
		return s.byLog[log]
	}
	return s.after
}

func (n *streams) followLogs(ctx context.Context, out *lines, q logQuery, seen *streamCursors, missing []string) {
	merged := make(chan api.LogLine, 64)
	send := func(l api.LogLine) error { return sendOrDone(ctx, merged, l) }
	if q.tail = 0; q.node == "" || q.node == n.cluster.Name {
		go n.followLocalLogs(ctx, q, logStart{after: streamResumeTime(seen.cursorOfNode(n.cluster.Name), time.Now())}, send)
	}
	began, isFollowed := time.Now(), map[string]bool{}
	scan := time.NewTicker(newLogScanInterval)
	defer scan.Stop()
	followNewNodes := func() {
		s := n.cluster.State()
		for _, id := range n.others(s, q.node) {
			if name := s.NodeName(id); !isFollowed[id] {
				isFollowed[id] = true
				p := &peerLog{streams: n, q: q, id: id, name: name, send: send, began: began, after: seen.cursorOfNode(name),
					isMissing: slices.Contains(missing, name), passed: map[peerLogSource]api.LogPosition{}}
				if p.isMissing && !q.since.IsZero() { // a client that has lost its connection names the time of its last lines
					p.after = q.since
				}
				go p.follow(ctx)
			}
		}
	}
	for followNewNodes(); ; {
		select {
		case <-ctx.Done():
			return
		case <-scan.C:
			followNewNodes()
		case l := <-merged:
			if out.send(l) != nil {
				return
			}
		}
	}
}

// peerLog follows the logs of another node.
type peerLog struct {
	*streams
	q        logQuery
	id, name string
	send     func(api.LogLine) error

	began     time.Time // of the request, by this node's clock
	after     time.Time // by the other node's clock; zero until it is known
	passed    map[peerLogSource]api.LogPosition
	isMissing bool // the client has been told so
}

type peerLogSource struct{ log, stream string }

func (p *peerLog) follow(ctx context.Context) {
	for ; ctx.Err() == nil; wait.For(ctx, peerLogRetryPause) {
		p.read(ctx)
		p.after = cmp.Or(p.after, p.began)
		s := p.cluster.State()
		if len(p.passed) > 0 || p.hasInstances(s) {
			p.setMissing(true)
		}
		if !s.Nodes.Has(p.id) {
			return
		}
	}
}

func (p *peerLog) hasInstances(s *state.State) bool {
	for r := range s.InstancesAndReplicasOn(p.id) {
		if r.System == p.q.system && (p.q.service == "" || slices.Contains(strings.Split(p.q.service, ","), r.Service)) {
			return true
		}
	}
	return false
}

func (p *peerLog) setMissing(isMissing bool) {
	if p.q.gaps && isMissing != p.isMissing {
		gap := api.GapEnds
		if isMissing {
			gap = api.GapBegins
		}
		_ = p.send(api.LogLine{At: time.Now(), Node: p.name, Gap: gap}) // it fails only when the request has ended
	}
	p.isMissing = isMissing
}

func (p *peerLog) call() jsonLinesCall {
	v := p.q.values()
	v.Set(streamCursorParam, p.after.Format(time.RFC3339Nano))
	newest := map[string]time.Time{}
	for source, position := range p.passed {
		if position.At.After(newest[source.log]) {
			newest[source.log] = position.At
		}
	}
	for log, at := range newest {
		v.Add(logResumeParam, log+"@"+at.Add(-maxLogDisorder).Format(time.RFC3339Nano))
	}
	return callLogs.WithQuery(v)
}

// maxPeerLogSources bounds what a node can make another one remember.
const maxPeerLogSources = 30_000

// read passes on new lines until the stream breaks.
func (p *peerLog) read(ctx context.Context) {
	resp, err := rpc.Open(ctx, p.call(), p.cluster.Peers, p.id, rpc.None{})
	if err != nil {
		return
	}
	defer resp.Body.Close()
	if after, err := time.Parse(time.RFC3339Nano, resp.Header.Get(followsAfterHeader)); err == nil {
		p.after = after
	}
	p.setMissing(false)
	before, read := maps.Clone(p.passed), map[peerLogSource]api.LogPosition{}
	in := bufio.NewScanner(resp.Body)
	for in.Buffer(nil, maxLogLineJSONBytes); in.Scan() && len(read) < maxPeerLogSources; {
		var l api.LogLine
		if json.Unmarshal(in.Bytes(), &l) != nil || !p.q.matches(l.At, l.Text) {
			continue
		}
		source := peerLogSource{activate.ReplicaLogName(l.Service, l.Index), l.Stream}
		if read[source] = read[source].Next(l.At); !read[source].IsAfter(before[source]) {
			continue
		}
		delete(before, source) // what follows is new, even if the node's clock has been set back
		if len(p.passed) < maxPeerLogSources {
			p.passed[source] = read[source]
		}
		if l.Node, l.Gap = p.name, ""; p.send(l) != nil { // the other node could forge both
			return
		}
	}
}
