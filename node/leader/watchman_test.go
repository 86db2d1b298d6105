package leader

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// fallsSilent is a mesh that always hears all nodes but "far", whose last word comes at a given time.
type fallsSilent struct {
	members
	at time.Time
}

func (m fallsSilent) Heard(node string) time.Time {
	if node == "far" && time.Now().After(m.at) {
		return m.at
	}
	return time.Now()
}

func TestVerdictOnASilentNode(t *testing.T) {
	t.Parallel()
	const never = time.Minute
	for name, c := range map[string]struct {
		slack     time.Duration
		witness   error
		downAfter time.Duration
	}{
		"near":            {0, context.DeadlineExceeded, reconcile.DownAfter},
		"far":             {4 * time.Second, context.DeadlineExceeded, reconcile.DownAfter + 4*time.Second},
		"others reach it": {0, nil, never},
	} {
		synctest.Test(t, func(t *testing.T) {
			s := withNodes(state.Node{ID: "a"}, state.Node{ID: "witness"}, state.Node{ID: "far"})
			m := fallsSilent{at: time.Now().Add(5 * time.Second)}
			w := newWatchman(New(Config{Node: "a", Members: m, Replica: &replica{s: s, servers: []string{"a", "witness", "far"}},
				Reach: func(context.Context, string, string) error { return c.witness },
				Slack: func(...string) time.Duration {
					if time.Since(m.at) > 2*time.Second {
						return 0 // the connection has ended
					}
					return c.slack
				}}))
			go w.run(t.Context())
			for ; time.Since(m.at) < never; time.Sleep(100 * time.Millisecond) { // the bubble's clock
				if cmds, _, _ := reconcile.Decide(s, w.view(), reconcile.Memory{}, time.Now()); len(cmds) > 0 {
					break
				}
			}
			if got := time.Since(m.at); got != c.downAfter {
				t.Errorf("%s: down after %v, want %v", name, got, c.downAfter)
			}
		})
	}
}
