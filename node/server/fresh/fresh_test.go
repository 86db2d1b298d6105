package fresh

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// slow is a replica that hears the leader after a while, and that a node is back after another.
type slow struct{ heard, back time.Time }

func (r slow) State() *state.State { return &state.State{} }

func (r slow) Watch() (<-chan struct{}, func()) { return nil, func() {} }

func (r slow) Read(ctx context.Context) (*state.State, error) {
	select {
	case <-time.After(time.Until(r.heard)):
	case <-ctx.Done():
		return nil, errors.New("no leader")
	}
	s := &state.State{}
	n := state.Node{ID: "n1"}
	if time.Now().Before(r.back) {
		n.Away = time.Minute
	}
	s.Nodes = s.Nodes.Set(n.ID, n)
	return s, nil
}

func TestStart(t *testing.T) {
	t.Parallel()
	for what, test := range map[string]struct {
		node, path        string
		heard, back, want time.Duration
	}{
		"what runs":                     {"n1", "/v1/version", time.Hour, time.Hour, 0},
		"until the leader was heard":    {"n2", "/v1/members", time.Second, time.Hour, time.Second},
		"until its node is back":        {"n1", "/v1/members", 0, time.Second, time.Second},
		"no longer than anybody waits":  {"n1", "/v1/members", 0, time.Hour, patience},
		"no longer without any quorum ": {"n1", "/v1/members", time.Hour, time.Hour, patience},
	} {
		synctest.Test(t, func(t *testing.T) {
			began, s := time.Now(), Begin()
			go s.Follow(t.Context(), slow{began.Add(test.heard), began.Add(test.back)}, test.node)
			answered := time.Duration(-1)
			h := s.Hold(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { answered = time.Since(began) }))
			h.ServeHTTP(nil, httptest.NewRequest(http.MethodGet, test.path, nil).WithContext(t.Context()))
			if answered < test.want || answered > test.want+look {
				t.Errorf("%s: answered after %v, not %v", what, answered, test.want)
			}
			<-s.over
		})
	}
}

// rising is a replica of a new cluster, whose leader raises the version of State at a time. Its node knows versions up to most.
type rising struct {
	slow
	at   time.Time
	most int
}

func (r rising) Read(context.Context) (*state.State, error) {
	s := &state.State{Version: 1}
	if time.Now().After(r.at) {
		s.Version = r.most
	}
	s.Nodes = s.Nodes.Set("n1", state.Node{ID: "n1", StateMax: r.most})
	return s, nil
}

// A new cluster answers once it has all features. A cluster with an older release keeps its version, so nothing waits for that.
func TestReadAwaitsTheVersion(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		for most, want := range map[int]int{state.StateVersion: state.StateVersion, state.StateVersion - 1: 1} {
			s, err := Read(t.Context(), rising{at: time.Now().Add(time.Second), most: most}, func(string) bool { return true })
			if err != nil || s.Version != want {
				t.Errorf("with a node that knows version %d, State has version %d, not %d: %v", most, s.Version, want, err)
			}
		}
	})
}

func TestStartAwaitsACondition(t *testing.T) {
	t.Parallel()
	for ready, want := range map[time.Duration]time.Duration{time.Second: time.Second, time.Hour: patience} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			Begin().FollowUntil(t.Context(), slow{}, "n1", func() bool { return time.Since(began) >= ready })
			if took := time.Since(began); took != want {
				t.Errorf("ready after %v: over after %v", ready, took)
			}
		})
	}
}
