package replication

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/isonomia-mesh/isonomia/activate/modules/engine"
	"github.com/isonomia-mesh/isonomia/model/state"
)

func TestRemedyEndsAtItsFirstFailure(t *testing.T) {
	t.Parallel()
	const room, withdraw = "ask-size stop drop-copy entrust ", "stop mark-async release "
	for name, c := range map[string]struct {
		role    engine.Role
		remedy  engine.Remedy
		related bool
		steps   string
	}{
		"no data":                    {engine.NoData, engine.Clone, false, room + withdraw + "clone"},
		"a standby without its WAL":  {engine.Replica, engine.Clone, true, room + withdraw + "clone"},
		"a standby of other data":    {engine.Replica, engine.Clone, false, room + withdraw + "must-save clone"},
		"a standby past the fork":    {engine.Replica, engine.Rewind, true, withdraw + "rewind"},
		"half promoted":              {engine.Promoting, engine.Clone, true, room + withdraw + "save clone"},
		"a primary that handed over": {engine.Primary, engine.Demote, true, withdraw + "demote"},
		"a primary that crashed":     {engine.Primary, engine.Rewind, true, withdraw + "save rewind"},
		"a primary of other data":    {engine.Primary, engine.Clone, false, room + withdraw + "must-save clone"},
	} {
		steps := strings.Fields("ask-offer accept " + c.steps)
		for _, failing := range steps {
			n := newSite(t).n2
			n.role, n.diagnosis = c.role, engine.Diagnosis{Remedy: c.remedy, Related: c.related}
			if c.remedy == engine.Rewind {
				if got := n.pass(); got != "ask-offer accept ask-checkpoint" {
					t.Errorf("%s, before the primary's checkpoint: %s", name, got)
				}
			}
			n.failing = []string{failing}
			if got, want := n.pass(), strings.Join(steps[:slices.Index(steps, failing)+1], " "); got != want {
				t.Errorf("%s, when %s fails:\n got %s\nwant %s", name, failing, got, want)
			}
		}
	}
}

func TestDataAreNotReplacedInDoubt(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		arrange func(*site)
		steps   string
	}{
		"their role cannot be read":   {func(s *site) { s.n2.failing = []string{"role"} }, ""},
		"the server cannot be opened": {func(s *site) { s.n2.failing = []string{"open"} }, ""},
		"the primary does not run":    {func(s *site) { s.n1.failing = []string{"session"} }, "ask-offer"},
		"a former primary still runs": {func(s *site) { s.n2.role, s.n2.running = engine.Primary, true }, "ask-offer accept"},
		"there is no room":            {func(s *site) { s.n1.size = 1 << 60 }, "ask-offer accept ask-size stop drop-copy"},
		"neither node knows of their promotion": {func(s *site) {
			s.Sync("n2")
			s.n1.stale, s.n2.stale = s.S, s.S
			s.Fenced("n1")
			s.Promote("n2")
		}, "ask-offer accept ask-size stop drop-copy entrust stop mark-async"},
	} {
		s := newSite(t)
		s.n2.diagnosis.Remedy = engine.Clone
		c.arrange(s)
		if got := s.n2.pass(); got != c.steps {
			t.Errorf("%s:\n got %s\nwant %s", name, got, c.steps)
		}
	}
}

func TestOnlyRepeatedMisreadsLeadToAClone(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	s.Sync("n2")
	unreadable := engine.Diagnosis{Remedy: engine.Clone, Unreadable: errInjected}
	for _, s.n2.diagnosis = range []engine.Diagnosis{unreadable, {}, unreadable, unreadable} {
		s.wantStatus(s.n2.pass(), state.Sync)
	}
	if got := s.n2.pass(); !strings.HasSuffix(got, "must-save clone") {
		t.Errorf("damaged data: %s", got)
	}
}

func TestReplicaSaysWhyItDoesNotStream(t *testing.T) {
	t.Parallel()
	cloneFailsAt := func(step string) func(*site) {
		return func(s *site) {
			s.n2.diagnosis.Remedy = engine.Clone
			s.n2.failing = []string{step}
		}
	}
	for name, c := range map[string]struct {
		arrange func(*site)
		want    string
	}{
		"no offer":          {cloneFailsAt("ask-offer"), "n1 does not allow the replica to stream WAL"},
		"no size":           {cloneFailsAt("ask-size"), "the primary did not report the size of its data"},
		"no key":            {cloneFailsAt("entrust"), "the replica's node cannot get the encryption key for the snapshots"},
		"no connection":     {func(*site) {}, "the replica receives no WAL stream from n1"},
		"the primary fails": {func(s *site) { s.FailPrimary("") }, ""},
		"a successor":       {func(s *site) { s.Sync("n2") }, ""},
	} {
		synctest.Test(t, func(t *testing.T) {
			s := newSite(t)
			check := func(when, want string) {
				s.n2.pass()
				if got := s.record().Replicas[0].Problem; !strings.HasPrefix(got, want) || (got == "") != (want == "") {
					t.Errorf("%s, %s: %q, want %q", name, when, got, want)
				}
			}
			c.arrange(s)
			check("at first", "")
			time.Sleep(replicaStallReportDelay + time.Second)
			check("later", c.want)
			s.n2.streaming = true
			check("once it streams", "")
		})
	}
}

func TestPromotion(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		lost, streams  bool
		failing, steps string
	}{
		"the stream ends first":        {steps: "check reserve detach promote"},
		"the stream does not end":      {streams: true, steps: "check reserve detach stop promote"},
		"the standby does not answer":  {failing: "replay", steps: "check reserve detach stop promote"},
		"nothing ends the stream":      {failing: "detach stop", steps: "check reserve detach stop"},
		"no WAL is kept for the other": {failing: "reserve", steps: "check reserve detach promote"},
		"the data are damaged":         {failing: "check", steps: "check stop check"},
		"the data are gone":            {lost: true, steps: "stop mark-async"},
	} {
		synctest.Test(t, func(t *testing.T) {
			s := newSite(t)
			s.Sync("n2")
			s.Fenced("n1")
			s.n2.running, s.n2.streaming, s.n2.failing = true, c.streams, strings.Fields(c.failing)
			if c.lost {
				s.n2.role = engine.NoData
			}
			got := s.n2.pass()
			if promoted := s.record().Primary == "id-n2"; got != c.steps || promoted != strings.HasSuffix(c.steps, "promote") {
				t.Errorf("%s: promoted: %v\n got %s\nwant %s", name, promoted, got, c.steps)
			}
		})
	}
}
