package server

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"log/slog"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/mesh"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/cluster"
	"github.com/isonomia-mesh/isonomia/node/monitor/events"
	"github.com/isonomia-mesh/isonomia/node/rpc"
	"github.com/isonomia-mesh/isonomia/node/security/access"
	"github.com/isonomia-mesh/isonomia/node/view"
)

// streams answers requests for the logs of services and of the ingress, and for events: those of all nodes, merged, and followed if asked
// for.
type streams struct {
	dir     string // the data directory
	log     *slog.Logger
	cluster *cluster.Client
	events  *events.Log
	audit   *events.Log // requests to this node, with their senders
}

// merge returns a handler that sends the events of all live nodes, oldest first, and keeps streaming with follow=1.
// Requests from other nodes get only this node's events.
func (n *streams) merge(call jsonLinesCall, log *events.Log) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) { n.getEvents(w, r, call, log) }
}

func (n *streams) getEvents(w http.ResponseWriter, r *http.Request, call jsonLinesCall, log *events.Log) {
	tail, err := intParam(r, "tail", 100)
	if err != nil {
		writeError(w, err)
		return
	}
	v := r.URL.Query()
	q := api.EventQuery{Tail: tail, Follow: v.Get("follow") != "", System: v.Get("system"), Service: v.Get("service"), Search: v.Get("search"), Outcomes: v.Get("outcome")}
	if _, err := api.ParseAuditOutcomes(q.Outcomes); err != nil {
		writeError(w, err)
		return
	}
	own, newest := log.Tail(tailAllLines)
	if access.Node(r.Context()) == "" {
		n.mergeEvents(w, r, call, log, own, newest, q)
		return
	}
	out := newLines(w)
	sendEvents(out, slices.DeleteFunc(own, func(e api.Event) bool { return !q.Matches(e) }), tail)
	if q.Follow { // the asking node filters these
		log.Follow(r.Context(), streamResumeTime(streamCursorOfRequest(r), newest), func(e api.Event) error { return out.send(e) })
	}
}

// sendEvents sends the last events. It sends the header also if there are none.
func sendEvents(out *lines, events []api.Event, tail int) {
	_ = sendAllLines(out, slices.Values(events[max(0, len(events)-tail):])) // the client has gone
}

func (n *streams) mergeEvents(w http.ResponseWriter, r *http.Request, call jsonLinesCall, log *events.Log, all []api.Event, newest time.Time, q api.EventQuery) {
	ask := url.Values{"tail": {strconv.Itoa(q.Tail)}, "system": {q.System}, "service": {q.Service}, "search": {q.Search}, "outcome": {q.Outcomes}}
	seen := newStreamCursors(q.Tail)
	for node, events := range n.peerEvents(w, r, call.WithQuery(ask)) {
		for _, line := range events {
			var e api.Event
			if json.Unmarshal([]byte(line), &e) == nil {
				e.Node = node
				seen.advance(node, e.At)
				all = append(all, e)
			}
		}
	}
	hidden := func(e api.Event) bool {
		return !q.Matches(e) || !access.MaySee(r.Context(), n.cluster.State(), e.System)
	}
	all = slices.DeleteFunc(all, hidden)
	slices.SortStableFunc(all, func(a, b api.Event) int { return cmp.Or(a.At.Compare(b.At), cmp.Compare(a.Node, b.Node)) })
	for i := max(0, len(all)-q.Tail); i < len(all); i++ {
		all[i] = view.LabelEvent(n.cluster.State(), all[i].WithOutcome())
	}
	out := newLines(w)
	sendEvents(out, all, q.Tail)
	if !q.Follow {
		return
	}
	merged := make(chan api.Event, 64)
	go n.followPeers(r.Context(), seen.resumeCall(call, url.Values{"tail": {"0"}, "follow": {"1"}}), func(node string, line []byte) {
		var e api.Event
		if json.Unmarshal(line, &e) == nil {
			e.Node = node
			seen.advance(node, e.At)
			_ = sendOrDone(r.Context(), merged, e) // the request has ended, and so will the stream
		}
	})
	go log.Follow(r.Context(), newest, func(e api.Event) error { return sendOrDone(r.Context(), merged, e) })
	for {
		select {
		case <-r.Context().Done():
			return
		case e := <-merged:
			if !hidden(e) && out.send(view.LabelEvent(n.cluster.State(), e.WithOutcome())) != nil {
				return
			}
		}
	}
}

func sendOrDone[T any](ctx context.Context, c chan<- T, v T) error {
	select {
	case c <- v:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// linesPatience is how long a live node on a LAN may take to answer with lines.
const linesPatience = 2 * time.Second

// patience is shorter for a node that gossip misses. Without a leader it is never marked down, and would delay each request.
func (n *streams) patience(node string) time.Duration {
	if n.cluster.Mesh.Status(node) != mesh.StatusAlive {
		return cluster.ObservePatience
	}
	return linesPatience
}

// maxGathered bounds what one node adds to the lines of several, in bytes.
const maxGathered = 64 << 20

// peerEvents asks every other live node for lines, for at most two seconds. A
// header of the answer names the nodes that did not respond. The result is keyed by node name, because the name within
// a line could be forged.
func (n *streams) peerEvents(w http.ResponseWriter, r *http.Request, call jsonLinesCall) map[string][]string {
	s, slack := n.cluster.State(), n.cluster.QueryTimeout(0)
	out := map[string][]string{}
	var silent []string
	for _, a := range rpc.Each(n.others(s, ""), func(id string) ([]byte, error) {
		if s.Nodes.At(id).Down {
			return nil, cluster.ErrNodeIsDown
		}
		ctx, cancel := context.WithTimeout(r.Context(), n.patience(id)+slack)
		defer cancel()
		resp, err := rpc.Open(ctx, call, n.cluster.Peers, id, rpc.None{}) //nolint:bodyclose // rpc.Read closes it
		if err != nil {
			return nil, err
		}
		return rpc.Read(resp, id, maxGathered)
	}) {
		if a.Err != nil {
			n.log.Debug("cannot fetch the events of another node", "call", call.Pattern, "node", s.NodeName(a.Node), "err", a.Err)
			silent = append(silent, s.NodeName(a.Node))
			continue
		}
		out[s.NodeName(a.Node)] = strings.Split(strings.TrimSpace(string(a.Value)), "\n")
	}
	if slices.Sort(silent); len(silent) > 0 {
		w.Header().Set(api.UnansweredHeader, strings.Join(silent, ","))
	}
	return out
}

// others returns the ids of the other nodes, or of the one with the name only.
func (n *streams) others(s *state.State, only string) (ids []string) {
	for id, node := range s.Nodes.All() {
		if id != n.cluster.Self && (only == "" || only == node.Name) {
			ids = append(ids, id)
		}
	}
	return ids
}

// followPeers passes on the lines of every other node until ctx ends. It asks again after a broken connection.
func (n *streams) followPeers(ctx context.Context, call func(node string) jsonLinesCall, line func(node string, text []byte)) {
	var wg sync.WaitGroup
	for id := range n.cluster.State().Nodes.All() {
		if id == n.cluster.Self {
			continue
		}
		wg.Go(func() {
			for ctx.Err() == nil {
				n.followPeer(ctx, id, call(n.cluster.State().NodeName(id)), line)
				wait.For(ctx, 2*time.Second)
			}
		})
	}
	wg.Wait()
}

func (n *streams) followPeer(ctx context.Context, id string, call jsonLinesCall, line func(node string, text []byte)) {
	resp, err := rpc.Open(ctx, call, n.cluster.Peers, id, rpc.None{})
	if err != nil {
		return
	}
	defer resp.Body.Close()
	sc := bufio.NewScanner(resp.Body)
	sc.Buffer(nil, 1<<20)
	for sc.Scan() {
		line(n.cluster.State().NodeName(id), sc.Bytes())
	}
}
