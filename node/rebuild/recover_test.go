package rebuild

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/mesh"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/rpc"
	"github.com/isonomia-mesh/isonomia/raftfsm"
)

func TestPlanRecovery(t *testing.T) {
	t.Parallel()
	members := map[string]string{"1": "n1", "2": "n2", "3": "n3", "4": "n4", "5": "n5"}
	end := func(term, index uint64) raftfsm.LogEnd {
		return raftfsm.LogEnd{Epoch: 1, Term: term, Index: index, Voters: []string{"1", "2", "3", "4", "5"}, Whole: true}
	}
	n := func(name string, e raftfsm.LogEnd, known uint64) Survey {
		return Survey{Name: name, End: e, Epoch: 1, Index: known, Digest: "d" + name, Nodes: members}
	}
	gone := Survey{Error: "timeout"}
	for _, c := range []struct {
		name  string
		found surveys
		log   string // id of the node whose it is
		known string
		says  string // of the error
		lost  string
	}{
		{"the longer log", surveys{"1": n("n1", end(3, 9), 9), "2": n("n2", end(3, 12), 9), "3": gone, "4": gone, "5": gone}, "2", "1", "", "n3 n4 n5"},
		{"the higher term", surveys{"1": n("n1", end(4, 9), 8), "2": n("n2", end(3, 12), 9), "3": gone, "4": gone, "5": gone}, "1", "2", "", "n3 n4 n5"},
		{"a follower knows more", surveys{"1": n("n1", end(4, 9), 8), "6": n("n6", raftfsm.LogEnd{}, 20)}, "1", "6", "", "n2 n3 n4 n5"},
		{"a voter that lost its log does not count", surveys{"1": n("n1", end(4, 9), 8), "2": n("n2", end(4, 9), 8), "3": n("n3", raftfsm.LogEnd{}, 8)}, "1", "1", "", "n3 n4 n5"},
		{"a log of a former epoch does not count", surveys{"1": n("n1", end(4, 9), 8), "2": n("n2", end(4, 9), 8), "3": n("n3", raftfsm.LogEnd{Term: 9, Index: 90}, 8)}, "1", "1", "", "n3 n4 n5"},
		{"nor does one that is being brought up to date again", surveys{"1": n("n1", end(4, 9), 8), "2": n("n2", end(4, 9), 8), "3": n("n3", raftfsm.LogEnd{Epoch: 1, Term: 4, Index: 3}, 8)}, "1", "1", "", "n3 n4 n5"},
		{"a majority", surveys{"1": n("n1", end(4, 9), 8), "2": n("n2", end(4, 9), 8), "3": n("n3", end(4, 7), 7)}, "", "", "3 of the 5 voters (n1, n2, n3) are up and have their logs", ""},
		{"a leader", surveys{"1": n("n1", end(4, 9), 8), "2": {Name: "n2", Leader: "3", End: end(4, 9)}}, "", "", "n2 reports that n3 is the leader: nothing is lost", ""},
		{"this node was removed", surveys{"1": n("n1", end(4, 9), 8), "2": {Error: "refused", refused: true}}, "", "", "n2 does not accept this node: this node was removed from the cluster", ""},
		{"no log", surveys{"1": n("n1", raftfsm.LogEnd{}, 8)}, "", "", "no node that answers has a raft log", ""},
	} {
		r, err := planRecovery(c.found)
		switch {
		case c.says != "":
			if err == nil || !strings.Contains(err.Error(), c.says) {
				t.Errorf("%s: %v", c.name, err)
			}
		case err != nil:
			t.Errorf("%s: %v", c.name, err)
		case r.log != c.log || r.known != c.known || strings.Join(r.Silent, " ") != c.lost:
			t.Errorf("%s: from the log of %s, %s knows most, silent %v", c.name, r.log, r.known, r.Silent)
		}
	}
}

func TestKnowsMore(t *testing.T) {
	t.Parallel()
	log := &state.State{Index: 10, Cluster: state.Cluster{Epoch: 2}}
	for _, c := range []struct {
		name    string
		epoch   uint64
		index   uint64
		through bool
		want    bool
	}{
		{"an entry that the log leads through", 2, 8, true, false},
		{"another State there: the log went another way", 2, 8, false, true},
		{"an entry beyond the log", 2, 11, false, true},
		{"a former epoch", 1, 99, false, false},
		{"a later epoch", 3, 1, true, true},
	} {
		r := recovery{known: "1", most: Survey{Epoch: c.epoch, Index: c.index}}
		if got := r.knowsMore(log, c.through); got != c.want {
			t.Errorf("%s: %v", c.name, got)
		}
	}
	if (&recovery{}).knowsMore(log, false) {
		t.Error("nobody knows anything, and that is more")
	}
}

func TestLeaderBySurveys(t *testing.T) {
	t.Parallel()
	log := raftfsm.LogEnd{Epoch: 1, Term: 1, Index: 9}
	names := map[string]string{"1": "n1", "2": "n2", "3": "n3"}
	for _, c := range []struct {
		name  string
		found surveys
		who   string
	}{
		{"itself", surveys{"1": {Name: "n1", Leader: "1", End: log, Nodes: names}}, "n1"},
		{"a server's leader that does not answer", surveys{"1": {Name: "n1", Leader: "3", End: log, Nodes: names}, "3": {Error: "timeout"}}, "n3"},
		{"whom a follower followed once", surveys{"1": {Name: "n1", Leader: "3", Nodes: names}, "3": {Error: "timeout"}}, ""},
		{"whom a follower follows", surveys{"1": {Name: "n1", Leader: "3", Nodes: names}, "3": {Name: "n3", Leader: "3", End: log}}, "n3"},
		{"one whose disk hangs", surveys{"1": {Name: "n1", Leader: "1", End: log, Stuck: true}}, ""},
		{"by the word of another, one whose disk hangs", surveys{"1": {Name: "n1", Leader: "1", End: log, Stuck: true}, "2": {Name: "n2", Leader: "1", End: log}}, ""},
		{"nobody", surveys{"1": {Name: "n1", End: log}}, ""},
	} {
		if _, who := c.found.leader(); who != c.who {
			t.Errorf("%s: %q", c.name, who)
		}
	}
}

// TestSurveyAwaitsAnAgentThatStarts: what a node has counts although its agent is still starting when it is asked.
func TestSurveyAwaitsAnAgentThatStarts(t *testing.T) {
	t.Parallel()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	var down atomic.Bool
	down.Store(true)
	peers := rpc.NewClient(func(ctx context.Context, _ string, _ mesh.Proto) (net.Conn, error) {
		if down.Load() {
			return nil, errors.New("no route to host")
		}
		return new(net.Dialer).DialContext(ctx, "tcp", l.Addr().String())
	})
	defer peers.Close()
	r := New(Config{Node: "n1", Peers: peers})
	short, cancel := context.WithTimeout(t.Context(), 2*surveyRetry)
	defer cancel()
	if v, err := r.surveyOf(short, "n2"); err == nil || !strings.Contains(err.Error(), "no route to host") {
		t.Errorf("of a node that is not there: %+v, %v", v, err)
	}
	type answer struct {
		Survey
		error
	}
	answers := make(chan answer, 1)
	go func() {
		v, err := r.surveyOf(t.Context(), "n2")
		answers <- answer{v, err}
	}()
	down.Store(false) // its mesh is open, and nothing answers yet
	select {
	case a := <-answers:
		t.Fatalf("an answer of an agent that does not serve yet: %+v", a)
	case <-time.After(3 * surveyRetry): // too short would only make the test weaker
	}
	srv := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, `{"name":"n2","index":7}`) })}
	defer srv.Close()
	go func() { _ = srv.Serve(l) }()
	if a := <-answers; a.error != nil || a.Name != "n2" || !a.known() {
		t.Errorf("%+v", a)
	}
}

func TestInNewEpoch(t *testing.T) {
	t.Parallel()
	s := &state.State{Index: 10, Cluster: state.Cluster{Epoch: 2, CA: []byte("old")}}
	s.Tokens = s.Tokens.Set("t", state.Token{})
	s.APITokens = s.APITokens.Set("ci", state.APIToken{Role: state.RoleDeployer}).Set("scraper", state.APIToken{Role: state.RoleMetrics})
	renew := false
	r := New(Config{Node: "1", Name: "n1", Authority: func(c state.Cluster, _ string) (state.Cluster, bool, error) {
		if renew {
			c.CA = []byte("new")
		}
		return c, renew, nil
	}})
	if _, err := r.inNewEpoch(s, 7, ""); err == nil || !strings.Contains(err.Error(), "n1 is not a member") {
		t.Errorf("of a stranger: %v", err)
	}
	s.Nodes = s.Nodes.Set("1", state.Node{ID: "1"})
	for _, renew = range []bool{false, true} {
		next, err := r.inNewEpoch(s, 7, "")
		if err == nil && (next.APITokens.Has("ci") || !next.APITokens.Has("scraper")) {
			t.Error("exactly the API tokens for metrics must stay")
		}
		if err != nil || next.Cluster.Epoch <= 7 || next.Index <= 10 || next.Tokens.Has("t") == renew || (string(next.Cluster.CA) == "new") != renew {
			t.Errorf("a new CA: %v; %+v, %v", renew, next, err)
		}
	}
	if s.Index != 10 || s.Cluster.Epoch != 2 || !s.Tokens.Has("t") {
		t.Errorf("the State that was given changed: %+v", s)
	}
}

func TestWorkerThatKnowsMore(t *testing.T) {
	t.Parallel()
	forged := Survey{Name: "w1", Epoch: 9, Index: 99, End: raftfsm.LogEnd{Epoch: 9, Term: 9, Index: 99}, worker: true}
	manager := Survey{Name: "n1", Epoch: 1, Index: 8}
	for from, want := range map[string]string{"": "1", "w1": "2"} {
		if r, err := planReconstruction(surveys{"1": manager, "2": forged}, from); err != nil || r.source != want {
			t.Errorf("--from %q: %q, %v", from, r.source, err)
		}
	}
	manager.End = raftfsm.LogEnd{Epoch: 1, Term: 1, Index: 8, Voters: []string{"1", "3", "4"}}
	if r, err := planRecovery(surveys{"1": manager, "2": forged}); err != nil || r.log != "1" || r.known != "1" {
		t.Errorf("%+v, %v", r, err)
	}
}
