package raftfsm

import (
	"time"

	"github.com/isonomia-mesh/isonomia/model/plan/diff"
	"github.com/isonomia-mesh/isonomia/model/snapshots"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// recordLosses gives a node two states, has one taken over from its backup, and loses the other with the node.
func (s *sim) recordLosses() {
	const system = "losses"
	a := s.admit("loser")
	for i, service := range []string{"backed-up", "alone"} {
		s.activate(state.InstanceSpec{Key: state.InstanceKey(a, service), System: system, Service: service, Node: a, Container: "volume", Managed: true}, uint64(i))
	}
	snap := state.Snapshot{System: system, Service: "backed-up", Container: "volume", Generation: 1, ID: "last", Node: a, At: s.now, Encrypted: true}
	component := snap.CustodyKey()
	s.accept(state.TakeSnapshot{Snapshot: snap, Epoch: 1}, state.SetRemote{Config: state.RemoteConfig{Name: system, URL: "file:///far"}})
	s.accept(state.ClaimRemote{Name: system, Revision: s.state.Remotes.At(system).Revision})
	s.accept(state.RecordTask{Name: system, Claim: s.state.Remotes.At(system).Claim, Copies: map[string]state.OffsiteCopy{component: snapshots.CopyOf([]state.Snapshot{snap})}})

	s.accept(state.SwitchOff{ID: a, Epoch: 1, Saved: &state.SavedStates{Snapshots: map[string]string{component: snap.Key(), "no/such/state": snap.Key()}}})
	s.accept(state.TakeOver{System: system, Service: snap.Service, Container: snap.Container, Node: a, Epoch: 2, Snapshot: 1, At: s.now.Add(time.Hour)})
	loss := s.state.LossesOf(component)[0]
	snap.ID = "newer"
	snap.Stray = true
	snap.Worth = state.WorthSpare
	s.accept(state.MarkUp{ID: a, Epoch: 2}, state.TakeSnapshot{Snapshot: snap, Epoch: 2, Foreign: true})
	s.accept(state.SettleLoss{Key: loss.Key(), Node: a, Snapshot: snap.ID})
	s.accept(state.DismissLoss{Key: loss.Key()})

	s.accept(state.SwitchOff{ID: a, Epoch: 2}, state.RemoveNode{ID: a, At: s.now})
	lost := state.CustodyKey(system, "alone", "volume")
	s.accept(state.StartEmpty{Component: lost, Epoch: s.state.Custody.At(lost).Epoch})
}

// recordDiscard deletes the data of an undeployed service while its node is off.
func (s *sim) recordDiscard() {
	const system = "discard"
	a := s.admit("discarder")
	r := state.InstanceSpec{Key: state.InstanceKey(a, "gone"), System: system, Service: "gone", Node: a, Container: "volume", Managed: true}
	s.activate(r, 0)
	s.accept(state.TakeSnapshot{Snapshot: state.Snapshot{System: system, Service: r.Service, Container: r.Container, ID: "last", Node: a, At: s.now}, Epoch: 1})
	s.accept(state.SwitchOff{ID: a, Epoch: 1})
	discard := state.DiscardData{Components: []string{r.CustodyKey()}}
	s.apply(discard)
	s.accept(diff.Diff(s.state, system, diff.Manifest{}).Commands(diff.Draft{ID: "discard", Kind: state.KindUndeploy, At: s.now})...)
	s.accept(discard)
	s.accept(state.MarkUp{ID: a, Epoch: 2}, state.ReportDiscarded{Component: r.CustodyKey(), Node: a})
	s.accept(state.SwitchOff{ID: a, Epoch: 2}, state.RemoveNode{ID: a, At: s.now})
}

// recordMount releases a volume that has only a project's files, after its node is gone.
func (s *sim) recordMount() {
	const system = "mounts"
	a := s.admit("mounter")
	r := state.InstanceSpec{Key: state.InstanceKey(a, "conf"), System: system, Service: "conf", Node: a, Container: "volume", Managed: true}
	s.activate(r, 0)
	s.accept(state.Begin{Proposal: "listed", System: system, Base: 1, Kind: state.KindDeploy, At: s.now},
		state.Part{Proposal: "listed", Packages: map[string]string{state.ListingKey(r.Service): "files"}}, state.Commit{Proposal: "listed", Parts: 1})
	s.accept(state.ReportMount{Component: r.CustodyKey(), Node: a, Mount: state.Mount{Package: "files"}})
	oneOff := state.OneOff{InstanceSpec: state.InstanceSpec{Key: state.InstanceKey(a, "run"), System: system, Service: "tool", Node: a}}
	oneOff.Spec.Launch.Mounts = "/srv:/srv"
	s.accept(state.BeginOneOff{OneOff: oneOff}, state.EndOneOff{Key: oneOff.Key})
	if s.state.IsUpgraded() {
		oneOff.Key, oneOff.By, oneOff.Since = state.InstanceKey(a, "run-2"), "ann", s.now
		s.accept(state.BeginOneOff{OneOff: oneOff, Saved: map[string]state.SavedData{r.CustodyKey(): {Snapshot: 1, ID: "before"}}},
			state.EndOneOff{Key: oneOff.Key, Exit: &state.Exit{Code: 3, At: s.now}})
		s.accept(state.BeginTask{System: system, Task: state.Task{ID: "import", Import: &state.Import{Request: []byte("sealed")}}}, state.Abort{System: system, By: "ann"},
			state.EndTask{System: system, ID: "import", Failure: &state.TaskFailure{Code: "aborted"}})
	}
	s.accept(state.SetPreview{System: "pr-1", Preview: state.Preview{CopyOf: system, Ending: true}}, state.ErasePreview{System: "pr-1"})
	for _, services := range [][]string{{"conf"}, nil, {"conf"}} {
		s.accept(state.RecordRequest{System: system, Request: state.Request{Stamp: state.Stamp{Index: 1}, Services: services, By: "ann"}})
	}
	release := state.ReleaseMount{Component: r.CustodyKey(), Epoch: 2, At: s.now}
	s.apply(release)
	s.accept(state.SwitchOff{ID: a, Epoch: 1}, release)
	s.accept(diff.Diff(s.state, system, diff.Manifest{}).Commands(diff.Draft{ID: "unmount", Kind: state.KindUndeploy, At: s.now})...)
	s.accept(state.RemoveNode{ID: a, At: s.now})
}

func (s *sim) admit(id string) string {
	s.accept(state.CreateToken{Token: state.Token{ID: id, UsesLeft: 1, Created: s.now, Expires: s.now.Add(time.Hour)}},
		state.Admit{Token: id, Node: state.Node{ID: id, Name: id, StateMax: state.StateVersion}, Now: s.now})
	return id
}

// activate adds an instance to the generation base of its system, and starts it.
func (s *sim) activate(r state.InstanceSpec, base uint64) {
	s.accept(state.Begin{Proposal: r.Key, System: r.System, Base: base, Kind: state.KindDeploy, At: s.now},
		state.Part{Proposal: r.Key, Added: []state.InstanceSpec{r}}, state.Commit{Proposal: r.Key, Parts: 1})
	s.accept(state.Reports{Node: r.Node, Epoch: 1, Items: []state.Report{{Instance: r.Key, Phase: state.Prepared}}})
	s.accept(state.Claims{Node: r.Node, Epoch: 1, Items: []state.Claim{{Instance: r.Key, Phase: state.Starting, Generation: base + 1}}})
	s.accept(state.Reports{Node: r.Node, Epoch: 1, Items: []state.Report{{Instance: r.Key, Phase: state.Active, Claim: s.state.Index}}})
}
