package health

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/isonomia-mesh/isonomia/model/modeltest"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// pager plays a leader with the default times, and its receivers. Problems are named by their services.
type pager struct {
	Alerting
	t       *testing.T
	reached map[string]time.Time
	hidden  map[string]bool
	got     map[string][]Notice
	// fate says whether a notice arrives, and whether the leader lives to record the attempt.
	fate func(Notice) (arrives, recorded bool)
}

func newPager(t *testing.T, receivers ...state.Receiver) *pager {
	p := &pager{t: t, hidden: map[string]bool{}, got: map[string][]Notice{}, fate: func(Notice) (bool, bool) { return true, true }}
	p.State, p.Now = &state.State{Version: state.StateVersion, Cluster: state.Cluster{ID: "c"}}, modeltest.Epoch
	for _, r := range append(receivers, receiver("ops", state.ReceiverWebhook)) {
		p.apply(state.ConfigureAlerts{SetReceiver: &r})
	}
	p.elect()
	return p
}

func receiver(name string, kind state.ReceiverKind, systems ...string) state.Receiver {
	return state.Receiver{Name: name, Kind: kind, Severity: string(Warning), Systems: systems}
}

func (p *pager) elect() { p.Watching, p.reached = p.Now, map[string]time.Time{} }

func (p *pager) apply(c state.Command) {
	if c, ok := c.(state.RecordAlerts); ok && len(c.Set)+len(c.Drop)+len(c.Failures) == 0 {
		return
	}
	var results []state.Result
	if p.State, results = state.Apply(p.State, p.State.Index+1, []state.Command{c}); results[0].Err() != nil {
		p.t.Fatalf("%+v: %v", c, results[0].Err())
	}
}

func (p *pager) run(d time.Duration, services ...string) {
	for end := p.Now.Add(d); p.Now.Before(end); p.Now = p.Now.Add(AlertTiming(p.State).Check) {
		var problems []Problem
		for _, name := range services {
			problems = append(problems, Problem{Code: InstanceCrashing, Severity: Warning, System: "shop", Service: name, Message: fmt.Sprint(p.Now.Unix())})
		}
		p.apply(p.Track(AlertsOf(p.State, problems), func(a state.Alert) bool { return p.hidden[a.Service] }))
		for name, r := range p.State.Receivers.All() {
			if n, due := p.Due(r, p.reached[name]); due {
				p.deliver(n)
			}
		}
	}
}

func (p *pager) deliver(n Notice) {
	arrives, recorded := p.fate(n)
	name, failure := n.Receiver.Name, "refused"
	if arrives {
		p.got[name], p.reached[name], failure = append(p.got[name], n), p.Now, ""
	}
	if recorded {
		p.apply(p.Delivered(n, failure))
	} else {
		p.elect()
	}
}

// heard returns the messages of a receiver, such as "+a+b -a".
func (p *pager) heard(name string) string {
	var text string
	for _, n := range p.got[name] {
		for _, a := range n.Alerts {
			text += map[bool]string{true: "+", false: "-"}[a.Firing()] + a.Service
		}
		text += " "
	}
	return strings.TrimSpace(text)
}

func TestAlerts(t *testing.T) {
	t.Parallel()
	const minute, hour = time.Minute, time.Hour
	flaps := func(bad, good time.Duration) func(*pager) {
		return func(p *pager) {
			for range 20 {
				p.run(bad, "a")
				p.run(good)
			}
		}
	}
	silence := func(p *pager) {
		p.apply(state.ConfigureAlerts{AddSilence: state.Silence{ID: "s", Service: "a", At: p.Now, Until: p.Now.Add(5 * hour)}})
	}
	for _, test := range []struct {
		name    string
		happens func(*pager)
		want    string
	}{
		{"short", func(p *pager) { p.run(minute/2, "a") }, ""},
		{"short and rare", flaps(minute/2, 20*minute), ""},
		{"grouped", func(p *pager) { p.run(minute/4, "a"); p.run(hour, "a", "b") }, "+a+b -a-b"},
		{"repeated together", func(p *pager) { p.run(hour, "a"); p.run(8*hour, "a", "b") }, "+a +b +a+b +a+b -a-b"},
		{"flaps fast", flaps(minute/4, minute/4), "+a -a"},
		{"flaps, never for the delay", flaps(minute/2, 5*minute), "+a -a"},
		{"flaps slowly", flaps(3*minute, 5*minute), "+a -a +a -a +a -a"},
		{"a new leader every half minute", func(p *pager) {
			for range 20 {
				p.elect()
				p.run(minute/2, "a")
			}
		}, "+a -a"},
		{"a new leader sees nothing at first", func(p *pager) {
			p.run(hour, "a")
			p.run(minute)
			p.Now = p.Now.Add(hour)
			p.elect()
			p.run(minute)
			p.run(hour, "a")
		}, "+a -a"},
		{"a new leader's clock is behind", func(p *pager) { p.run(minute/2, "a"); p.Now = p.Now.Add(-hour); p.elect(); p.run(2*minute, "a") }, "+a -a"},
		{"its node is silent", func(p *pager) { p.run(hour, "a"); p.hidden["a"] = true }, "+a"},
		{"silenced", func(p *pager) { silence(p); p.run(hour, "a", "b") }, "+b -b"},
		{"outlasts its silence", func(p *pager) { silence(p); p.run(6*hour, "a") }, "+a -a"},
		{"silenced once told", func(p *pager) { p.run(hour, "a"); silence(p); p.run(4*hour, "a") }, "+a -a"},
		{"muted", func(p *pager) { p.apply(state.ConfigureAlerts{Mute: "ops"}); p.run(hour, "a") }, ""},
		{"over before the receiver is back", func(p *pager) {
			back := p.Now.Add(90 * minute)
			p.fate = func(Notice) (bool, bool) { return p.Now.After(back), true }
			p.run(hour, "a")
		}, "-a"},
	} {
		p := newPager(t)
		test.happens(p)
		if p.run(hour); p.heard("ops") != test.want {
			t.Errorf("%s: %q, want %q", test.name, p.heard("ops"), test.want)
		}
	}
}

func TestAlertsByReceiver(t *testing.T) {
	t.Parallel()
	p := newPager(t, receiver("shop", state.ReceiverMail, "shop"), receiver("blog", state.ReceiverMail, "blog"), receiver("dead", state.ReceiverSlack),
		state.Receiver{Name: "night", Severity: string(Critical)}, receiver("am", state.ReceiverAlertmanager),
		receiver("beat", state.ReceiverHeartbeat), receiver("blog-beat", state.ReceiverHeartbeat, "blog"))
	p.fate = func(n Notice) (bool, bool) { return n.Receiver.Name != "dead", true }
	p.run(time.Hour, "a")
	index := p.State.Index
	if p.run(4*time.Hour, "a"); p.State.Index != index {
		t.Errorf("%d log entries while nothing changed", p.State.Index-index)
	}
	for name, want := range map[string]int{"shop": 2, "blog": 0, "night": 0, "am": 299, "beat": 0, "blog-beat": 300} {
		if len(p.got[name]) != want {
			t.Errorf("%s got %d messages, want %d", name, len(p.got[name]), want)
		}
	}
	if got := p.got["shop"]; got[0].ID == got[1].ID || !got[1].Reminder {
		t.Errorf("a reminder looks like a retry: %+v", got)
	}
	if !slices.ContainsFunc(Problems(p.State, Observations{}), func(p Problem) bool { return p.Code == ReceiverFailing && p.Subject == "dead" }) {
		t.Error("the dead receiver is no problem")
	}
}

func TestMoreProblemsThanRoom(t *testing.T) {
	t.Parallel()
	p := newPager(t)
	var many []string
	for i := range state.MaxAlerts + 10 {
		many = append(many, fmt.Sprint(i))
	}
	p.run(time.Second, many...)
	if p.run(2*time.Minute, "a"); p.heard("ops") != "+a" {
		t.Errorf("%.100q", p.heard("ops"))
	}
}

// TestAlertsAtRandom mixes problems, silent nodes, failing receivers and leaders that die before they record a delivery.
func TestAlertsAtRandom(t *testing.T) {
	t.Parallel()
	for seed := range uint64(100) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) { alertsAtRandom(t, rand.New(rand.NewPCG(seed, 0))) })
	}
}

func alertsAtRandom(t *testing.T, random *rand.Rand) {
	p := newPager(t, receiver("beat", state.ReceiverHeartbeat))
	timing, calm := AlertTiming(p.State), false
	var visible []string
	wrong, believed, owed := map[string]bool{}, map[string]bool{}, map[string]bool{}
	seenFor, recordedIDs := map[string]time.Duration{}, map[string]bool{}
	p.fate = func(n Notice) (arrives, recorded bool) {
		arrives, recorded = calm || random.IntN(3) > 0, calm || random.IntN(5) > 0
		if n.Receiver.Name == "beat" && len(visible) > 0 || n.ID != "" && recordedIDs[n.ID] {
			t.Fatalf("a heartbeat despite %v, or a needless repetition: %+v", visible, n)
		}
		for _, a := range n.Alerts {
			if arrives {
				believed[a.Service], owed[a.Service], recordedIDs[n.ID] = a.Firing(), false, recorded
			}
		}
		return arrives, recorded
	}
	for range 300 {
		visible = nil
		for i, name := range []string{"a", "b", "c"} {
			wrong[name] = wrong[name] != (random.IntN(2+15*i) == 0)
			p.hidden[name] = p.hidden[name] && random.IntN(15) > 0 || random.IntN(60) == 0
			if seenFor[name] += timing.Check; wrong[name] && !p.hidden[name] {
				visible = append(visible, name)
			} else {
				seenFor[name] = 0
			}
			owed[name] = owed[name] || seenFor[name] > timing.Delay && !believed[name]
		}
		before := p.State
		p.run(timing.Check, visible...)
		for id, a := range before.Alerts.All() {
			if a.Firing() && !p.State.Alerts.At(id).Firing() && wrong[a.Service] {
				t.Fatalf("%s was resolved falsely", a.Service)
			}
		}
	}
	calm, p.hidden = true, nil
	for _, visible = range [][]string{visible, nil} {
		p.run(2*timing.Flap, visible...)
		for name := range wrong {
			if owed[name] || believed[name] != slices.Contains(visible, name) {
				t.Fatalf("%v are wrong; never told: %v; the receiver heard %s", visible, owed, p.heard("ops"))
			}
		}
	}
	if p.State.Alerts.Len() > 0 || p.Now.Sub(p.reached["beat"]) > timing.Heartbeat {
		t.Errorf("%d alerts are left, and the last heartbeat was %v ago", p.State.Alerts.Len(), p.Now.Sub(p.reached["beat"]))
	}
}

func TestHandOver(t *testing.T) {
	t.Parallel()
	owed, done := state.DeliveryOwed, state.DeliveryDone
	for _, nodes := range [][]state.Delivery{{done}, {owed}, {done, done}, {owed, done}, {done, owed}} {
		p := newPager(t)
		for _, d := range nodes {
			p.apply(p.HandOver(state.Alert{ID: "q", Service: "q", Appearances: 1, Fired: p.Now, Deliveries: map[string]state.Delivery{"ops": d, "removed": d}}))
			p.run(time.Second)
		}
		if p.run(time.Hour); p.heard("ops") != "-q" || p.State.Alerts.Len() > 0 {
			t.Errorf("%v: %q, and %d are left", nodes, p.heard("ops"), p.State.Alerts.Len())
		}
	}
}

func TestHidden(t *testing.T) {
	t.Parallel()
	alerts := []state.Alert{{Code: string(NodeSick), Node: "n3"}, {Code: string(NodeSick), Node: "n2"}, {Code: string(NodeSick), Node: "removed"},
		{Code: string(InstanceCrashing), System: "default", Service: "web", Node: "n3"}, {Code: string(ServiceUnavailable), System: "default", Service: "web"},
		{Code: string(InstanceCrashing), System: "default", Service: "undeployed", Node: "n3"}, {Code: string(ClockOffset), Node: "n1"}}
	for want, happens := range map[string]func(*scene){
		"[]":      func(*scene) {},
		"[0 3 4]": func(s *scene) { s.seen.Unheard = map[string]bool{"id-n3": true} },
		"[0 3]":   func(s *scene) { s.Down("n3") },
		"[3]": func(s *scene) {
			s.seen.Systems = map[string]Wanted{"default": {}}
			s.observe("web", Instance{Running: true, Unhealthy: true})
		},
		"[6]": func(s *scene) { s.seen.Nodes["id-n2"] = Node{ClockOffset: time.Minute} },
	} {
		s := newScene(t, modeltest.Service("web", "")+modeltest.Pin(`web = ["n3"]`))
		happens(s)
		var got []int
		for i, a := range alerts {
			if Hidden(s.S, s.seen, AlertsOf(s.S, Problems(s.S, s.seen)))(a) {
				got = append(got, i)
			}
		}
		if fmt.Sprint(got) != want {
			t.Errorf("%v are hidden, want %s", got, want)
		}
	}
}

func FuzzPlainText(f *testing.F) {
	f.Add("a\r\nBcc: x\x1b[2J\u202e\x00\xff\u2028" + strings.Repeat("é", 30))
	f.Fuzz(func(t *testing.T, text string) {
		if got := PlainText(text, 40); len(got) > 40 || !utf8.ValidString(got) || strings.ContainsFunc(got, func(r rune) bool { return !unicode.IsPrint(r) }) {
			t.Errorf("%q", got)
		}
	})
}

func TestSilencedWarningLeavesTheHeartbeat(t *testing.T) {
	t.Parallel()
	beat := receiver("beat", state.ReceiverHeartbeat)
	p := newPager(t, beat)
	p.run(time.Hour, "a")
	s := *p.State
	al := Alerting{State: &s, Now: p.Now}
	if len(al.StopsHeartbeat(beat)) != 1 {
		t.Fatal("a warning does not stop it")
	}
	s.Silences = s.Silences.Set("quiet", state.Silence{Until: p.Now.Add(time.Hour)})
	if ids := al.StopsHeartbeat(beat); len(ids) > 0 {
		t.Errorf("silenced, %q stop it", ids)
	}
	for id, a := range p.State.Alerts.All() {
		a.Severity = string(Critical)
		s.Alerts = s.Alerts.Set(id, a)
	}
	if len(al.StopsHeartbeat(beat)) != 1 {
		t.Error("a critical problem that is silenced does not stop it")
	}
}

func TestPartialDeliveryIsNotRepeated(t *testing.T) {
	t.Parallel()
	p := newPager(t, receiver("shop", state.ReceiverMail, "shop"))
	p.fate = func(Notice) (bool, bool) { return false, true }
	p.run(5*time.Hour, "a")
	n, due := p.Due(p.State.Receivers.At("shop"), time.Time{})
	p.apply(p.PartlyDelivered(n, "550"))
	r := p.State.Receivers.At("shop")
	if _, again := p.Due(r, p.Now); !due || again || r.Failure.Reason == "" {
		t.Errorf("due: %v, and then: %v; %+v", due, again, r.Failure)
	}
}

func TestBrokenPreviewPagesNobody(t *testing.T) {
	t.Parallel()
	s := &state.State{}
	s.Previews = s.Previews.Set("pr-1", state.Preview{Expires: time.Unix(1, 0)}).Set("staging", state.Preview{CopyOf: "shop"})
	for _, system := range []string{"pr-1", "shop", "staging"} {
		s.Alerts = s.Alerts.Set(system, state.Alert{ID: system, System: system, Severity: string(Critical)})
	}
	for filter, want := range map[string]string{"": "shop staging", "pr-1": "pr-1"} {
		if got := (Alerting{State: s}).StopsHeartbeat(state.Receiver{Severity: string(Critical), Systems: strings.Fields(filter)}); strings.Join(got, " ") != want {
			t.Errorf("a receiver for %q gets %v", filter, got)
		}
	}
}
