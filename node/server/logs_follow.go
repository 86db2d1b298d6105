package server

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"slices"
	"strings"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/rpc"
)

// This file follows the logs of all nodes. If the stream of a node breaks, it is opened again at the positions of its last lines.

const peerLogRetryPause = time.Second

// followLogs goes on from q.cursor. unanswered are the nodes of whose silence the client knows, and interrupted those of which it does not.
func (n *streams) followLogs(ctx context.Context, out *lines, q logQuery, began time.Time, unanswered, interrupted []string) {
	merged := make(chan api.LogLine, 64)
	send := func(l api.LogLine) error { return sendOrDone(ctx, merged, l) }
	if q.node == "" || q.node == n.cluster.Name {
		go n.followLocalLogs(ctx, q, began, send)
	}
	isFollowed := map[string]bool{}
	scan := time.NewTicker(newLogScanInterval)
	defer scan.Stop()
	followNewNodes := func() {
		s := n.cluster.State()
		for _, id := range n.others(s, q.node) {
			if name := s.NodeName(id); !isFollowed[id] {
				isFollowed[id] = true
				p := &peerLog{streams: n, q: q, id: id, name: name, send: send, began: began, isMissing: slices.Contains(unanswered, name)}
				p.q.cursor = q.cursor.Of(name)
				go p.follow(ctx, slices.Contains(interrupted, name))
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
			if (q.marks || !l.IsMark()) && out.send(l) != nil {
				return
			}
		}
	}
}

// peerLog follows the logs of another node.
type peerLog struct {
	*streams
	q        logQuery // with a cursor of its own
	id, name string
	send     func(api.LogLine) error

	began     time.Time // of the request, by this node's clock
	hasLines  bool      // it has sent some
	isMissing bool      // the client has been told so
}

func (p *peerLog) follow(ctx context.Context, wasInterrupted bool) {
	if wasInterrupted {
		p.setMissing(true)
	}
	for ; ctx.Err() == nil; wait.For(ctx, peerLogRetryPause) {
		p.read(ctx)
		s := p.cluster.State()
		if p.hasLines || p.hasInstances(s) {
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

// read passes on new lines until the stream breaks.
func (p *peerLog) read(ctx context.Context) {
	v := p.q.values(p.name)
	v.Set(streamCursorParam, cmp.Or(p.q.cursor.NewestOf(p.name), p.began).Format(time.RFC3339Nano))
	resp, err := rpc.Open(ctx, callLogs.WithQuery(v), p.cluster.Peers, p.id, rpc.None{})
	if err != nil {
		return
	}
	defer resp.Body.Close()
	p.setMissing(false)
	isNew, in := p.q.cursor.Track(), bufio.NewScanner(resp.Body)
	for in.Buffer(nil, maxLogLineJSONBytes); in.Scan(); {
		l, ok := p.q.parsePeerLine(in.Bytes(), p.name)
		if p.hasLines = p.hasLines || ok && !l.IsMark(); ok && isNew(l) && p.send(l) != nil {
			return
		}
	}
}

// parsePeerLine trusts another node neither with its name nor with the search.
func (q logQuery) parsePeerLine(text []byte, node string) (l api.LogLine, ok bool) {
	err := json.Unmarshal(text, &l)
	l.Node, l.Gap = node, ""
	return l, err == nil && (l.IsMark() || q.matches(l.At, l.Text))
}
