package node

import (
	"context"
	"fmt"
	"iter"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/client/login"
)

const watchedModel = `
service "notes" {
  type = "process"
  run {
    command = ["/bin/sleep", "1000"]
  }
  health {
    command       = ["/bin/sh", "-c", "test ! -e $STATE_DIRECTORY/ill"]
    interval      = "200ms"
    restart_after = "1h"
  }
  state {}
}
distribution {
  pin = { notes = ["n2"] }
}`

// listen returns a function that reads /v1/changes until a line satisfies it.
func listen(t *testing.T, c *api.Client) func(what string, done func(api.ChangeEvent) bool) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	next, stop := iter.Pull2(c.Changes(ctx))
	t.Cleanup(func() { cancel(); stop() })
	return func(what string, done func(api.ChangeEvent) bool) {
		t.Helper()
		for {
			ev, err, _ := next()
			if err != nil {
				t.Fatalf("%s: %v", what, err)
			}
			if done(ev) {
				return
			}
		}
	}
}

func TestChanges_Long(t *testing.T) {
	t.Parallel()
	n1 := startNode(t, "n1", nil)
	n2 := startNode(t, "n2", n1)
	until := listen(t, n1.Client)
	until("the first line", func(ev api.ChangeEvent) bool { return ev.Changed && !ev.Stale && ev.Leader == "n1" })
	n1.deploy(watchedModel, nil)
	deployed := n1.fsm.State().Index
	until("the deployment", func(ev api.ChangeEvent) bool { return ev.Changed && ev.Index >= deployed })
	until("a heartbeat, which needs silence", func(ev api.ChangeEvent) bool { return !ev.Changed })

	ill := filepath.Join(n2.cfg.Dir, "state/default/notes/ill")
	testkit.Check(t, os.WriteFile(ill, nil, 0o600))
	until("a failing check on another node", func(ev api.ChangeEvent) bool {
		all, _ := n1.Overview(t.Context(), false)
		return ev.Changed && slices.ContainsFunc(all.Problems, func(p api.Problem) bool { return p.Service == "notes" })
	})
	testkit.Check(t, os.Remove(ill))
	wantOtherSystemsHidden(t, n1)

	until = listen(t, n2.Client)
	until("the first line", func(ev api.ChangeEvent) bool { return ev.Changed })
	n1.stop()
	until("the loss of the leader", func(ev api.ChangeEvent) bool { return ev.Changed && ev.Stale && !ev.AsOf.IsZero() })
	entries, err := n2.Timeline(t.Context(), "", "")
	if _, stale := n2.Stale(); err != nil || len(entries) == 0 || !stale {
		t.Errorf("the timeline without a leader: %+v, stale %v, %v", entries, stale, err)
	}
}

func wantOtherSystemsHidden(t *testing.T, n *testNode) {
	t.Helper()
	ctx := t.Context()
	if _, err := n.TakeSnapshot(ctx, api.SnapshotRequest{Service: "notes"}); err != nil {
		t.Fatal(err)
	}
	invited, err := n.Invite(ctx, api.Invitation{Name: "ann", Role: "reader", Systems: []string{"shop"}})
	testkit.Check(t, err)
	ann, err := login.Contexts(t.TempDir()).Enter(ctx, "", "ann", n.mesh.Addr(), invited.Token)
	testkit.Check(t, err)
	defer ann.Close()
	for c, sees := range map[*api.Client]bool{n.Client: true, ann.Client(): false} {
		if entries, err := c.Timeline(ctx, "", ""); err != nil || (len(entries) > 0) != sees {
			t.Errorf("sees %v: %+v, %v", sees, entries, err)
		}
		if plan, err := c.PlanDrain(ctx, api.DrainRequest{Node: "n2"}); err != nil || (len(plan.Plans) > 0) != sees {
			t.Errorf("sees %v: %+v, %v", sees, plan, err)
		}
	}
	contains(t, fmt.Sprint(ann.Client().Timeline(ctx, "default", "")), "of shop only")
	contains(t, fmt.Sprint(ann.Client().PlanSnapshot(ctx, api.SnapshotRequest{Service: "notes"})), "of shop only")
	contains(t, fmt.Sprint(ann.Client().PlanRestore(ctx, api.RestoreRequest{Service: "notes"})), "of shop only")
}
