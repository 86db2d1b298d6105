package change

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/rpc"
)

// This file keeps a command that has stalled from deploying its files over those of a command that began later.

// Stamp returns the stamp of a command that begins now. Without a leader it returns an earlier one, with which the command is rather refused than
// allowed to undo a later one.
func (n *Deployer) Stamp(ctx context.Context, _ struct{}) (api.Stamp, error) {
	s := n.Cluster.State()
	if !s.IsUpgraded() {
		return api.Stamp{}, nil
	}
	stamp, err := rpc.OnLeader(ctx, callStamp, n.Cluster.All, struct{}{}, func(ctx context.Context, _ struct{}) (api.Stamp, error) {
		term := n.Cluster.Raft.Stats().Term
		s, err := n.Cluster.Raft.Read(ctx)
		if after := n.Cluster.Raft.Stats(); err != nil || !after.Leading || after.Term != term {
			return api.Stamp{}, rpc.ErrNoLeader
		}
		return api.Stamp(n.nextStamp(s)), nil
	})
	if err != nil {
		return api.Stamp{Epoch: s.Cluster.Epoch, Index: s.Index}, nil //nolint:nilerr // the requests that follow report an error that lasts
	}
	return stamp, nil
}

// nextStamp works only on the leader.
func (n *Deployer) nextStamp(s *state.State) state.Stamp {
	return state.Stamp{Epoch: s.Cluster.Epoch, Index: s.Index, Term: n.Cluster.Raft.Stats().Term, Count: n.stamps.Add(1)}
}

// replacesFiles reports whether a request says which files a system is to run, unlike a restore or a plain restart.
func replacesFiles(req api.PlanRequest) bool {
	return slices.Contains([]string{"", state.KindDeploy, state.KindUndeploy, state.KindRollback}, req.Kind) || len(req.Packages) > 0
}

// requestOf returns the stamp of a request and the services that it is about.
func requestOf(s *state.State, req api.PlanRequest, u change) state.Request {
	services := slices.Concat(req.Only, req.Services)
	if len(services) > 0 { // their volumes and mounted files are services too
		services = append(services, plan.AlteredServices(s, u.plan)...)
	}
	return state.Request{Stamp: state.Stamp(req.Stamp), Services: slices.Compact(slices.Sorted(slices.Values(services)))}
}

// checkNotOvertaken refuses a change that would undo what a later command has deployed, or has found deployed. changesData says that the change
// also sets secrets or deletes data.
func checkNotOvertaken(s *state.State, req api.PlanRequest, u change, changesData bool) error {
	isDeployed := (u.same || u.sameIfEmpty && u.draft.Kind == state.KindDeploy) && !changesData
	if req.Stamp == (api.Stamp{}) || isDeployed || !replacesFiles(req) {
		return nil
	}
	later, isOvertaken := plan.Overtaker(s, requestOf(s, req, u), u.plan)
	if !isOvertaken {
		return nil
	}
	return &api.Error{Code: api.CodeOvertaken, Where: u.plan.System,
		Message: fmt.Sprintf("nothing was changed: a command by %s began after this one and was accepted first, and this one would undo it", later.By),
		Hint:    "See isonomia history. If you still want this change, update your files and run the command again."}
}

// recordOfRequest returns the command that makes the leader refuse older requests, if there is one. A request without a stamp begins now.
func (n *Deployer) recordOfRequest(s *state.State, req api.PlanRequest, u change, by string) []state.Command {
	if !s.IsUpgraded() || !replacesFiles(req) || u.same && req.OneOff != nil {
		return nil
	}
	r, now := requestOf(s, req, u), n.nextStamp(s)
	if r.By = by; r.Stamp == (state.Stamp{}) || now.Before(r.Stamp) { // a stamp from the future would refuse all later requests
		r.Stamp = now
	}
	return []state.Command{state.RecordRequest{System: u.plan.System, Request: r}}
}

// recordUnchanged records a request whose plan is empty. It works only on the leader.
func (n *Deployer) recordUnchanged(ctx context.Context, system string, req api.Unchanged, by string) error {
	defer n.composing.Lock(system)()
	s, err := n.Cluster.Raft.Read(ctx)
	if err != nil {
		return err
	}
	if s.Systems.At(system).Generation != req.Base {
		return stale(s, system)
	}
	var u change
	u.plan.System = system
	return n.proposeRecord(ctx, n.recordOfRequest(s, api.PlanRequest{Stamp: req.Stamp, Only: req.Services}, u, by))
}

func (n *Deployer) proposeRecord(ctx context.Context, record []state.Command) error {
	if len(record) == 0 {
		return nil
	}
	res, err := n.proposeAll(ctx, record)
	return cmp.Or(err, res.Err())
}
