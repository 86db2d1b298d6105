package testcluster

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
)

const (
	inboxSecret = "canary-in-the-url"
	inboxHangs  = -1 // as a status: it takes the message, and never answers
)

// inbox plays all receivers of a cluster.
type inbox struct {
	t       *testing.T
	address string

	mu     sync.Mutex
	status map[string]int // by receiver; 0 = success
	got    map[string][]api.Notification
}

func newInbox(t *testing.T, c *Cluster) *inbox {
	l, err := c.network.listen(0)
	succeeded(t, err)
	in := &inbox{t: t, address: l.Addr().String(), status: map[string]int{}, got: map[string][]api.Notification{}}
	server := &http.Server{Handler: in}
	go server.Serve(l)
	t.Cleanup(func() { server.Close() })
	deployed(t, cli(t, c.Node(0), "alerts", "timing", "check=200ms", "delay=400ms", "group=0", "resolve=600ms", "flap=0", "heartbeat=200ms"))
	return in
}

func (in *inbox) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var n api.Notification
	body, _ := io.ReadAll(r.Body)
	json.Unmarshal(body, &n)
	name := path.Base(r.URL.Path)
	in.mu.Lock()
	status := in.status[name]
	if status <= 0 {
		in.got[name] = append(in.got[name], n)
	}
	in.mu.Unlock()
	if status == inboxHangs {
		<-r.Context().Done()
	} else if status != 0 {
		http.Error(w, r.URL.Path, status)
	}
}

func (in *inbox) answer(name string, status int) {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.status[name] = status
}

func (in *inbox) add(n *Node, name, kind string, status int, flags ...string) {
	in.answer(name, status)
	file := filepath.Join(in.t.TempDir(), "url")
	os.WriteFile(file, fmt.Appendf(nil, "http://%s/%s/%s\n", in.address, inboxSecret, name), 0o600)
	deployed(in.t, cli(in.t, n, append([]string{"alerts", "receiver", "add", name, kind, "--url-file", file}, flags...)...))
}

func (in *inbox) messages(name string) []api.Notification {
	in.mu.Lock()
	defer in.mu.Unlock()
	return slices.Clone(in.got[name])
}

func (in *inbox) alerts(name, code, status string) (found []api.Alert) {
	for _, n := range in.messages(name) {
		for _, a := range n.Alerts {
			if a.Code == code && a.Status == status {
				found = append(found, a)
			}
		}
	}
	return found
}

// await returns the next such alert after so many.
func (in *inbox) await(name, code, status string, after int) api.Alert {
	in.t.Helper()
	Await(in.t, fmt.Sprintf("%s %s at %s", code, status, name), smokeTimeout, func() error {
		if len(in.alerts(name, code, status)) <= after {
			return fmt.Errorf("it has %+v", in.messages(name))
		}
		return nil
	})
	return in.alerts(name, code, status)[after]
}

func (in *inbox) awaitMore(name string, more int) {
	in.t.Helper()
	want := len(in.messages(name)) + more
	Await(in.t, "calls of "+name, smokeTimeout, func() error {
		if got := len(in.messages(name)); got < want {
			return fmt.Errorf("%d of %d", got, want)
		}
		return nil
	})
}

// TestAlertsOutliveTheCluster_Long loses the leader in a delivery, then the quorum, then the survivor's power.
func TestAlertsOutliveTheCluster_Long(t *testing.T) {
	c := real(t, 3)
	c.AwaitVoters(3)
	in := newInbox(t, c)
	in.add(c.Node(0), "a-slow", "webhook", inboxHangs)
	in.add(c.Node(1), "ops", "webhook", 0)
	in.add(c.Node(2), "beat", "heartbeat", http.StatusNotFound)
	first := in.await("a-slow", "receiver_failing", api.AlertFiring, 0)
	in.await("ops", "receiver_failing", api.AlertFiring, 0)

	leader := c.WaitLeader()
	leader.PowerOff()
	in.answer("a-slow", 0)
	if again := in.await("a-slow", "receiver_failing", api.AlertFiring, 1); again.Subject == first.Subject && (again.ID != first.ID || !again.Since.Equal(first.Since)) {
		t.Errorf("the next leader sent %+v, and the first %+v", again, first)
	}
	in.await("ops", "node_down", api.AlertFiring, 0)
	if a := in.await("ops", "quorum_at_risk", api.AlertFiring, 0); a.Cause == nil || a.Cause.Node == "" {
		t.Errorf("no node is the cause of %+v", a)
	}

	second, survivor := c.Up()[0], c.Up()[1]
	in.answer("a-slow", http.StatusServiceUnavailable)
	second.PowerOff()
	Await(t, "the survivor's note of its message", smokeTimeout, func() error {
		var kept state.Alert
		text, _ := os.ReadFile(filepath.Join(survivor.DataDir(), "outage.json"))
		if json.Unmarshal(text, &kept); kept.Deliveries["ops"] != state.DeliveryDone {
			return fmt.Errorf("it has %s", text)
		}
		return nil
	})
	lost := in.await("ops", "no_quorum", api.AlertFiring, 0)
	survivor.PowerOff()
	sent, ended := len(in.alerts("ops", "no_quorum", api.AlertFiring)), len(in.alerts("ops", "no_quorum", api.AlertResolved))
	in.answer("a-slow", 0)
	survivor.PowerOn()
	in.await("a-slow", "no_quorum", api.AlertFiring, 0)
	shown := cli(t, survivor, "alerts").Stdout
	if again := len(in.alerts("ops", "no_quorum", api.AlertFiring)) - sent; again > 0 || !strings.Contains(shown, lost.ID+"  no_quorum: firing") {
		t.Errorf("after the reboot it was sent %d more times, and alerts shows:\n%s", again, shown)
	}

	earlier := len(in.alerts("ops", "node_down", api.AlertResolved)) // on a slow machine, nodes seem down now and then
	in.answer("beat", 0)
	second.Revive()
	if a := in.await("ops", "no_quorum", api.AlertResolved, ended); a.ID != lost.ID {
		t.Errorf("%s was resolved, not %s", a.ID, lost.ID)
	}
	if len(in.messages("beat")) > 0 || slices.ContainsFunc(in.alerts("ops", "node_down", api.AlertResolved)[earlier:], func(a api.Alert) bool { return a.Node == leader.Name }) {
		t.Errorf("%s is still off: %d heartbeats, and %+v", leader.Name, len(in.messages("beat")), in.messages("ops"))
	}
	leader.Revive()
	in.awaitMore("beat", 1)

	for _, n := range c.Nodes() {
		if r := n.Exec(t.Context(), "grep", "-rlsD", "skip", inboxSecret, n.DataDir(), n.LogFile()); r.Stdout != "" || r.Err != nil {
			t.Errorf("the URL is in %s (%v)", r.Stdout, r.Err)
		}
	}
}

func TestFailingBackupIsAnAlert_Long(t *testing.T) {
	c := real(t, 1)
	n, in := c.Node(0), newInbox(t, c)
	deployed(t, cli(t, n, "recovery-key", filepath.Join(t.TempDir(), "key")))
	deployed(t, cli(t, n, "backup", "remote", "add", "far", "file://"+dataDir+"/far"))
	deployed(t, cli(t, n, "backup", "run"))
	in.add(n, "ops", "webhook", 0)
	in.add(n, "beat", "heartbeat", 0)
	in.add(n, "clock", "heartbeat", 0, "--severity", "critical")
	in.awaitMore("beat", 1)

	remote := filepath.Join(n.DataDir(), "far")
	os.Rename(remote, remote+".unplugged")
	cli(t, n, "backup", "run")
	failing := in.await("ops", "backup_failing", api.AlertFiring, 0)
	in.awaitMore("clock", 2) // a call may have been on its way
	beats := len(in.messages("beat"))
	if in.awaitMore("clock", 3); len(in.messages("beat")) > beats || failing.Subject != "far" {
		t.Errorf("%d heartbeats after %+v", len(in.messages("beat"))-beats, failing)
	}

	os.Rename(remote+".unplugged", remote)
	deployed(t, cli(t, n, "backup", "run"))
	in.await("ops", "backup_failing", api.AlertResolved, 0)
	in.awaitMore("beat", 1)
}
