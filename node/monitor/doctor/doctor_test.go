package doctor

import (
	"encoding/json"
	"errors"
	"log/slog"
	"os/exec"
	"reflect"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/node/api"
)

func sound() Observed {
	return Observed{
		Node: &Node{Dir: "/it's data", Bind: ":7878", Member: true, PortTried: true, Keeper: Keeper{Runs: true},
			Machine: &Machine{Root: true, Features: map[Code]error{}, OpenFiles: minOpenFiles, UDPBuffer: WantedUDPBuffer, ClockSynchronised: true},
			Disk:    &Disk{Path: "/it's data", Size: 100, Free: 50, Reserve: 5}},
		Peers: []Peer{{Address: "it's:7878", MTU: 1260, ID: "b", PresentedID: "b", DirectMTU: 1228, RelayMTU: 1260}},
	}
}

func TestJudge(t *testing.T) {
	t.Parallel()
	if r := Judge(sound()); r.Failures+r.Warnings > 0 {
		t.Fatalf("a sound machine: %+v", r)
	}
	type fault struct {
		code   Code
		status Status
		cause  func()
	}
	var o Observed
	var n *Node
	var p *Peer
	failed := errors.New("failed")
	faults := []fault{
		{CodeUser, Warning, func() { n.Machine.Root = false }},
		{CodeUser, Warning, func() { n.Owner, n.Machine, n.Disk, o.Cluster.Err = "#7", nil, nil, failed }},
		{CodeLimits, Warning, func() { n.Machine.UnlimitedResources = []string{"memory"} }},
		{CodeOpenFiles, Warning, func() { n.Machine.OpenFiles-- }},
		{CodeUDPBuffers, Warning, func() { n.Machine.UDPBuffer-- }},
		{CodeClock, Warning, func() { n.Machine.ClockSynchronised = false }},
		{CodeDataWrite, Failure, func() { n.Disk.Stalls = true }},
		{CodeDataWrite, Failure, func() { n.Disk.WriteErr = syscall.EROFS }},
		{CodeDataSpace, Warning, func() { n.Disk.Free = 5 }},
		{CodeDataSpace, Failure, func() { n.Disk.Free = 4 }},
		{CodeDataInodes, Failure, func() { n.Disk.Inodes = 50 }},
		{CodeDataExec, Failure, func() { n.Disk.ExecErr = failed }},
		{CodeDataExchange, Failure, func() { n.Disk.ExchangeErr = failed }},
		{CodeDataSync, Warning, func() { n.Disk.Sync = slowFsyncThreshold }},
		{CodeDataSync, Failure, func() { n.Disk.Sync = stalledFsyncThreshold }},
		{CodeDataAccess, Warning, func() { n.Disk.Closed = []string{n.Dir} }},
		{CodeConfig, Failure, func() { n.ConfigErr = failed }},
		{CodeIdentity, Failure, func() { n.IdentityErr = failed }},
		{CodePort, Failure, func() { n.PortErr = syscall.EADDRINUSE }},
		{CodePort, Warning, func() { p.Self, p.Found = true, Found{Err: failed} }},
		{CodeAgent, Warning, func() { o.Cluster.Err = failed }},
		{CodeAgent, Warning, func() { o.Version = "later" }},
		{CodeAgent, Failure, func() { o.Cluster.Err, n.Agent.Runs = failed, true }},
		{CodeKeeper, Failure, func() { n.Keeper.Runs = false }},
		{CodeLogin, Failure, func() { o.Node, o.Login, o.Cluster.Err = nil, &Login{}, failed }},
		{CodeCluster, Failure, func() { o.Cluster.Overview.Problems = []api.Problem{{Severity: api.SeverityCritical}} }},
		{CodePeerUDP, Failure, func() { p.Err = failed }},
		{CodePeerUDP, Failure, func() { p.PortBlocked, n.Firewall = true, "ufw" }},
		{CodePeerUDP, Warning, func() { p.Err, p.Via = failed, "n3" }},
		{CodePeerUDP, Warning, func() { p.Err, p.Status = failed, "away" }},
		{CodePeerUDP, Warning, func() { p.Err, o.Node, o.Login = failed, nil, &Login{} }},
		{CodePeerUDP, Warning, func() { p.RTT = time.Second }},
		{CodePeerMTU, Failure, func() { p.MTU, p.Status = 1200, "alive" }},
		{CodePeerMTU, Failure, func() { p.PresentedID = "" }},
		{CodePeerMTU, Warning, func() { p.MTU = p.DirectMTU }},
		{CodePeerIdentity, Failure, func() { p.PresentedID = "c" }},
		{CodePeerClock, Warning, func() { p.ClockOffset = new(-time.Minute) }},
		{CodePeerClock, Failure, func() { p.ClockOffset = new(time.Hour) }},
		{CodePeerClock, Failure, func() { p.ValidFrom = o.Time.Add(time.Second) }},
	}
	for _, f := range optionalKernelFeatures {
		faults = append(faults, fault{f.code, Warning, func() { n.Machine.Features[f.code] = failed }})
	}
	for i, want := range faults {
		o = sound()
		n, p = o.Node, &o.Peers[0]
		want.cause()
		r := Judge(o)
		if r.Failures+r.Warnings != 1 {
			t.Errorf("fault %d, of %s: %+v", i, want.code, r)
		}
		for _, f := range r.Findings {
			if f.Status == OK || f.Status == Note {
				continue
			}
			syntax := exec.Command("sh", "-n", "-c", f.Remedy).Run()
			if f.Code != want.code || f.Status != want.status || f.Remedy == "" || syntax != nil || f.Effect == "" && f.Code != CodeCluster {
				t.Errorf("fault %d: want a %s of %s, got %+v, %v", i, want.status, want.code, f, syntax)
			}
		}
	}
}

func TestBundleWithholdsFreeText(t *testing.T) {
	t.Parallel()
	const text = "canary: permission denied"
	o := sound()
	o.Node.ConfigErr, o.Node.IdentityErr = errors.New(text), errors.New(text)
	o.Cluster.Members = []api.Member{{Note: text, Attributes: map[string]string{"password": text, "arch": "arm64"}}}
	o.Cluster.Overview = api.Overview{Problems: []api.Problem{{Code: "new", Message: text, Hint: text}, {Code: "node_down", Message: "n2 is down"}},
		Systems: []api.Status{{Why: text, Warning: text, Problems: []api.Problem{{Message: text}},
			Instances: []api.Instance{{Service: "web", Reason: text, Output: text, Run: &api.Run{Reason: text}}}}}}
	b, _ := json.Marshal(NewBundle(o, History{Events: []api.Event{{Kind: "new", Message: text, By: text}},
		AgentLog: text + "\n" + `time=1 level=ERROR msg="http: panic canary"` + "\nmsg=canary", KeeperLog: `{"msg":"canary"}`,
		ProxyLog: `time=1 level=INFO msg="the proxy drains" err=canary`}))
	for part, want := range map[string]bool{"canary": false, "the proxy drains": true, "[withheld; permission denied]": true, "arm64": true, "n2 is down": true, "web": true} {
		if strings.Contains(string(b), part) != want {
			t.Errorf("%q: want %v in %s", part, want, b)
		}
	}
}

// No value can pose as a public one.
func FuzzPublicLog(f *testing.F) {
	for _, seed := range []string{"", "a msg=b", "\" node=\"a", "\ntime=1 level=INFO msg=a", `time=1 a="`, "null", "\\"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, value string) {
		parseAndRedactLog(value)
		var log strings.Builder
		for _, h := range []slog.Handler{slog.NewTextHandler(&log, nil), slog.NewJSONHandler(&log, nil)} {
			log.Reset()
			slog.New(h).Warn("no start", "new key", value, "pid", 4000000)
			got := parseAndRedactLog(log.String())
			delete(got[0], "time")
			if !reflect.DeepEqual(got, []LogRecord{{"level": "WARN", "msg": "no start", "pid": "4000000"}}) {
				t.Errorf("%s became %v", &log, got)
			}
		}
	})
}

func TestOpenNodePortsBehindAFirewallAreAdvice(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		firewall string
		closed   *bool
		want     Status
	}{{"", nil, ""}, {"ufw", new(false), Note}, {"ufw", nil, OK}, {"", new(true), OK}} {
		o := sound()
		o.Node.ActiveFirewall, o.Node.CloseNodePorts = c.firewall, c.closed
		var got Status
		for _, f := range Judge(o).Findings {
			if f.Code == CodeNodePorts {
				got = f.Status
			}
		}
		if got != c.want {
			t.Errorf("%+v: got %q", c, got)
		}
	}
}
