package raftfsm

import (
	"bytes"
	"compress/gzip"
	"crypto/ed25519"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/fxamacker/cbor/v2"

	"github.com/isonomia-mesh/isonomia/internal/testkit/soak"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/raftfsm/codec"
)

// recordedLog is a log with the beginning of a digest after each entry: of State, and of what the gates let pass in it.
type recordedLog struct {
	Entries [][]byte
	Digests [][8]byte
}

func recordedDigest(s *state.State) (short [8]byte) {
	h := sha256.New()
	st := codec.Digest(s)
	h.Write(st[:])
	for key, r := range s.Instances.All() {
		fmt.Fprintln(h, key, state.CanStart(s, r) == "", state.CanStop(s, r) == "", state.CanSave(s, r) == "", state.CanRestore(s, r) == "")
	}
	for name := range s.Systems.All() {
		fmt.Fprintln(h, name, state.CanSettle(s, name) == "")
	}
	for id := range s.Nodes.All() {
		fmt.Fprintln(h, id, state.MayLeave(s, id) == "")
	}
	copy(short[:], h.Sum(nil))
	return short
}

// otherState is what the developer reads whose change made another State of an old log.
const otherState = `%s: entry %d (%s) makes another State than when the log was recorded.

What changed: something that Apply reaches. That is Apply itself, the gates, a constant or table that they read, a field of State, or its encoding.
Why it matters: nodes replay old logs, and releases run side by side during an upgrade. Two of them that make different States of one log tear the cluster apart.
What to do: undo the change, or have it count only in a State of a higher Version: raise state.StateVersion, keep the old behaviour for older States,
  and record a log for the new version with RECORD_LOG=1 go test -run TestRecordedLogs ./raftfsm. Recordings that exist are never made anew.`

// recordedVersions are those that releases have stored, and the newest. An upgrade jumps to the leader's version, so no log has another.
var recordedVersions = []int{1, 5, 10, 16, 19, 24, 25, state.StateVersion}

// TestRecordedLogs replays the log that was recorded for each version of State. RECORD_LOG=1 records one for a version that has none.
func TestRecordedLogs(t *testing.T) { replayAll(t, 64) }

// TestReplayEntryByEntry_Long also finds a difference that a later entry covers. Digests take nearly all its time, so CI
// compares every seventh State.
//
//ci:core
//soak:releases
func TestReplayEntryByEntry_Long(t *testing.T) { replayAll(t, soak.Pick(7, 1, 1)) }

func replayAll(t *testing.T, compareEvery int) {
	hasOneThread(t)
	t.Parallel()
	for _, version := range recordedVersions {
		path := filepath.Join("testdata", fmt.Sprintf("log-of-state-%d.gz", version))
		in, err := readRecorded(path)
		if errors.Is(err, fs.ErrNotExist) && version == state.StateVersion && os.Getenv("RECORD_LOG") == "1" {
			in = recordLog(t)
			err = writeRecorded(path, in)
		}
		if err != nil {
			t.Fatalf("no recorded log for version %d of State: %v\nRecord one with RECORD_LOG=1 go test -run TestRecordedLogs ./raftfsm", version, err)
		}
		replay(t, path, in, version == state.StateVersion, compareEvery)
	}
}

// replay compares States with the recording. The newest recording has every command, accepted at least once.
func replay(t *testing.T, path string, in recordedLog, newest bool, compareEvery int) {
	t.Helper()
	s := &state.State{}
	accepted := map[reflect.Type]bool{}
	for i, entry := range in.Entries {
		cmds, err := codec.DecodeCommands(entry)
		if err != nil {
			t.Fatalf("%s: entry %d cannot be read any more, and it may lie in logs on disk: %v", path, i+1, err)
		}
		var res []state.Result
		s, res = state.Apply(s, uint64(i+1), cmds)
		if due := (len(in.Entries)-1-i)%compareEvery == 0; due && recordedDigest(s) != in.Digests[i] {
			if compareEvery > 1 {
				replay(t, path, in, newest, 1) // names the first entry that differs
			}
			t.Fatalf(otherState, path, i+1, typesOf(cmds))
		}
		for j, r := range res {
			accepted[reflect.TypeOf(cmds[j])] = accepted[reflect.TypeOf(cmds[j])] || r.Code == state.OK
		}
	}
	for _, typ := range codec.CommandTypes() {
		if newest && !accepted[typ] {
			t.Errorf("%s has no %s that was accepted: a new command needs a new state.StateVersion, and recordLog must use it", path, typ.Name())
		}
	}
}

func typesOf(cmds []state.Command) string {
	var names []string
	for _, c := range cmds {
		names = append(names, reflect.TypeOf(c).Name())
	}
	return strings.Join(slices.Compact(names), ", ")
}

func readRecorded(path string) (in recordedLog, err error) {
	f, err := os.Open(path)
	if err != nil {
		return in, err
	}
	defer f.Close()
	z, err := gzip.NewReader(f)
	if err != nil {
		return in, err
	}
	b, err := io.ReadAll(z)
	if err != nil {
		return in, err
	}
	return in, cbor.Unmarshal(b, &in)
}

func writeRecorded(path string, in recordedLog) error {
	b, err := cbor.Marshal(in)
	if err != nil {
		return err
	}
	var out bytes.Buffer
	z, err := gzip.NewWriterLevel(&out, gzip.BestCompression)
	if err != nil {
		return err
	}
	if _, err := z.Write(b); err != nil {
		return err
	}
	if err := z.Close(); err != nil {
		return err
	}
	return os.WriteFile(path, out.Bytes(), 0o644)
}

// recordLog runs a simulated cluster through all that State can be asked to do.
func recordLog(t *testing.T) recordedLog {
	s := newSim(t, 3, 4)
	s.deploy("first", s.simModel(9, "", ""))
	s.storm(60)
	s.await(10 * time.Minute)
	s.upgradeNodes()
	s.deploy("second", s.simModel(8, "2", ""))
	s.storm(60)
	s.await(10 * time.Minute)
	for i := 0; s.returns == 0; i++ {
		s.deploy(fmt.Sprint("again", i), s.simModel(8, fmt.Sprint(i), ""))
		s.await(10 * time.Minute)
		s.rollback()
		s.await(10 * time.Minute)
	}
	for s.taken == 0 {
		s.absence()
		s.await(10 * time.Minute)
	}
	s.recordAdjustments()
	s.recordStopRule()
	s.recordOutage()
	s.recordFallBack()
	s.recordSiblings()
	s.recordRewiring()
	s.recordReplicas()
	s.recordMirror()
	s.recordReloads()
	s.recordTrialSecrets()
	s.recordProject()
	s.deploy("aborted", s.simModel(7, "2", ""))
	s.accept(state.Abort{Proposal: "abort", System: simSystem, By: "ann"})
	s.await(10 * time.Minute)
	s.deploy("broken", s.simModel(6, "3", "s03"))
	s.recordRetry()
	s.await(10 * time.Minute)
	for i, src := range recordedStates {
		s.deploy(fmt.Sprint("states", i), state.Source{Files: map[string][]byte{"services.hcl": []byte(src)}})
		s.await(10 * time.Minute)
	}
	s.recordUndeployed()
	s.recordMembers()
	s.recordRefusals()
	s.recordBounds()
	s.recordRecovery()
	s.recordLosses()
	s.recordDiscard()
	s.recordMount()
	s.recordCuts()
	s.recordUnreadyAndProtocols()
	s.recordLastingLayer()
	s.recordExits()
	s.recordKnownPorts()

	out := recordedLog{Entries: s.entries}
	for _, state := range s.log[1:] {
		out.Digests = append(out.Digests, recordedDigest(state))
	}
	return out
}

// recordedStates are models whose states are upgraded where they are, move, and are left behind: one that can be copied while it runs, one
// that cannot, and a program's own.
var recordedStates = []string{`
service "db" {
  type     = "postgresql-database"
  settings = { postgresqlUsername = "one" }
}
service "files" {
  type     = "fileset"
  settings = { stateDirs = "data", targetDir = "/srv/one" }
}
service "web" {
  type       = "process"
  depends_on = { db = "db", files = "files" }
  state { managed = true }
  run { command = ["run", dep.db.user] }
}
distribution { pin = { db = ["n1"], files = ["n2"], web = ["n3"] } }
`, `
service "db" {
  type     = "postgresql-database"
  settings = { postgresqlUsername = "two" }
}
service "files" {
  type     = "fileset"
  settings = { stateDirs = "data", targetDir = "/srv/two" }
}
service "web" {
  type       = "process"
  depends_on = { db = "db", files = "files" }
  state { managed = true }
  run { command = ["run", dep.db.user] }
}
distribution { pin = { db = ["n1"], files = ["n2"], web = ["n3"] } }
`, `
service "db" {
  type     = "postgresql-database"
  settings = { postgresqlUsername = "two" }
}
service "files" {
  type     = "fileset"
  settings = { stateDirs = "data", targetDir = "/srv/two" }
}
distribution { pin = { db = ["n2"], files = ["n1"] } }
`, `
service "db" {
  type     = "postgresql-database"
  settings = { postgresqlUsername = "two" }
}
`, `
service "files" {
  type     = "fileset"
  settings = { stateDirs = "data", targetDir = "/srv/two" }
}
distribution { pin = { files = ["n3"] } }
`, `
service "files" {
  type     = "fileset"
  settings = { stateDirs = "data", targetDir = "/srv/two" }
}
`}

// accept applies commands none of which may be refused.
func (s *sim) accept(cmds ...state.Command) {
	s.t.Helper()
	for i, r := range s.apply(cmds...) {
		if r.Code != state.OK {
			s.fatal("%T %+v: %+v", cmds[i], cmds[i], r)
		}
	}
}

// recordRemote adds a remote, fails twice to back up all of a system, and removes the remote.
func (s *sim) recordRemote() {
	s.accept(state.SetRemote{Config: state.RemoteConfig{Name: "far", URL: "file:///far", Secret: []byte("sealed"), Since: s.now}})
	s.accept(state.ClaimRemote{Name: "far", Revision: s.state.Remotes.At("far").Revision}, state.RequestTask{Name: "far", Task: state.TaskBackup})
	for _, at := range []time.Time{s.now, s.now.Add(time.Minute)} {
		s.accept(state.RecordTask{Name: "far", Claim: s.state.Remotes.At("far").Claim, Task: state.TaskBackup, Backup: state.BackupRecord{ID: "b", At: at},
			Record: state.TaskRecord{Index: s.state.Index, At: at, Failure: state.RemoteFailure{Cause: state.CauseSource, Since: at}},
			Copies: map[string]state.OffsiteCopy{"a/b/c": {ID: "tree", Generation: 1, Taken: at}, "a/gone/c": {}}})
	}
	s.recordEvictions("far")
	s.apply(state.RemoveRemote{Name: "far"})
	s.accept(state.RemoveRemote{Name: "far", DropSnapshots: true})
}

// recordEvictions gives a remote a snapshot that is evicted, and two that are streamed, of which it loses one.
func (s *sim) recordEvictions(remote string) {
	node, claim := s.state.Nodes.At(s.leader.id), s.state.Remotes.At(remote).Claim
	for i, to := range []string{"", remote, remote} {
		s.accept(state.TakeSnapshot{Foreign: true, Epoch: node.Epoch,
			Snapshot: state.Snapshot{System: simSystem, Service: "large", Container: "fileset", ID: fmt.Sprint(i), Node: node.ID, At: s.now, Remote: to}})
	}
	snaps := s.state.ServiceSnapshots(simSystem, "large")
	s.accept(state.EvictSnapshot{Key: snaps[0].Key(), ID: snaps[0].ID, Node: node.ID, Remote: remote, Claim: claim},
		state.WriteOffSnapshots{Remote: remote, Keys: []string{snaps[1].Key()}})
	for _, month := range []string{"2027-01", "2027-01", "2027-02"} {
		s.accept(state.RecordTask{Name: remote, Claim: claim, Task: state.TaskCheck, Traffic: state.Traffic{Month: month, Requests: 1, Sent: 2, Received: 3}})
	}
}

// recordContents dumps a carried database, and adds chains without contents, from before its arrival and from after it.
func (s *sim) recordContents() {
	node, database := s.state.Nodes.At(s.state.Custody.At(simCarrier).Node), s.state.Carried(simCarrier)[0]
	add := func(component string, x state.Snapshot) {
		x.System, x.Service, x.Container = state.SplitCustodyKey(component)
		x.Node, x.At = node.ID, s.now
		s.accept(state.TakeSnapshot{Snapshot: x, Epoch: node.Epoch})
	}
	add(database, state.Snapshot{ID: "dump"})
	for _, index := range []uint64{0, 1, s.state.Index} {
		add(simCarrier, state.Snapshot{ID: "chain", Archive: state.Archive{Chain: "a"}, Contents: state.Contents{AsOf: index}})
	}
	add(simCarrier, state.Snapshot{ID: "stopped"})
}

// recordStopRule gives a running service a lock.
func (s *sim) recordStopRule() {
	for i, update := range []string{"", `lock = ["ask"]`} {
		src := "service \"web\" {\n type = \"process\"\n run { command = [\"run\"] }\n update { " + update + " }\n}\n"
		s.deploy(fmt.Sprint("lock", i), state.Source{Files: map[string][]byte{"services.hcl": []byte(src)}})
		s.await(10 * time.Minute)
	}
	if r := s.state.ServiceInstances(simSystem, "web")[0]; len(r.Update.Lock) == 0 {
		s.fatal("no lock: %+v", r)
	}
}

// recordOutage cuts off a node with a site, which gets a spare and returns, and a state without a lease, which a person takes over.
func (s *sim) recordOutage() {
	for i, pins := range []string{`["n1"]`, `["n1", "n2"]`} {
		src := fmt.Sprintf(`
service "site" {
  type = "process"
  port "http" { assign = 8080 }
  run { command = ["run", self.port.http] }
}
service "kept" {
  type = "process"
  state {}
  run { command = ["run"] }
}
distribution { pin = { site = %s, kept = %[1]s } }
`, pins)
		s.deploy(fmt.Sprint("outage", i), state.Source{Files: map[string][]byte{"services.hcl": []byte(src)}})
		s.await(10 * time.Minute)
	}
	for range 100 { // for the lease and a copy
		s.turn()
	}
	home, taken := s.nodes[0], s.taken
	for s.cutOff(home); !s.state.Nodes.At(home.id).Fenced; {
		s.turn()
	}
	s.force(home)
	s.back(home)
	s.await(10 * time.Minute)
	if site := s.state.ServiceInstances(simSystem, "site"); s.taken == taken || len(site) != 1 || site[0].Node != home.id {
		s.fatal("%d states taken over; the site is %+v", s.taken-taken, site)
	}
}

// recordRetry has the rollback of a deployment fail, too, until the leader tries it again.
func (s *sim) recordRetry() {
	newest := func() state.Intent {
		in, _ := s.state.Intent(simSystem, s.state.Systems.At(simSystem).Intent)
		return in
	}
	for newest().Retries == 0 {
		if newest().Outcome == state.Settled { // the rollback had nothing to start
			s.deploy(fmt.Sprint("broken", len(s.entries)), s.simModel(6, fmt.Sprint(len(s.entries)), "s03"))
		}
		for _, n := range s.nodes {
			n.flaky = 0
			if newest().Kind == state.KindAuto {
				n.flaky = 1
			}
		}
		s.turn()
	}
	for _, n := range s.nodes {
		n.flaky = 0
	}
}

// recordUndeployed deletes the state of the database, which is not deployed any more, and its snapshots.
func (s *sim) recordUndeployed() {
	key := state.CustodyKey(simSystem, "db", "postgresql-database")
	holder := s.state.Custody.At(key).Node
	giveUp := state.GiveUpState{System: simSystem, Service: "db", Container: "postgresql-database", Node: holder, Epoch: s.state.Nodes.At(holder).Epoch, ToSnapshot: "last"}
	s.apply(giveUp) // there is no such snapshot yet
	s.accept(state.TakeSnapshot{Snapshot: state.Snapshot{System: simSystem, Service: "db", Container: giveUp.Container, ID: "last", Node: holder, At: s.now}, Epoch: giveUp.Epoch})
	s.accept(giveUp)
	s.accept(state.StartEmpty{Component: key, Epoch: s.state.Custody.At(key).Epoch})
	drop := state.DropSnapshots{Undeployed: true}
	for _, snap := range s.state.ComponentSnapshots(key) {
		drop.Keys = append(drop.Keys, snap.Key())
	}
	s.accept(drop)
}

// recordMembers has nodes come, change, leave, return and go for good, one with a state.
func (s *sim) recordMembers() {
	token := state.Token{ID: "spare", Role: "node", Hash: []byte("hash"), UsesLeft: 1, Created: s.now, Expires: s.now.Add(time.Hour)}
	spare := state.Node{ID: "spare", Name: "spare", Host: "10.0.0.99", Key: []byte("key"), StateMax: state.StateVersion}
	s.accept(state.CreateToken{Token: token}, state.Admit{Token: "spare", Secret: []byte("hash"), Node: spare, Now: s.now}, state.RevokeToken{ID: "spare"})
	dedicating := state.Token{ID: "dedicated", Role: state.RoleWorker, Systems: []string{"shop"}, Hash: []byte("hash"), UsesLeft: 1, Created: s.now, Expires: s.now.Add(time.Hour)}
	dedicated := state.Node{ID: "dedicated", Name: "dedicated", Systems: []string{simSystem}, StateMax: state.StateVersion}
	s.accept(state.CreateToken{Token: dedicating}, state.Admit{Token: "dedicated", Secret: []byte("hash"), Node: dedicated, Now: s.now}, state.RemoveNode{ID: "dedicated", At: s.now})
	s.accept(state.UpdateNode{ID: "spare", Host: "10.0.0.98", Attributes: map[string]string{"zone": "b"}, Version: "2", StateMax: 1, Sick: strings.Repeat("disk full ", state.MaxSick)})
	s.accept(state.SealCA{Sealed: map[string][]byte{"spare": []byte("sealed"), "node01": []byte("sealed")}})
	s.accept(state.RecordBuild{Build: state.BuildRecord{Input: "in", Output: "one", At: s.now}}, state.RecordBuild{Build: state.BuildRecord{Input: "in", Output: "two"}},
		state.RecordBuild{Build: state.BuildRecord{Input: "in", Output: "three"}, Replace: true})
	s.accept(state.Leave{ID: "spare", Epoch: 1}, state.Rejoin{ID: "spare"}, state.MarkUp{ID: "spare", Epoch: 2})
	s.accept(state.GoAway{ID: "spare", Epoch: 2, Within: time.Minute, At: s.now, Voters: []string{"node01"}}, state.ComeBack{ID: "spare", Epoch: 3},
		state.SwitchOff{ID: "spare", Epoch: 3}, state.RemoveNode{ID: "spare", At: s.now})
	holder := s.state.Custody.At(state.CustodyKey(simSystem, "files", "fileset")).Node
	tried := state.Snapshot{System: simSystem, Service: "files", Container: "fileset", ID: "tried", Node: holder, At: s.now, Server: "redis 7.0.15", Schema: "s"}
	s.accept(state.TakeSnapshot{Snapshot: tried, Epoch: s.state.Nodes.At(holder).Epoch})
	tried, _ = s.state.SnapshotByID(state.CustodyKey(simSystem, "files", "fileset"), tried.ID)
	for _, verdict := range []state.SnapshotVerdict{state.VerdictRunning, state.VerdictBad, state.VerdictUntried, state.VerdictVerified, state.VerdictUntried} {
		s.accept(state.RecordVerification{Key: tried.Key(), ID: tried.ID, Verification: state.Verification{Verdict: verdict, Node: holder, At: s.now, Took: time.Second}})
	}
	s.recordRemote()
	s.accept(state.RecordDrills{Component: state.CustodyKey(simSystem, "files", "fileset"), Drills: state.Drills{Peak: state.Amounts{"bytes": 1},
		Remotes: map[string]state.RemoteDrills{"far": {Last: state.Drill{Verdict: state.DrillPassed, At: s.now, Backup: "b", Restore: time.Second}}}}})
	s.accept(state.KeepStateKey{Component: "exposed", Key: state.StateKey{Number: 1, Readers: map[string][]byte{holder: []byte("sealed")}}})
	s.accept(state.RemoveNode{ID: holder, At: s.now}, state.RemoveNode{ID: holder, At: s.now})
	s.accept(state.ReplaceKeys{CA: []byte("new"), Sealed: map[string][]byte{"node01": []byte("sealed")}, Gossip: state.GossipKey{Salt: []byte("salt"), Name: []byte("name")}})
	s.accept(state.Fence{ID: holder, Epoch: s.state.Nodes.At(holder).Epoch})
	key := ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))
	ann := state.Enrol{Token: "ann", Name: "ann", ID: "ann's", Key: []byte("key"), Now: s.now}
	ann.Proof = ed25519.Sign(key, ann.Text())
	s.accept(state.CreateToken{Token: state.Token{ID: "ann", Role: state.RoleDeployer, Person: "ann", Key: key.Public().(ed25519.PublicKey), UsesLeft: 2, Created: s.now, Expires: s.now.Add(time.Hour)}},
		ann, ann)
	apiToken := func(id, maker string) state.Command {
		return state.CreateAPIToken{Token: state.APIToken{ID: id, Name: id, Role: state.RoleReader, Maker: maker, Created: s.now, Expires: s.now.Add(time.Hour)}}
	}
	s.accept(apiToken("ci", ann.ID), apiToken("job", "ci"), apiToken("board", ann.ID), apiToken("root", ""))
	s.accept(state.RevokeAPIToken{ID: "ci"})
	s.accept(state.RevokePerson{Name: "ann"})
	set := state.SetSecret{System: simSystem, Name: "db", Version: state.SecretVersion{Number: 1, Box: []byte("box"), At: s.now, By: "ann"}}
	s.accept(set, set, state.SealSecrets{Seals: []state.SecretSeal{{System: simSystem, Name: "db", Number: 1, Node: "node01", Key: []byte("sealed")}}})
	set.Version.Number = 2
	s.accept(set, state.RemoveSecret{System: simSystem, Name: "db"}, state.SetRecovery{Recovery: state.Recovery{Recipient: "age", Sealed: []byte("sealed")}, CA: s.state.Cluster.CA},
		state.KeepStateKey{Component: "c", Key: state.StateKey{Number: 1, Managers: []byte("m")}}, state.KeepStateKey{Component: "c", Key: state.StateKey{Number: 1, Readers: map[string][]byte{"n": []byte("s")}}})
	s.accept(state.Configure{Timing: state.TimingWAN})
	s.recordIngress()
	s.recordVisitors()
	s.recordAddresses()
	s.accept(state.SetIssuers{Settings: &state.ACMESettings{Email: "ops@example.org"}, Account: &state.ACMEAccount{Key: []byte("box")}, Local: &state.LocalCA{Root: "pem"}},
		state.RecordCertificate{Certificate: state.Certificate{Host: "shop.test", System: simSystem, Issued: state.IssuedCertificate{Chain: "pem", NotAfter: s.now}}})
	s.accept(state.RecordCertificate{Certificate: s.state.Certificates.At("shop.test"), Drop: true})
	ops := state.ConfigureAlerts{SetReceiver: &state.Receiver{Name: "ops", Kind: state.ReceiverMail, Box: []byte("box"), At: s.now}}
	s.accept(ops, state.RecordAlerts{Set: []state.Alert{{ID: "a", Fired: s.now, Deliveries: map[string]state.Delivery{"ops": state.DeliveryDone}}},
		Failures: map[string]state.ReceiverFailure{"ops": {Reason: "refused", Since: s.now}}})
	for _, c := range []state.ConfigureAlerts{{Mute: "ops"}, {Unmute: "ops"}, ops, {AddSilence: state.Silence{ID: "s", At: s.now, Until: s.now.Add(time.Hour)}},
		{EndSilence: "s"}, {Timing: state.AlertTiming{Check: time.Second, Repeat: time.Hour}}, {RemoveReceiver: "ops"}} {
		s.accept(c)
	}
	node := s.state.Nodes.At("node01")
	s.accept(state.From{Node: node.ID}, state.UpdateNode{ID: node.ID, Host: node.Host, Attributes: node.Attributes, Version: node.Version, StateMax: node.StateMax})
}

// recordIngress publishes a host in a system of its own, switches its maintenance page, and replaces it.
func (s *sim) recordIngress() {
	for base, host := range []string{"old.test", "new.test"} {
		in := state.Ingress{Hosts: []string{host}, Paths: []state.IngressPath{{Prefix: "/", Redirect: "https://shop.test"}}}
		s.accept(state.Begin{Proposal: host, System: "site", Base: uint64(base), Kind: state.KindDeploy, At: s.now},
			state.Part{Proposal: host, Ingresses: []state.Ingress{in}, IngressChanges: []state.IngressChange{{Action: state.IngressAdd, Name: host}}},
			state.Commit{Proposal: host, Parts: 1}, state.SetMaintenance{System: "site", Hosts: in.Hosts, On: true})
		s.accept(state.Finish{System: "site", Intent: uint64(base + 1), Generation: uint64(base + 1), Outcome: state.Settled})
	}
}

// recordVisitors moves a host from plain HTTP to HTTPS, and records where its visitors arrive and what they meet.
func (s *sim) recordVisitors() {
	const host = "plain.test"
	for base, mode := range []state.TLSMode{state.TLSOff, state.TLSAuto} {
		id, in := host+string(mode), state.Ingress{Hosts: []string{host, "www." + host}, TLS: state.IngressTLS{Mode: mode}}
		s.accept(state.Begin{Proposal: id, System: "plain", Base: uint64(base), Kind: state.KindDeploy, At: s.now},
			state.Part{Proposal: id, Ingresses: []state.Ingress{in}, IngressChanges: []state.IngressChange{{Action: state.IngressUpdate, Name: host}}},
			state.Commit{Proposal: id, Parts: 1})
		s.accept(state.Finish{System: "plain", Intent: uint64(base + 1), Generation: uint64(base + 1), Outcome: state.Settled})
	}
	s.accept(state.RecordCertificate{Certificate: state.Certificate{Host: host, System: "plain", Issued: state.IssuedCertificate{Chain: "pem"}}})
	s.accept(state.ReportEntrance{Node: "node01", Entrance: state.Entrance{HTTPPort: 80, Obstacles: []state.Obstacle{{Kind: state.ObstacleKey, Host: host}}}},
		state.RecordArrival{Host: host, Arrival: state.Arrival{Nodes: map[string]string{"192.0.2.1": "node01"}, Elsewhere: true}})
	s.apply(state.ReportEntrance{Node: "node01", Entrance: state.Entrance{HTTPPort: 80, Obstacles: make([]state.Obstacle, state.MaxObstacles+1)}},
		state.RecordArrival{Host: "nobody.test", Arrival: state.Arrival{Elsewhere: true}})
	s.accept(state.ReportEntrance{Node: "node01"}, state.RecordArrival{Host: host})
}

// recordAddresses publishes a host with kept DNS records and a floating address.
func (s *sim) recordAddresses() {
	const host, floating = "kept.test", "192.0.2.50"
	provider := state.DNSProvider{Kind: state.DNSUpdate, Secret: "tsig", Server: "192.0.2.53:53", KeyName: "key", Algorithm: "hmac-sha256"}
	in := state.Ingress{Hosts: []string{host}, Floating: []string{floating}, DNS: &state.IngressDNS{Provider: provider, Records: true, TTL: time.Minute}}
	s.accept(state.Begin{Proposal: host, System: "kept", Kind: state.KindDeploy, At: s.now},
		state.Part{Proposal: host, Ingresses: []state.Ingress{in}, IngressChanges: []state.IngressChange{{Action: state.IngressAdd, Name: host}}},
		state.Commit{Proposal: host, Parts: 1})
	s.accept(state.Finish{System: "kept", Intent: 1, Generation: 1, Outcome: state.Settled})
	s.accept(state.SetAddress{Address: state.Address{IP: floating, Node: "node01", Floating: &state.Floating{Hook: []string{"/bin/assign"}}}},
		state.SetAddress{Address: state.Address{IP: "192.0.2.1", Node: "node01"}},
		state.RecordDNS{Host: host, Records: state.DNSRecords{Own: map[string]string{floating: ""}, Live: []string{floating}, Fault: state.ProviderFault{Reason: "down", Since: s.now}}},
		state.RecordCertificate{Certificate: state.Certificate{Host: host, System: "kept", Challenge: state.DNSChallenge("_acme-challenge."+host, "answer", provider)}})
	s.apply(state.SetAddress{Address: state.Address{IP: floating}, Drop: true}, state.SetAddress{Address: state.Address{IP: "192.0.2.2", Node: "nobody"}},
		state.RecordDNS{Host: host, Drop: true}, state.RecordDNS{Host: "nobody.test"},
		state.RecordDNS{Host: "plain.test", Records: state.DNSRecords{Live: make([]string, state.MaxDNSValues+1)}})
	s.accept(state.SetAddress{Address: s.state.Addresses.At(floating), Drop: true}, state.RecordDNS{Host: host, Records: s.state.DNSRecords.At(host), Drop: true})
}

// recordRefusals says everything once more, when most of it does not fit any more.
func (s *sim) recordRefusals() {
	var said []state.Command
	for _, entry := range s.entries {
		cmds, err := codec.DecodeCommands(entry)
		if err != nil {
			s.fatal("%v", err)
		}
		said = append(said, cmds...)
	}
	groups, err := codec.Group(said)
	if err != nil {
		s.fatal("%v", err)
	}
	for _, cmds := range groups {
		s.apply(cmds...)
	}
}

// recordBounds fills the tables whose oldest entries go when more come.
func (s *sim) recordBounds() {
	for i := 0; i <= state.MaxProposals; {
		var cmds []state.Command
		for ; i <= state.MaxProposals && len(cmds) < codec.MaxCommands-2; i++ {
			id := fmt.Sprint("many", i)
			cmds = append(cmds, state.Begin{Proposal: id, System: "many", Base: uint64(i), Kind: state.KindDeploy}, state.Part{Proposal: id}, state.Commit{Proposal: id, Parts: 1})
		}
		s.accept(cmds...)
	}
	var begun, strays []state.Command
	for i := range state.MaxPending + 1 {
		begun = append(begun, state.Begin{Proposal: fmt.Sprint("begun", i), System: "begun", Kind: state.KindDeploy})
	}
	s.accept(begun...)
	s.accept(state.Configure{Generations: state.MaxIntents / 2})
	n := s.leader.id
	for i := range state.MaxStrays + 1 {
		strays = append(strays, state.TakeSnapshot{Foreign: true, Epoch: s.state.Nodes.At(n).Epoch, Snapshot: state.Snapshot{System: simSystem, Service: "old", Container: "fileset", ID: fmt.Sprint(i), Node: n, At: s.now, Stray: true}})
	}
	s.apply(strays...)
}

// recordSiblings deploys and updates services with per_node.
func (s *sim) recordSiblings() {
	s.siblings = true
	defer func() { s.siblings = false }()
	for _, version := range []string{"siblings", "their-update"} {
		s.deploy(version, s.simModel(6, version, ""))
		s.await(10 * time.Minute)
	}
	for _, r := range s.state.Instances.All() {
		if r.Index > 0 {
			return
		}
	}
	s.t.Fatal("the log has no siblings")
}
