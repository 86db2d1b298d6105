package rebuild

import (
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"io/fs"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/mesh"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/rpc"
	"github.com/isonomia-mesh/isonomia/raftfsm"
	"github.com/isonomia-mesh/isonomia/raftfsm/codec"
)

const (
	// surveyTimeout is for how long nodes are asked: after a power cut some agents may still be starting.
	surveyTimeout = 5 * time.Second
	surveyRetry   = 100 * time.Millisecond
	// stuckAfter is how long a write to disk may take before raft's own view of its role counts as old.
	stuckAfter = 3 * time.Second
)

// Survey describes a node's log and committed State, for the node that rebuilds the cluster.
type Survey struct {
	Name   string         `json:"name"`
	Leader string         `json:"leader,omitempty"` // id of the node that it follows
	Stuck  bool           `json:"stuck,omitempty"`  // its disk takes no writes: what it says of a leader is old
	End    raftfsm.LogEnd `json:"end"`              // of its raft log
	Met    uint64         `json:"met,omitempty"`    // the highest cluster epoch that it has met
	// Of the newest State that it knows to be committed, from its journal or in memory; Index 0: it knows none.
	Epoch  uint64            `json:"epoch"`
	Index  uint64            `json:"index"`
	Digest string            `json:"digest"`
	Gens   map[string]uint64 `json:"generations"` // newest, by system
	Nodes  map[string]string `json:"nodes"`       // names of members, by id
	Error  string            `json:"error,omitempty"`

	refused bool // the node does not take this one for a member
	worker  bool // the node is a worker, and this one is a manager
	manager bool // the node is a manager, and this one is a worker
}

// known reports whether a node knows any State to be committed.
func (v Survey) known() bool { return v.Index > 0 }

// newer reports whether a node knows more to be committed than another.
func (v Survey) newer(than Survey) bool {
	return v.Epoch > than.Epoch || v.Epoch == than.Epoch && v.Index > than.Index
}

// Known returns the newest State that this node knows to be committed. After a start that is the journal's, because
// raft does not yet know which entries are committed.
func (r *Rebuilder) Known() (*state.State, error) {
	s := r.cfg.Replica.State()
	journal, err := r.cfg.Journal.Read()
	switch {
	case err == nil && journal.Newer(s):
		return journal, nil
	case errors.Is(err, fs.ErrNotExist):
		err = nil
	}
	return s, err
}

// Survey returns this node's Survey.
func (r *Rebuilder) Survey() Survey {
	v := Survey{Name: r.cfg.Name, Leader: r.cfg.Replica.Leader(), End: r.cfg.Replica.LogEnd(), Stuck: r.cfg.Replica.DiskStall() > stuckAfter}
	own, seen := r.cfg.Replica.Epochs()
	v.Met = max(own, seen)
	diverged := (*raftfsm.DivergedError)(nil)
	if errors.As(r.cfg.Replica.Err(), &diverged) {
		v.Error = diverged.Error()
		return v
	}
	s, err := r.Known()
	if err != nil {
		v.Error = err.Error()
	}
	if s.Index == 0 {
		return v
	}
	v.Met = max(v.Met, s.Cluster.Epoch)
	v.Epoch, v.Index, v.Digest = s.Cluster.Epoch, s.Index, digest(s)
	v.Gens, v.Nodes = map[string]uint64{}, map[string]string{}
	for name, sys := range s.Systems.All() {
		v.Gens[name] = sys.Generation
	}
	for id, node := range s.Nodes.All() {
		v.Nodes[id] = node.Name
	}
	return v
}

func digest(s *state.State) string {
	sum := codec.Digest(s)
	return hex.EncodeToString(sum[:16])
}

// surveys are what nodes have, by id.
type surveys map[string]Survey

// surveyAll asks every node that the mesh knows of, and every member that any of the answers names.
func (r *Rebuilder) surveyAll(ctx context.Context) surveys {
	found := surveys{r.cfg.Node: r.Survey()}
	asked := map[string]bool{r.cfg.Node: true}
	for {
		ids := r.cfg.Members()
		for _, v := range found {
			ids = slices.AppendSeq(ids, maps.Keys(v.Nodes))
		}
		slices.Sort(ids)
		ids = slices.DeleteFunc(slices.Compact(ids), func(id string) bool { return asked[id] })
		if len(ids) == 0 {
			return found
		}
		for _, id := range ids {
			asked[id] = true
		}
		maps.Copy(found, r.surveyThese(ctx, ids))
	}
}

func (r *Rebuilder) surveyThese(ctx context.Context, nodes []string) surveys {
	ctx, cancel := context.WithTimeout(ctx, surveyTimeout)
	defer cancel()
	found := surveys{}
	own, _ := r.Known()
	for _, a := range rpc.Each(nodes, func(id string) (Survey, error) { return r.surveyOf(ctx, id) }) {
		if n, member := own.Nodes.Get(a.Node); member && !n.Server && own.HasRoles() && own.Nodes.At(r.cfg.Node).Server {
			a.Value.worker = true
		}
		a.Value.manager = own.HasRoles() && own.Nodes.At(a.Node).Server && own.IsMember(a.Node) && !own.Nodes.At(r.cfg.Node).Server
		if found[a.Node] = a.Value; a.Err != nil {
			found[a.Node] = Survey{Error: a.Err.Error(), refused: errors.Is(a.Err, mesh.ErrUnauthorized)}
		}
	}
	return found
}

// CallSurvey asks what a node has to rebuild the cluster from.
var CallSurvey = rpc.Call[rpc.None, Survey]{Pattern: "GET /survey", From: rpc.Members, Idempotent: true}

// surveyOf asks a node until it answers, ctx ends, or it says that this node is no member.
func (r *Rebuilder) surveyOf(ctx context.Context, node string) (v Survey, err error) {
	for {
		v, failed := rpc.Ask(ctx, CallSurvey, r.cfg.Peers, node, rpc.None{})
		switch {
		case failed == nil, errors.Is(failed, mesh.ErrUnauthorized):
			return v, failed
		case ctx.Err() != nil:
			return v, cmp.Or(err, failed) // the previous error says more than the timeout
		}
		err = failed
		wait.For(ctx, surveyRetry)
	}
}

// stillLeaderless asks the nodes that answered once more whether there is a leader: the surveys may be seconds old.
func (r *Rebuilder) stillLeaderless(ctx context.Context, found surveys) error {
	now := r.surveyThese(ctx, slices.DeleteFunc(found.answered(), func(id string) bool { return id == r.cfg.Node }))
	now[r.cfg.Node] = r.Survey()
	return now.refuseIfLed()
}

// ids returns the ids of all nodes that were asked, by name.
func (f surveys) ids() []string {
	return slices.SortedFunc(maps.Keys(f), func(a, b string) int {
		return cmp.Or(strings.Compare(f[a].Name, f[b].Name), strings.Compare(a, b))
	})
}

// believed returns the ids of the nodes whose State may be chosen, sorted by name. A worker could forge a State, so
// workers count only if this node is a worker too.
func (f surveys) believed() []string {
	return slices.DeleteFunc(f.ids(), func(id string) bool { return f[id].worker })
}

// answered returns the ids of the nodes that said what they have, by name.
func (f surveys) answered() []string {
	return slices.DeleteFunc(f.ids(), func(id string) bool { return f[id].Name == "" })
}

// name returns a node's name by its own word, or by any State.
func (f surveys) name(id string) string {
	if v := f[id]; v.Name != "" {
		return v.Name
	}
	for _, v := range f {
		if name := v.Nodes[id]; name != "" {
			return name
		}
	}
	return id[:min(8, len(id))]
}

// leader returns the name of the node that leads, and of one that says so. A follower's word may be old, so it counts
// only if the leader says the same.
func (f surveys) leader() (by, leader string) {
	for _, id := range f.ids() {
		v := f[id]
		if v.Leader == "" || v.Stuck {
			continue
		}
		l := f[v.Leader]
		if l.Stuck || v.End.Epoch == 0 && l.Leader != v.Leader {
			continue
		}
		return v.Name, f.name(v.Leader)
	}
	return "", ""
}

// refusing names a node that does not take this one for a member: this one was removed, and the others go on without it.
func (f surveys) refusing() string {
	for _, id := range f.ids() {
		if f[id].refused {
			return f.name(id)
		}
	}
	return ""
}

// highestEpoch returns the highest cluster epoch that any node has met, and the name of that node.
func (f surveys) highestEpoch() (epoch uint64, by string) {
	for _, id := range f.ids() {
		if v := f[id]; v.Met > epoch {
			epoch, by = v.Met, v.Name
		}
	}
	return epoch, by
}

// later returns the name of a node that has seen a newer epoch than that of the chosen State. The newest State is on none of the
// nodes that answered.
func (f surveys) later(epoch uint64) string {
	if highest, by := f.highestEpoch(); highest > epoch {
		return by
	}
	return ""
}

// refuseIfLed returns an error if there is a leader, or if other nodes go on without this one.
func (f surveys) refuseIfLed() error {
	if by := f.refusing(); by != "" {
		return &api.Error{Code: api.CodeConflict, Message: by + " does not accept this node: this node was removed from the cluster, which continues without it",
			Hint: "To add this machine again, start it with an empty data directory and a token (isonomia token create on a member)."}
	}
	by, leader := f.leader()
	if leader == "" {
		return nil
	}
	if epoch, _ := f.highestEpoch(); epoch > FirstEpoch {
		return &api.Error{Code: api.CodeConflict, Message: by + " reports that " + leader + " is the leader: the cluster was rebuilt, and is running",
			Hint: "There is nothing more to do. See isonomia members. isonomia events shows when and from which state the cluster was rebuilt, and which nodes were missing."}
	}
	return &api.Error{Code: api.CodeConflict, Message: by + " reports that " + leader + " is the leader: nothing is lost", Hint: "See isonomia members."}
}

// refuseIfManaged keeps a worker from rebuilding the cluster while a manager can. Managers take no log from a worker, so the
// cluster would split.
func (f surveys) refuseIfManaged() error {
	for _, id := range f.ids() {
		if v := f[id]; v.manager && v.known() {
			return &api.Error{Code: api.CodeConflict, Message: "this node is a worker, and the manager " + v.Name + " would not accept a cluster that a worker has rebuilt",
				Hint: "Run the command on " + v.Name + ". To continue without that node, stop its agent first."}
		}
	}
	return nil
}

// describe lists the nodes that answered, and the names of the members of the best State that did not.
func (f surveys) describe(best Survey) (nodes []api.SurveyedNode, missing []string) {
	nodes, missing = []api.SurveyedNode{}, []string{}
	for id, name := range best.Nodes {
		if v, answered := f[id]; !answered || v.Error != "" {
			missing = append(missing, name)
		}
	}
	slices.Sort(missing)
	for _, id := range f.answered() {
		v := f[id]
		nodes = append(nodes, api.SurveyedNode{Name: v.Name, Index: v.Index, Term: v.End.Term, Last: v.End.Index, Generations: v.Gens, Error: v.Error,
			Conflict: v.Epoch == best.Epoch && v.Index == best.Index && v.Digest != best.Digest})
	}
	return nodes, missing
}
