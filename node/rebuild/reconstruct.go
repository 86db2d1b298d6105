package rebuild

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/rpc"
	"github.com/isonomia-mesh/isonomia/raftfsm/codec"
)

// reconstruction is the plan when no log is left.
type reconstruction struct {
	api.Reconstruction
	source string // id of the node whose journal is the newest, or was asked for
}

// planReconstruction chooses the newest State that any node knows to be committed, or that of the node named from. It returns an
// error if the cluster must not be reconstructed.
func planReconstruction(found surveys, from string) (r reconstruction, err error) {
	best := Survey{}
	for _, id := range found.ids() {
		if v := found[id]; v.known() && v.newer(best) && (from == "" && !v.worker || from == v.Name) {
			best, r.source = v, id
		}
	}
	if err := cmp.Or(found.refuseIfLed(), found.refuseIfManaged()); err != nil {
		return r, err
	}
	for _, id := range found.believed() {
		if v := found[id]; v.End.Epoch > 0 && v.End.Epoch >= best.Epoch { // a log of an earlier epoch is of no use any more
			return r, &api.Error{Code: api.CodeConflict, Message: fmt.Sprintf("%s still has its raft log, which is newer than any node's saved cluster state (journal)", v.Name),
				Hint: "Start the other nodes that still have a raft log: a majority of the voters elects a leader automatically. If no majority is left, run isonomia recover."}
		}
	}
	switch {
	case r.source == "" && from != "":
		return r, &api.Error{Code: api.CodeNotFound, Message: fmt.Sprintf("node %s does not answer, or has no journal", from), Hint: "isonomia reconstruct without --from shows which nodes have a journal."}
	case r.source == "":
		return r, &api.Error{Code: api.CodeNotFound, Message: "no node that answers has a journal (a saved copy of the cluster state)"}
	}
	r.Nodes, r.Missing = found.describe(best)
	for i := range r.Nodes {
		r.Nodes[i].Chosen = r.Nodes[i].Name == best.Name
	}
	r.Digest, r.Index, r.From, r.Later = best.Digest, best.Index, best.Name, found.later(best.Epoch)
	return r, nil
}

// Reconstruct describes the State that the cluster would be rebuilt from. If the request has that State's digest, it
// also starts the rebuild.
func (r *Rebuilder) Reconstruct(ctx context.Context, req api.ReconstructRequest) (api.Reconstruction, error) {
	found := r.surveyAll(ctx)
	plan, err := planReconstruction(found, req.From)
	if err != nil {
		return plan.Reconstruction, err
	}
	if req.Digest != "" && req.Digest != plan.Digest {
		return plan.Reconstruction, &api.Error{Code: api.CodeStale, Message: "the chosen journal has changed since it was shown", Hint: "Run the command again to see the new plan."}
	}
	s, err := r.knownBy(ctx, plan.source)
	if err == nil {
		plan.Closed, plan.ClosedStates, err = r.closed(s, req.RecoveryKey)
	}
	if err != nil || req.Digest == "" {
		return plan.Reconstruction, err
	}
	if digest(s) != plan.Digest {
		return plan.Reconstruction, &api.Error{Code: api.CodeStale, Message: "the journal changed while it was fetched", Hint: "Try again."}
	}
	return plan.Reconstruction, r.begin(ctx, s, found, req.RecoveryKey, "reconstructed",
		fmt.Sprintf("rebuilt from the nodes' journals: the cluster continues from the journal of %s, at entry %d; missing: %s", plan.From, plan.Index, strings.Join(plan.Missing, ", ")))
}

// knownBy fetches the newest State that a node knows to be committed.
func (r *Rebuilder) knownBy(ctx context.Context, node string) (*state.State, error) {
	if node == r.cfg.Node {
		return r.Known()
	}
	s, _, err := r.fetchState(ctx, node, rpc.Journal)
	return s, err
}

// fetchState fetches a State from a node, with the header of the answer.
func (r *Rebuilder) fetchState(ctx context.Context, node string, call rpc.Call[rpc.None, rpc.Stream]) (*state.State, http.Header, error) {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	resp, err := rpc.Open(ctx, call, r.cfg.Peers, node, rpc.None{})
	if err != nil {
		return nil, nil, err
	}
	defer resp.Body.Close()
	s, err := codec.ReadState(resp.Body)
	return s, resp.Header, err
}

// HandleJournal answers /journal: with the newest State that this node knows to be committed.
func (r *Rebuilder) HandleJournal(http.Header, url.Values) (*state.State, error) {
	s, err := r.Known()
	if s.Index > 0 {
		err = nil // there is a State, even though the journal cannot be read
	}
	return s, err
}
