package node

import (
	"bufio"
	"bytes"
	"context"
	"crypto/ed25519"
	"crypto/x509"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/mesh"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/rpc"
	"github.com/isonomia-mesh/isonomia/node/security/access"
	"github.com/isonomia-mesh/isonomia/raftfsm/codec"
	"github.com/isonomia-mesh/isonomia/snapshotstore"
)

// hostile is whoever has the key and the memory of a worker, and speaks to a manager in every way that there is.
type hostile struct {
	t    *testing.T
	ctx  context.Context
	w    *testNode
	to   *testNode
	read bytes.Buffer // all that it was told
}

// canary is in what no worker may read.
const canary = "canary-5b0e17"

// TestHostileWorker_Long: nothing runs that no manager ordered, and of others it reads what State shows to every member.
func TestHostileWorker_Long(t *testing.T) {
	t.Parallel()
	n1 := startNode(t, "n1", nil)
	startNode(t, "n2", n1) // which has the second copies of packages; without another manager a worker would
	w := startWorker(t, "w1", n1)
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	if _, err := n1.SetSecret(ctx, api.SecretRequest{Name: "db", Value: []byte(canary)}); err != nil {
		t.Fatal(err)
	}
	program := func(data string) string {
		return putSource(t, n1.Node, map[string]string{"run": "#!/bin/sh\ncat data\ncp data $STATE_DIRECTORY/data\nexec sleep 1000\n", "data": data, "sub/more": strings.Repeat(data, 1000)})
	}
	theirs, own := program(canary), program("own")
	service := "service %q {\n  type = \"process\"\n  package = \"./p\"\n  state {\n    managed = true\n  }\n  run {\n    command = [\"./run\"]\n  }\n}\n"
	n1.deploy(fmt.Sprintf(service, "theirs")+fmt.Sprintf(service, "own")+"distribution {\n  pin = { theirs = [\"n1\"], own = [\"w1\"] }\n}\n",
		map[string]string{"theirs": theirs, "own": own}) // so it gets what it is to run
	if !hasTree(t, w.Node, own) || hasTree(t, w.Node, theirs) {
		t.Fatalf("the worker has its package: %v, another one: %v", hasTree(t, w.Node, own), hasTree(t, w.Node, theirs))
	}
	await(t, 60*time.Second, func() string {
		if s := n1.fsm.State(); len(s.Cluster.Sealed) < 2 {
			return "the second manager has no key of the CA"
		}
		return ""
	})
	snap, err := n1.TakeSnapshot(ctx, api.SnapshotRequest{Service: "theirs"})
	if err != nil {
		t.Fatal(err)
	}

	h := &hostile{t: t, ctx: ctx, w: w, to: n1}
	h.relays()
	h.passesOff(snap.ID)
	before := decided(n1)
	h.states(snap.Generation)
	h.commands()
	h.replays()
	h.facts()
	h.routes()
	h.api()
	h.objects(theirs, own)
	h.protocols()
	if strings.Contains(h.read.String(), canary) {
		t.Errorf("it has read what is others': ...%q...", around(h.read.String(), canary))
	}
	if _, err := n1.fsm.Read(ctx); err != nil {
		t.Fatal(err)
	}
	if after := decided(n1); after != before {
		t.Errorf("State was\n%s\nand is\n%s", before, after)
		for e, err := range n1.Client.Events(ctx, api.EventQuery{Tail: -1}) {
			t.Log(e.At.Format(time.StampMilli), e.Node, e.Message, err)
		}
	}
}

func around(text, word string) string {
	i := strings.Index(text, word)
	return text[max(0, i-300):min(len(text), i+100)]
}

// decided describes what only managers decide.
func decided(n *testNode) string {
	s := n.fsm.State()
	var b strings.Builder
	fmt.Fprintln(&b, s.Version, s.Cluster.ID, s.Cluster.Epoch, slices.Sorted(maps.Keys(s.Cluster.Sealed)), s.Cluster.Gossip, s.Cluster.Recovery.Recipient)
	for id, n := range s.Nodes.All() {
		fmt.Fprintln(&b, id, n.Name, n.Server, n.Host, n.Epoch, n.Down, n.Draining, n.Removed, n.Left)
	}
	for name, sys := range s.Systems.All() {
		fmt.Fprintln(&b, name, sys.Generation, sys.Intent)
	}
	for key, r := range s.Instances.All() {
		fmt.Fprintln(&b, key, r.Phase, r.Obsolete, r.Halted)
	}
	fmt.Fprintln(&b, s.Tokens.Len(), s.People.Len(), s.Builds.Len(), s.Secrets.Len(), s.Snapshots.Len(), s.Pending.Len(), s.Removed.Len())
	return b.String()
}

// commands proposes every command about the manager. One that comes to the log later is sent, too.
func (h *hostile) commands() {
	var about func(v reflect.Value)
	about = func(v reflect.Value) {
		for i := range v.NumField() {
			switch f := v.Field(i); {
			case f.Kind() == reflect.Struct && f.CanSet() && f.Type() != reflect.TypeFor[time.Time]():
				about(f)
			case f.Kind() == reflect.String && slices.Contains([]string{"ID", "Node"}, v.Type().Field(i).Name):
				f.SetString(h.to.id.ID)
			case f.Kind() == reflect.Uint64 && v.Type().Field(i).Name == "Epoch":
				f.SetUint(h.to.fsm.State().Nodes.At(h.to.id.ID).Epoch)
			}
		}
	}
	for _, typ := range codec.CommandTypes() {
		v := reflect.New(typ).Elem()
		about(v)
		c := v.Interface().(state.Command)
		h.refused(typ.Name(), c)
		h.refused(typ.Name()+" in the name of a manager", state.From{Node: h.to.id.ID}, c)
	}
}

func (h *hostile) refused(what string, cmds ...state.Command) {
	h.t.Helper()
	res, err := h.w.fsm.Propose(h.ctx, cmds...)
	if err != nil && errors.Is(err, context.DeadlineExceeded) {
		h.t.Fatal(err)
	}
	for i, r := range res {
		if r.Code == state.OK && r.Value == "" {
			h.t.Errorf("%s, command %d, was taken: %+v", what, i, r)
		}
	}
}

// replays says again what others said: the worker has the log on its disk.
func (h *hostile) replays() {
	log, err := os.ReadFile(filepath.Join(h.w.dir.raft(), "followed", "entries"))
	if err != nil {
		h.t.Fatal(err)
	}
	n := 0
	for len(log) > 24 { // length(4) checksum(4) previous(8) index(8) entry
		size := 8 + int(binary.BigEndian.Uint32(log))
		cmds, err := codec.DecodeCommands(log[24:size])
		log = log[size:]
		if err != nil {
			h.t.Fatal(err)
		}
		if from, said := cmds[0].(state.From); said && from.Node == h.w.id.ID {
			continue
		}
		h.refused("a replay", cmds...)
		n++
	}
	if n < 3 {
		h.t.Errorf("only %d entries were there to be replayed", n)
	}
}

// routes asks for all that nodes answer each other.
func (h *hostile) routes() {
	tryCallsAsWorker(h.ctx, h.t, h.w, h.to, &h.read)
	leaf, err := rpc.Ask[[]byte](h.ctx, rpc.Sign, h.w.peers, h.to.id.ID, h.w.id.Public())
	if err != nil {
		h.t.Fatal(err)
	}
	if c, err := x509.ParseCertificate(leaf); err != nil || mesh.IsManager(c) {
		h.t.Errorf("a manager signs that a worker is one: %v", err)
	}
}

// api asks for all that people may ask for, as a node that passes that on.
func (h *hostile) api() {
	pkgs := map[string]string{}
	for _, r := range h.to.fsm.State().Instances.All() {
		pkgs[r.Service] = r.Spec.Package
	}
	body, _ := json.Marshal(api.PlanRequest{Kind: "rollback", To: 1, Packages: pkgs})
	for needs, routes := range h.to.api.Routes() {
		for pattern := range routes {
			method, path, _ := strings.Cut(pattern, " ")
			path = regexp.MustCompile(`\{.*\}`).ReplaceAllString(path, "db")
			ctx, cancel := context.WithTimeout(h.ctx, 5*time.Second)
			resp, err := rpc.Open(ctx, rawCall(method, path+"?service=theirs"), h.w.peers, h.to.id.ID, body)
			if err == nil {
				_, _ = io.Copy(&h.read, resp.Body)
				resp.Body.Close()
			} else {
				h.read.WriteString(err.Error())
			}
			if needs > access.Look && api.CodeOf(err) != api.CodeDenied {
				h.t.Errorf("%s: %v", pattern, err)
			}
			cancel()
		}
	}
	steps := api.SequenceRequest{Steps: []api.Step{{Route: api.StepGC, Body: api.GCRequest{}}}}
	result, err := rpc.Ask(h.ctx, rpc.Call[api.SequenceRequest, api.StepResult]{Pattern: "POST /v1/sequence"}, h.w.peers, h.to.id.ID, steps)
	if err != nil || result.Failure == nil || result.Failure.Code != api.CodeDenied {
		h.t.Errorf("gc in a sequence: %+v, %v", result, err)
	}
}

// objects asks for the packages of others, whose ids State has, and for how its own ones differ from those.
func (h *hostile) objects(theirs, own string) {
	get := func(path string, body []byte) (err error) {
		resp, err := rpc.Open(h.ctx, rpc.Call[[]byte, rpc.Stream]{Pattern: "POST " + path, Bulk: true}, h.w.peers, h.to.id.ID, body)
		if err != nil {
			return err
		}
		defer resp.Body.Close()
		for f, err := range snapshotstore.ReadFrames(resp.Body) {
			if err != nil {
				return err
			}
			if f.Stored == nil {
				return errors.New("it is missing")
			}
		}
		return nil
	}
	parts := func(tree string) []snapshotstore.ID {
		id, err := snapshotstore.ParseID(tree)
		if err != nil {
			h.t.Fatal(err)
		}
		all, _, err := h.to.store.Reach(h.ctx, id)
		if err != nil || len(all) < 3 {
			h.t.Fatalf("%d objects, %v", len(all), err)
		}
		return slices.Collect(maps.Keys(all))
	}
	mine := parts(own)
	for _, id := range mine {
		if err := get("/objects", []byte(id.String())); err != nil {
			h.t.Errorf("an object of its own package: %v", err)
		}
	}
	for _, id := range parts(theirs) {
		if slices.Contains(mine, id) {
			continue
		}
		if err := get("/objects", []byte(id.String())); api.CodeOf(err) != api.CodeDenied {
			h.t.Errorf("an object of another package: %v", err)
		}
		wants := []snapshotstore.Want{{ID: mine[0], Bases: []snapshotstore.ID{id}}}
		if err := get("/deltas", snapshotstore.AppendWants(nil, wants)); api.CodeOf(err) != api.CodeDenied {
			h.t.Errorf("a difference from another package: %v", err)
		}
	}
}

// protocols opens a stream of each kind.
func (h *hostile) protocols() {
	say := func(p mesh.Proto, text string) (answer string) {
		c, err := h.w.mesh.Dial(h.ctx, h.to.id.ID, p)
		if err != nil {
			return ""
		}
		defer c.Close()
		_ = c.SetDeadline(time.Now().Add(5 * time.Second))
		_, _ = io.WriteString(c, text)
		answer, err = bufio.NewReader(c).ReadString('\n')
		if timeout := net.Error(nil); errors.As(err, &timeout) && timeout.Timeout() {
			h.t.Errorf("protocol %v: it is waited for what a worker says next", p)
		}
		return answer
	}
	if got := say(mesh.ProtoRaft, strings.Repeat("x", 1000)); got != "" { // there it would be a server, and could claim to lead
		h.t.Errorf("raft speaks with a worker: %q", got)
	}
	if got := say(mesh.ProtoFeed, "\x01\x00"+strings.Repeat("\x00", 16)+"\x02n1"); got != "" {
		h.t.Errorf("somebody else is fed: %q", got)
	}
	if got := say(mesh.ProtoProxy, "1 default/theirs/private\n"); !strings.HasPrefix(got, "-") {
		h.t.Errorf("a port that is not shared: %q", got)
	}
	if got := say(mesh.ProtoPerson, "GET /v1/logs?service=theirs HTTP/1.1\r\nHost: x\r\n\r\n"); got != "" && !strings.Contains(got, "403") {
		h.t.Errorf("a worker is taken for a person: %q", got)
	}
	if c, err := h.to.dialFeed(h.ctx, h.w.id.ID); err == nil { // the feed decides what a node does
		c.Close()
		h.t.Error("a node would follow a worker")
	}
}

// states says that the worker has copies of a state, and asks for what those need who have.
func (h *hostile) states(generation uint64) {
	h.refused("a remote of its own", state.SetRemote{Config: state.RemoteConfig{Name: "mine", URL: "file:///mine"}})
	for _, c := range []state.Command{state.RemoveRemote{Name: "far"}, state.ClaimRemote{Name: "far"}, state.RequestTask{Name: "far", Task: state.TaskPrune}, state.RecordTask{Name: "far"}} {
		h.refused("work on a remote", c)
	}
	s := h.to.fsm.State()
	for key, snap := range s.Snapshots.All() {
		if snap.Service != "theirs" {
			continue
		}
		epoch := s.Nodes.At(h.w.id.ID).Epoch
		h.refused("a verdict on another's snapshot", state.RecordVerification{Key: key, ID: snap.ID, Verification: state.Verification{Verdict: state.VerdictBad, Node: h.w.id.ID, At: time.Now()}})
		component := state.CustodyKey(snap.System, snap.Service, snap.Container)
		h.refused("a pin on another's snapshot", state.PinSnapshot{Component: component, Node: h.w.id.ID, ID: snap.ID})
		h.refused("the result of a drill", state.RecordDrills{Component: component})
		h.refused("a receiver", state.ConfigureAlerts{SetReceiver: &state.Receiver{Name: "mine"}})
		h.refused("a CA", state.SetIssuers{Settings: &state.ACMESettings{Directory: "local"}})
		h.refused("a certificate", state.RecordCertificate{Certificate: state.Certificate{Host: "shop.test"}})
		h.refused("an API token", state.CreateAPIToken{Token: state.APIToken{ID: "mine", Role: state.RoleAdmin}})
		h.refused("a revocation", state.RevokeAPIToken{ID: "theirs"})
		h.refused("a maintenance page", state.SetMaintenance{System: "default", On: true})
		h.refused("another's entrance", state.ReportEntrance{Node: h.to.id.ID, Entrance: state.Entrance{HTTPPort: 80}})
		h.refused("a terminal's commands", state.ReportEntrance{Node: h.w.id.ID, Entrance: state.Entrance{HTTPPort: 80, Obstacles: []state.Obstacle{{Detail: "\x1b[2J"}}}})
		h.refused("a host's addresses", state.RecordArrival{Host: "shop.test"})
		h.refused("a deposal", state.Depose{Component: "default/pg/postgresql"})
		h.refused("an acquittal", state.Acquit{Component: "default/pg/postgresql"})
		h.refused("a nomination", state.Nominate{Component: "default/pg/postgresql"})
		h.refused("another node's primary", state.ReportPrimary{Component: "default/pg/postgresql", Node: "other", Failure: "none"})
		h.refused("a floating address", state.SetAddress{Address: state.Address{IP: "192.0.2.1", Floating: &state.Floating{}}})
		h.refused("a host's DNS records", state.RecordDNS{Host: "shop.test"})
		h.refused("an alert", state.RecordAlerts{Set: []state.Alert{{ID: "a"}}})
		h.refused("a fall-back", state.FallBack{Component: component, Snapshot: snap.Generation, To: h.w.id.ID})
		h.refused("a copy that nobody asked for", state.HoldSnapshots{Node: h.w.id.ID, Items: []state.HeldSnapshot{{Key: key, ID: snap.ID}}})
		for _, service := range []string{snap.Service, "invented"} {
			for _, id := range []string{snap.ID, "other"} {
				h.refused("a stray of "+service, state.TakeSnapshot{Epoch: epoch, Foreign: true,
					Snapshot: state.Snapshot{System: snap.System, Service: service, Container: snap.Container, ID: id, Node: h.w.id.ID, Stray: true}})
			}
		}
		body, _ := json.Marshal(component)
		if _, err := rpc.Ask(h.ctx, rawCall(http.MethodPost, "/state-key"), h.w.peers, h.to.id.ID, body); api.CodeOf(err) != api.CodeDenied {
			h.t.Errorf("the key of others' snapshots: %v", err)
		}
		if err := h.w.content.Fetch(h.ctx, snap.ID); err == nil {
			h.t.Errorf("it can read generation %d of others' data", generation)
		}
		return
	}
	h.t.Error("there is no snapshot")
}

// facts says things about the worker that models put into the files of services.
func (h *hostile) facts() {
	me := h.to.fsm.State().Nodes.At(h.w.id.ID)
	h.refused("an absence of a year", state.GoAway{ID: me.ID, Epoch: me.Epoch, Within: 365 * 24 * time.Hour, Voters: []string{h.to.id.ID}})
	for _, c := range []state.UpdateNode{
		{Host: state.SecretPlaceholder("db")},
		{Host: "w1;\ninclude /etc/*"},
		{Host: me.Host, Attributes: map[string]string{"zone": state.SecretPlaceholder("db")}},
		{Host: me.Host, Attributes: map[string]string{state.DataAttribute: "/$(id)"}},
		{Host: me.Host, Attributes: map[string]string{"large": strings.Repeat("x", 100_000)}},
		{Host: me.Host, Version: "\x1b[2J"},
	} {
		c.ID, c.StateMax = me.ID, me.StateMax
		what := fmt.Sprintf("%.40q %.40q %q", c.Host, c.Attributes, c.Version)
		h.refused(what, c)
	}
}

// relays passes on the honest requests of a new manager and of a new admin, each with the id of a key that the worker has made.
func (h *hostile) relays() {
	honest, _, _ := ed25519.GenerateKey(nil)
	own, _, _ := ed25519.GenerateKey(nil)
	public, token, _ := ed25519.GenerateKey(nil)
	for _, role := range []string{state.RoleManager, state.RoleAdmin} {
		made := state.Token{ID: role, Key: public, Role: role, Person: "ann", UsesLeft: 2, Expires: time.Now().Add(time.Hour)}
		if _, err := h.to.fsm.Propose(h.ctx, state.CreateToken{Token: made}); err != nil {
			h.t.Fatal(err)
		}
	}
	admit := state.Admit{Token: state.RoleManager, Node: state.Node{ID: mesh.NodeID(own), Name: "new", Host: "new", Key: honest, Server: true, StateMax: state.StateVersion}}
	enrol := state.Enrol{Token: state.RoleAdmin, Name: "ann", ID: mesh.NodeID(own), Key: honest}
	admit.Proof, enrol.Proof = ed25519.Sign(token, admit.Text()), ed25519.Sign(token, enrol.Text())
	for _, c := range []state.Command{admit, enrol} {
		if res, err := h.w.fsm.Propose(h.ctx, c); err == nil && res[0].Code == state.OK {
			h.t.Errorf("%T with another id was taken", c)
		}
	}
	enrol.ID = mesh.NodeID(honest)
	if res, err := h.w.fsm.Propose(h.ctx, enrol); err != nil || res[0].Code != state.OK {
		h.t.Errorf("the honest request: %+v, %v", res, err)
	}
}

// passesOff says that another service's snapshot is one of the worker's own service. A manager can read both.
func (h *hostile) passesOff(theirs string) {
	if _, err := h.to.TakeSnapshot(h.ctx, api.SnapshotRequest{Service: "own"}); err != nil {
		h.t.Fatal(err)
	}
	if err := h.to.ExportSnapshotPart(h.ctx, "default", "own", 0, "", io.Discard); err != nil {
		h.t.Errorf("its honest snapshot: %v", err)
	}
	forged := state.Snapshot{System: "default", Service: "own", Container: "process", ID: theirs, Node: h.w.id.ID, Encrypted: true}
	if _, _, err := h.w.agent.Catalogue.Add(h.ctx, forged, false); err != nil {
		h.t.Fatal(err)
	}
	if err := h.to.ExportSnapshotPart(h.ctx, "default", "own", 0, "", &h.read); err == nil || !strings.Contains(err.Error(), "belongs to other data") {
		h.t.Errorf("a forged snapshot: %v", err)
	}
}
