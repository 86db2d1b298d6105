package state_test

import (
	"crypto/ed25519"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/raftfsm/codec"
)

// said has every command as node id-n2 says it, and whether a worker of that id may.
func said() map[string]struct {
	cmd state.Command
	may bool
} {
	const w = "id-n2"
	type said = struct {
		cmd state.Command
		may bool
	}
	return map[string]said{
		"Init": {state.Init{}, false}, "Admit": {state.Admit{}, true}, "CreateToken": {state.CreateToken{}, false}, "RevokeToken": {state.RevokeToken{}, false},
		"UpdateNode": {state.UpdateNode{ID: w}, true}, "MarkDown": {state.MarkDown{ID: w}, false}, "MarkUp": {state.MarkUp{ID: w}, false},
		"RemoveNode": {state.RemoveNode{ID: w}, false}, "SealCA": {state.SealCA{}, false}, "Begin": {state.Begin{}, false}, "Part": {state.Part{}, false},
		"Commit": {state.Commit{}, false}, "Claims": {state.Claims{Node: w}, true}, "Reports": {state.Reports{Node: w}, true}, "Finish": {state.Finish{}, false},
		"Retry": {state.Retry{}, false}, "Abort": {state.Abort{}, false}, "RecordBuild": {state.RecordBuild{Build: state.BuildRecord{Origin: w}}, false},
		"TakeSnapshot": {state.TakeSnapshot{Snapshot: state.Snapshot{Node: w}}, true}, "HoldSnapshots": {state.HoldSnapshots{Node: w}, true},
		"SetLeasePolicies": {state.SetLeasePolicies{}, false}, "HoldLeases": {state.HoldLeases{Node: w}, true}, "ExpireLeases": {state.ExpireLeases{Node: w}, false},
		"DropSnapshots": {state.DropSnapshots{}, false}, "SettleLoss": {state.SettleLoss{Node: "id-n2"}, true},
		"DismissLoss": {state.DismissLoss{}, false},
		"SetPreview":  {state.SetPreview{}, false}, "ErasePreview": {state.ErasePreview{}, false},
		"StartEmpty":  {state.StartEmpty{}, false},
		"DiscardData": {state.DiscardData{Nodes: []string{w}}, false}, "ReportDiscarded": {state.ReportDiscarded{Node: w}, true},
		"BeginTask": {state.BeginTask{}, false}, "EndTask": {state.EndTask{}, false}, "RecordRequest": {state.RecordRequest{}, false},
		"BeginOneOff": {state.BeginOneOff{OneOff: state.OneOff{InstanceSpec: state.InstanceSpec{Node: w}}}, false}, "EndOneOff": {state.EndOneOff{Key: state.InstanceKey(w, "run")}, true},
		"ReportMount": {state.ReportMount{Node: w}, true}, "ReleaseMount": {state.ReleaseMount{}, false},
		"GiveUpState": {state.GiveUpState{Node: w}, true}, "DrainNode": {state.DrainNode{ID: w}, false},
		"Fence": {state.Fence{ID: w}, false}, "TakeOver": {state.TakeOver{Node: w}, false}, "Leave": {state.Leave{ID: w}, true}, "Rejoin": {state.Rejoin{ID: w}, true},
		"Upgrade": {state.Upgrade{}, false}, "GoAway": {state.GoAway{ID: w}, true}, "ComeBack": {state.ComeBack{ID: w}, true}, "SwitchOff": {state.SwitchOff{ID: w}, true},
		"RecordVerification": {state.RecordVerification{Verification: state.Verification{Node: w}}, true},
		"RecordDrills":       {state.RecordDrills{}, false},
		"Configure":          {state.Configure{}, false},
		"SetReplicas":        {state.SetReplicas{Nodes: []string{w}}, false}, "MarkReplica": {state.MarkReplica{Node: w}, true},
		"ReportReplica": {state.ReportReplica{Node: w}, true}, "Promote": {state.Promote{Node: w}, true},
		"FallBack": {state.FallBack{To: w}, false}, "PinSnapshot": {state.PinSnapshot{Node: w}, true},
		"ReplaceKeys": {state.ReplaceKeys{}, false}, "From": {state.From{Node: w}, false},
		"SetRemote": {state.SetRemote{}, false}, "RemoveRemote": {state.RemoveRemote{}, false}, "ClaimRemote": {state.ClaimRemote{}, false}, "RequestTask": {state.RequestTask{}, false}, "RecordTask": {state.RecordTask{}, false},
		"ConfigureAlerts": {state.ConfigureAlerts{}, false}, "RecordAlerts": {state.RecordAlerts{}, false},
		"CreateAPIToken": {state.CreateAPIToken{}, false}, "RevokeAPIToken": {state.RevokeAPIToken{}, false},
		"SetIssuers": {state.SetIssuers{}, false}, "RecordCertificate": {state.RecordCertificate{}, false},
		"ReportEntrance": {state.ReportEntrance{Node: w}, true}, "RecordArrival": {state.RecordArrival{}, false},
		"ReportPrimary": {state.ReportPrimary{Node: w}, true}, "Depose": {state.Depose{}, false}, "Acquit": {state.Acquit{}, false}, "Nominate": {state.Nominate{Node: w}, false},
		"StopCopy": {state.StopCopy{Node: w}, true}, "StartCopy": {state.StartCopy{Node: w}, true}, "ReportComparison": {state.ReportComparison{Node: w}, true}, "ReportCopySaved": {state.ReportCopySaved{Node: w}, true},
		"EvictSnapshot": {state.EvictSnapshot{Node: w}, false}, "WriteOffSnapshots": {state.WriteOffSnapshots{}, false},
		"SetAddress": {state.SetAddress{Address: state.Address{Node: w}}, false}, "RecordDNS": {state.RecordDNS{}, false},
		"SetMaintenance": {state.SetMaintenance{}, false},
		"SetProject":     {state.SetProject{}, false},
		"Enrol":          {state.Enrol{}, true}, "RevokePerson": {state.RevokePerson{}, false},
		"SetSecret": {state.SetSecret{}, false}, "RemoveSecret": {state.RemoveSecret{}, false}, "SealSecrets": {state.SealSecrets{}, false}, "SetRecovery": {state.SetRecovery{}, false}, "KeepStateKey": {state.KeepStateKey{}, false},
	}
}

// TestMayPropose goes through every command: what a worker may say of itself it may not say of another, and a manager may say all.
func TestMayPropose(t *testing.T) {
	t.Parallel()
	s := removable(t)
	other := applyNode(3)
	s.Nodes = s.Nodes.Set(other.ID, other)
	all := said()
	for _, typ := range codec.CommandTypes() {
		c, ok := all[typ.Name()]
		if !ok {
			t.Errorf("who may propose %s? Say so in speaksOf, and here", typ.Name())
			continue
		}
		if why := state.MayPropose(s, "id-n2", c.cmd); (why == "") != c.may {
			t.Errorf("a worker's %s about itself: %q", typ.Name(), why)
		}
		proven := typ.Name() == "Admit" || typ.Name() == "Enrol"
		if !proven && state.MayPropose(s, other.ID, c.cmd) == "" {
			t.Errorf("a worker may propose %s about another node", typ.Name())
		}
		if why := state.MayPropose(s, "id-n1", c.cmd); why != "" {
			t.Errorf("a manager's %s: %s", typ.Name(), why)
		}
		if state.MayPropose(s, "id-stranger", c.cmd) == "" {
			t.Errorf("a stranger may propose %s", typ.Name())
		}
	}
	imported := state.TakeSnapshot{Snapshot: state.Snapshot{Node: "id-n2"}, Foreign: true}
	if state.MayPropose(s, "id-n2", imported) == "" {
		t.Error("a worker may import a snapshot of any service")
	}
}

// An entry counts as the word of the node from which the leader got it. Nobody can say within it that he is another.
func TestEntryFromAWorker(t *testing.T) {
	t.Parallel()
	s := removable(t)
	moved, own := state.UpdateNode{ID: "id-n1", Host: "elsewhere"}, state.UpdateNode{ID: "id-n2", Host: "here"}
	next, res := state.Apply(s, 30, []state.Command{state.From{Node: "id-n2"}, moved, own, state.From{Node: "id-n1"}, moved})
	for i, want := range []state.Code{state.OK, state.ErrDenied, state.OK, state.ErrDenied, state.ErrDenied} {
		if res[i].Code != want {
			t.Errorf("command %d: %+v, not %q", i, res[i], want)
		}
	}
	if next.Nodes.At("id-n1").Host == "elsewhere" || next.Nodes.At("id-n2").Host != "here" {
		t.Error("State has what a worker said about another node, or lacks what it said about itself")
	}
	if own := applyAll(t, s, 30, moved); own.Nodes.At("id-n1").Host != "elsewhere" {
		t.Error("the leader's own entry does not count")
	}
}

// A token of this release admits the machine that signed with it: a node that passes the request on, or reads State, cannot use it for another.
func TestAdmitIsSigned(t *testing.T) {
	t.Parallel()
	s := removable(t)
	seed := make([]byte, ed25519.SeedSize)
	key := ed25519.NewKeyFromSeed(seed)
	tok := applyToken("signed", 5)
	tok.Hash, tok.Key, tok.Role = nil, key.Public().(ed25519.PublicKey), state.RoleManager
	s = applyAll(t, s, 30, state.CreateToken{Token: tok})
	ask := state.Admit{Token: tok.ID, Node: applyNode(3), Now: applyTime}
	ask.Node.Server, ask.Node.StateMax = true, state.StateVersion
	ask.Proof = ed25519.Sign(key, ask.Text())
	if n := applyAll(t, s, 31, ask).Nodes.At(ask.Node.ID); n.Role() != state.RoleManager {
		t.Errorf("%+v", n)
	}
	for name, forge := range map[string]func(*state.Admit){
		"no proof":        func(a *state.Admit) { a.Proof = nil },
		"what State has":  func(a *state.Admit) { a.Proof, a.Secret = nil, tok.Key },
		"another key":     func(a *state.Admit) { a.Node.ID, a.Node.Key = "id-x", []byte("x") },
		"another sealing": func(a *state.Admit) { a.Node.SealKey = []byte("x") },
		"another name":    func(a *state.Admit) { a.Node.Name = "x" },
	} {
		forged := ask
		forge(&forged)
		if _, res := state.Apply(s, 31, []state.Command{forged}); res[0].Code != state.ErrSecret {
			t.Errorf("%s: %+v", name, res[0])
		}
	}
	odd := tok
	odd.ID, odd.Key = "odd", []byte("short")
	ask.Token = odd.ID
	if _, res := state.Apply(s, 31, []state.Command{state.CreateToken{Token: odd}, ask}); res[1].Code != state.ErrSecret {
		t.Errorf("a token with half a key: %+v", res[1])
	}

	// An agent without root is a worker, for its services could read its key, unless the cluster began so.
	ask = state.Admit{Token: tok.ID, Node: applyNode(4), Now: applyTime}
	ask.Node.StateMax = state.StateVersion
	ask.Proof = ed25519.Sign(key, ask.Text())
	if n := applyAll(t, s, 31, ask).Nodes.At(ask.Node.ID); n.Role() != state.RoleWorker {
		t.Errorf("%+v", n)
	}
	s.Cluster.Rootless = true
	if n := applyAll(t, s, 31, ask).Nodes.At(ask.Node.ID); n.Role() != state.RoleManager {
		t.Errorf("%+v", n)
	}
}

// Tokens of earlier releases are no proof from a worker: State has all that a request needs. Nor does a worker say what time it is.
func TestTokensThatWorkersRead(t *testing.T) {
	t.Parallel()
	s := applyAll(t, removable(t), 30, state.CreateToken{Token: applyToken("old", 5)})
	ask := state.Admit{Token: "old", Secret: s.Tokens.At("old").Hash, Node: applyNode(3), Now: applyTime}
	ask.Node.StateMax = state.StateVersion
	for node, want := range map[string]state.Code{"id-n2": state.ErrDenied, "id-n1": state.OK} {
		if _, res := state.Apply(s, 31, []state.Command{state.From{Node: node}, ask}); res[1].Code != want {
			t.Errorf("%s: %+v", node, res[1])
		}
	}
	late := applyTime.Add(1e6 * time.Hour)
	if _, res := state.Apply(s, 31, []state.Command{state.StampedBy(late, ask)}); res[0].Code != state.ErrExpired {
		t.Errorf("an expired token: %+v", res[0])
	}
}
