package alerts

import (
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/model/health"
	"github.com/isonomia-mesh/isonomia/model/modeltest"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// Whatever keeps a cause from a receiver, its consequence arrives at the usual time, and names it.
func TestConsequenceNamesItsCauseToEveryReceiver(t *testing.T) {
	t.Parallel()
	dead := health.Problem{Code: health.NodeDown, Severity: health.Warning, Node: "n3", Message: "n3 is down"}
	problems := []health.Problem{{Code: health.ServiceUnavailable, Severity: health.Critical, System: "shop", Service: "db", Cause: &dead}, dead}
	for name, c := range map[string]struct {
		receiver state.Receiver
		silenced string
		alerts   int
	}{
		"all":        {state.Receiver{Severity: api.SeverityWarning}, "n1", 2},
		"critical":   {state.Receiver{Severity: api.SeverityCritical}, "n1", 1},
		"one system": {state.Receiver{Severity: api.SeverityWarning, Systems: []string{"shop"}}, "n1", 1},
		"silenced":   {state.Receiver{Severity: api.SeverityWarning}, "n3", 1},
	} {
		al := health.Alerting{State: &state.State{Version: state.StateVersion, Cluster: state.Cluster{ID: "c"}}, Now: modeltest.Epoch, Watching: modeltest.Epoch}
		apply := func(cmd state.Command) { al.State, _ = state.Apply(al.State, al.State.Index+1, []state.Command{cmd}) }
		c.receiver.Name = "ops"
		apply(state.ConfigureAlerts{SetReceiver: &c.receiver})
		apply(state.ConfigureAlerts{AddSilence: state.Silence{ID: "s", Node: c.silenced, Until: al.Now.Add(time.Hour)}})
		timing := health.AlertTiming(al.State)
		after := func(present problemCheckResult, steps ...time.Duration) api.Notification {
			for _, d := range steps {
				al.Now = al.Now.Add(d)
				apply(al.Track(present.alerts, func(state.Alert) bool { return false }))
			}
			notice, _ := al.Due(c.receiver, time.Time{})
			apply(al.Delivered(notice, ""))
			return buildNotification(al.State, notice, present)
		}
		n := after(newProblemCheckResult(al.State, problems), 0, timing.Delay, timing.Group)
		if len(n.Alerts) != c.alerts || n.Alerts[0].Cause == nil || n.Alerts[0].Cause.Message != dead.Message {
			t.Errorf("%s: %+v", name, n)
		}
		n = after(newProblemCheckResult(al.State, nil), 0, timing.Resolve, timing.Group)
		if len(n.Alerts) != c.alerts || n.Status != api.AlertResolved || n.Alerts[0].Cause != nil {
			t.Errorf("%s, at the end: %+v", name, n)
		}
	}
}

func TestDeadNodeNamesItsSystemOnlyToThoseWhoMaySeeIt(t *testing.T) {
	t.Parallel()
	s := &state.State{Cluster: state.Cluster{ID: "c"}}
	present := newProblemCheckResult(s, []health.Problem{{Code: health.NodeDown, Node: "n3", Hint: "isonomia restore --take-over", HintSystem: "shop"}})
	fired := present.alerts[0]
	fired.Fired = modeltest.Epoch
	fired.Hint = "isonomia doctor" // no take-over was possible when the alert fired
	for want, systems := range map[string][]string{"isonomia restore --system shop --take-over": nil, "isonomia restore --take-over": {"blog"}} {
		notice := health.Notice{Receiver: state.Receiver{Systems: systems}, Alerts: []state.Alert{fired}}
		if got := buildNotification(s, notice, present).Alerts[0].Hint; got != want {
			t.Errorf("a receiver for the systems %v gets %q, want %q", systems, got, want)
		}
	}
}
