package rebuild

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/rpc"
)

// A cluster is recovered from the log that reaches furthest, with all its entries. An entry that only a minority has
// may have been committed by the lost voters.
//
// There is one exception. A node may know something to be committed that this log lacks or contradicts, because it followed one of
// the lost voters. Then the State of that node is the newest.

// recovery is the plan when a log is left.
type recovery struct {
	api.Recovery
	log   string // id of the node whose log reaches furthest
	known string // id of the node that knows most to be committed, "" if no node knows anything
	most  Survey // of that node
}

// planRecovery chooses the log. It returns an error if the cluster must not be recovered.
func planRecovery(found surveys) (r recovery, err error) {
	if err := cmp.Or(found.refuseIfLed(), found.refuseIfManaged()); err != nil {
		return r, err
	}
	best := Survey{}
	for _, id := range found.believed() {
		v := found[id]
		if v.End.Reaches(best.End) {
			best, r.log = v, id
		}
		if v.known() && v.newer(r.most) {
			r.most, r.known = v, id
		}
	}
	if r.log == "" {
		return r, &api.Error{Code: api.CodeNotFound, Message: "no node that answers has a raft log", Hint: "Run isonomia reconstruct, which rebuilds the cluster from the nodes' journals (saved copies of the cluster state)."}
	}
	r.Silent, r.Newest = []string{}, []api.Newest{}
	var have []string
	for _, id := range best.End.Voters {
		name := found.name(id)
		r.Voters = append(r.Voters, name)
		if v, answered := found[id]; answered && v.End.Whole && v.End.Epoch == best.End.Epoch {
			have = append(have, name)
		} else {
			r.Silent = append(r.Silent, name)
		}
	}
	if 2*len(have) > len(r.Voters) {
		return r, &api.Error{Code: api.CodeConflict, Message: fmt.Sprintf("%d of the %d voters (%s) are up and have their logs: that is a majority, which elects a leader automatically", len(have), len(r.Voters), strings.Join(have, ", ")),
			Hint: "Wait a moment, and see isonomia members; if the voters cannot reach each other, repair the network; if a voter is unhealthy, stop its agent first."}
	}
	r.Nodes, r.Missing = found.describe(r.most)
	for i := range r.Nodes {
		r.Nodes[i].Voter = slices.Contains(r.Voters, r.Nodes[i].Name)
	}
	r.From, r.Log, r.Later = best.Name, true, found.later(max(best.End.Epoch, r.most.Epoch))
	return r, nil
}

// knowsMore reports whether a node has committed entries that the chosen log lacks. log is the State at the end of that
// log, and through says whether the log passes through the node's State.
func (r *recovery) knowsMore(log *state.State, through bool) bool {
	if r.known == "" || r.most.Epoch < log.Cluster.Epoch {
		return false
	}
	return r.most.Epoch > log.Cluster.Epoch || r.most.Index > log.Index || !through
}

// Recover describes the State that the cluster would be rebuilt from. If the request has that State's digest, it also
// starts the rebuild.
func (r *Rebuilder) Recover(ctx context.Context, req api.RecoverRequest) (api.Recovery, error) {
	found := r.surveyAll(ctx)
	plan, err := planRecovery(found)
	if err != nil {
		return plan.Recovery, err
	}
	s, err := r.complete(ctx, &plan)
	if err == nil {
		plan.Closed, plan.ClosedStates, err = r.closed(s, req.RecoveryKey)
	}
	if err != nil || req.Digest == "" {
		return plan.Recovery, err
	}
	if req.Digest != plan.Digest {
		return plan.Recovery, &api.Error{Code: api.CodeStale, Message: "the state from which the cluster would continue has changed since it was shown", Hint: "Run the command again to see the new plan."}
	}
	return plan.Recovery, r.begin(ctx, s, found, req.RecoveryKey, "recovered",
		fmt.Sprintf("recovered from a lost quorum: the cluster continues from the state on %s, at entry %d; voters that are lost: %s", plan.From, plan.Index, strings.Join(plan.Silent, ", ")))
}

// complete fetches the chosen State, and describes it in the plan.
func (r *Rebuilder) complete(ctx context.Context, plan *recovery) (*state.State, error) {
	s, through, err := r.tailOf(ctx, plan.log, plan.most.Index, plan.most.Digest)
	if err != nil {
		return nil, &api.Error{Code: api.CodeConflict, Message: fmt.Sprintf("the raft log of %s cannot be read: %v", plan.From, err),
			Hint: fmt.Sprintf("Try again. If the error persists, stop the agent of %s to continue without its log.", plan.From)}
	}
	if plan.knowsMore(s, through) {
		if s, err = r.knownBy(ctx, plan.known); err != nil {
			return nil, fmt.Errorf("read what %s knows: %w", plan.most.Name, err)
		}
		plan.From, plan.Log = plan.most.Name, false
	}
	plan.Index, plan.Digest = s.Index, digest(s)
	for i := range plan.Nodes {
		plan.Nodes[i].Chosen = plan.Nodes[i].Name == plan.From
	}
	for name, sys := range s.Systems.All() {
		if it, ok := s.Intents.Get(state.SystemKey(name, sys.Intent)); ok {
			plan.Newest = append(plan.Newest, api.Newest{System: name, Generation: sys.Generation, At: it.At})
		}
	}
	return s, nil
}

// throughHeader is "true" in an answer if the log leads through the State that was asked for.
const throughHeader = "Isonomia-Through"

// tailOf returns the State to which a node's log leads, and whether it leads through the State with a digest at an entry.
func (r *Rebuilder) tailOf(ctx context.Context, node string, at uint64, sum string) (s *state.State, through bool, err error) {
	if node == r.cfg.Node {
		return r.tail(at, sum)
	}
	s, h, err := r.fetchState(ctx, node, rpc.Tail.WithQuery(url.Values{"at": {strconv.FormatUint(at, 10)}, "digest": {sum}}))
	return s, h.Get(throughHeader) == "true", err
}

// tail is tailOf for this node.
func (r *Rebuilder) tail(at uint64, sum string) (*state.State, bool, error) {
	t, err := r.cfg.Replica.Tail(at)
	return t.End, at <= t.Committed || t.At != nil && digest(t.At) == sum, err
}

// HandleTail answers /tail: with the State to which this node's log leads.
func (r *Rebuilder) HandleTail(header http.Header, query url.Values) (*state.State, error) {
	at, err := strconv.ParseUint(query.Get("at"), 10, 64)
	if err != nil {
		return nil, &api.Error{Code: api.CodeUsage, Message: "the parameter at is not the index of a log entry"}
	}
	s, through, err := r.tail(at, query.Get("digest"))
	header.Set(throughHeader, strconv.FormatBool(through))
	return s, err
}
