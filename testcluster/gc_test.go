//go:build linux

package testcluster

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/internal/testkit/soak"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// statesOn are the nodes that have a directory with the state of a service.
func statesOn(c *Cluster, service string) (names []string) {
	for i := range 3 {
		if _, err := os.Stat(filepath.Join(c.Node(i).DataDir(), "state", "default", service, "state")); err == nil {
			names = append(names, c.Node(i).Name)
		}
	}
	return names
}

func collect(t *testing.T, n *Node, args ...string) (gc api.GC) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), smokeTimeout)
	defer cancel()
	if err := n.Query(ctx, &gc, append([]string{"gc", "--yes"}, args...)...); err != nil {
		t.Fatal(err)
	}
	return gc
}

// TestGarbage_Long: what a move leaves behind and what is undeployed goes when asked, and nothing else does; a last snapshot
// stays, and is what a restore brings back.
func TestGarbage_Long(t *testing.T) {
	c := real(t, 3)
	deployed(t, c.Node(0).Deploy(stateful("n2")))
	c.AwaitSettled(smokeTimeout, 1)
	w := startWriter(t, c, c.Node(0), "db")
	w.moreWrites(t, 10)
	if gc := collect(t, c.Node(0)); len(gc.States) != 0 {
		t.Errorf("deleted of what is in use: %+v", gc.States)
	}
	deployed(t, c.Node(1).Deploy(stateful("n3")))
	settledAnswers(t, c, 2, "1")
	w.moreWrites(t, 10)
	w.end()
	before := stateOf(t, w)
	if on := statesOn(c, "db"); !slices.Equal(on, []string{"n2", "n3"}) {
		t.Fatalf("states on %v", on)
	}
	if gc := collect(t, c.Node(0)); len(gc.States) != 1 || gc.States[0].Node != "n2" || !gc.States[0].Deleted || gc.States[0].Last {
		t.Errorf("after a move: %+v", gc)
	}
	if on := statesOn(c, "db"); !slices.Equal(on, []string{"n3"}) {
		t.Fatalf("states on %v", on)
	}
	deployed(t, cli(t, c.Node(2), "undeploy", "--yes"))
	if gc := collect(t, c.Node(0), "--keep", "0", "--strays"); len(gc.States) != 0 || len(gc.Kept) != 1 {
		t.Errorf("of data that the last model names: %+v", gc)
	}
	if on := statesOn(c, "db"); !slices.Equal(on, []string{"n3"}) {
		t.Fatalf("undeployed: states on %v", on)
	}
	deployed(t, c.Node(1).Deploy(stateful("n3"))) // as it was
	settledAnswers(t, c, 4, "1")
	if got := stateOf(t, w); got != before {
		t.Errorf("deployed again: %d bytes, not %d", len(got), len(before))
	}
	deployed(t, cli(t, c.Node(0), "undeploy", "--yes", "--delete-state"))
	if on := statesOn(c, "db"); len(on) != 0 {
		t.Errorf("states on %v", on)
	}
	deployed(t, c.Node(0).Deploy(stateful("n1"))) // anew
	settledAnswers(t, c, 6, "1")
	if got := stateOf(t, w); got != "" {
		t.Errorf("it did not begin anew: %q", got)
	}
	deployed(t, cli(t, c.Node(1), "restore", "db", "--yes"))
	if got := stateOf(t, w); got != before {
		t.Errorf("restored %d bytes, not %d, from %+v", len(got), len(before), snapshots(t, c.Node(0), "db"))
	}
	deployed(t, cli(t, c.Node(0), "undeploy", "--yes"))
	deployed(t, cli(t, c.Node(0), "undeploy", "db", "--yes", "--delete-state"))
	if on := statesOn(c, "db"); len(on) != 0 {
		t.Errorf("deleted after its undeploy: states on %v", on)
	}
	if gc := collect(t, c.Node(0), "--keep", "0", "--service", "db"); len(gc.Snapshots) < 2 {
		t.Errorf("dropped %+v", gc)
	}
	if list := snapshots(t, c.Node(0), "db"); len(list) != 0 {
		t.Errorf("kept %+v", list)
	}
}

// TestDeploymentsWaitForADeletion_Long: from an undeploy until its data is deleted, no deployment gets its turn, although the client has gone.
func TestDeploymentsWaitForADeletion_Long(t *testing.T) {
	c := real(t, 3)
	deployed(t, c.Node(0).Deploy(stateful("n2")))
	ctx, cancel := context.WithTimeout(t.Context(), smokeTimeout)
	defer cancel()
	client, undeploy := c.Node(2).API(), api.PlanRequest{Kind: api.KindUndeploy}
	plan, err := client.Plan(ctx, undeploy)
	succeeded(t, err)
	deletion := client.Sequence(ctx, api.Step{Route: api.StepDeploy, Body: api.DeployRequest{PlanRequest: undeploy, Proposal: "down", Base: plan.Base, Digest: plan.Digest}},
		api.Step{Route: api.StepGC, Body: api.GCRequest{Services: []string{"db"}, Undeployed: true}})
	succeeded(t, deletion.Next(&api.DeployReply{}))
	deletion.Close()
	hasTurn := func(kind string) bool {
		turn, err := client.Turn(ctx, api.TurnRequest{Kind: kind, Ticket: kind})
		succeeded(t, err)
		return turn.WaitsFor == ""
	}
	for {
		status, err := client.Status(ctx, api.DefaultSystem, false)
		succeeded(t, err)
		mayDeploy, mayRollBack := hasTurn(api.KindDeploy), status.Settled && hasTurn(api.KindRollback) // before that, a rollback would end the undeploy
		if on := statesOn(c, "db"); (mayDeploy || mayRollBack) && len(on) > 0 {
			t.Fatalf("the data is still on %v, but a deployment may begin: %t, and a rollback: %t", on, mayDeploy, mayRollBack)
		}
		if mayDeploy && mayRollBack {
			return
		}
	}
}

// TestGarbageOfANodeThatDies_Long: the node that deletes dies in the middle; either it was deleted or it can be again, and a
// service that is deployed meanwhile has its state or begins without.
//
//soak:large
func TestGarbageOfANodeThatDies_Long(t *testing.T) {
	Require(t)
	t.Parallel()
	c := Start(t, 3, WithSyncCounters())
	leader := c.WaitLeader()
	holder := c.Node((leader.index + 1) % 3)
	syncs := soak.Pick([]int{1, 3, 6}, []int{2, 4, 8}, []int{1, 2, 3, 4, 5, 6, 7, 8})
	for round, nth := range syncs {
		deployed(t, leader.Deploy(stateful(holder.Name)))
		s := c.AwaitSettled(smokeTimeout, uint64(2*round+1))
		w := startWriter(t, c, leader, "db")
		w.moreWrites(t, 3)
		w.end()
		before := stateOf(t, w)
		deployed(t, cli(t, leader, "undeploy", "--yes"))
		holder.Syncs().Arm(nth, AgentKilled)
		ctx, cancel := context.WithTimeout(t.Context(), smokeTimeout)
		gc := leader.CLI(ctx, "gc", "--service", "db", "--yes", "--json")
		cancel()
		fired := false
		select {
		case <-holder.Syncs().Fired():
			fired = true
			Await(t, "the death", smokeTimeout, func() error {
				if slices.Contains(c.Up(), holder) {
					return errors.New("the killed agent is not gone yet")
				}
				return nil
			})
		default:
		}
		holder.Syncs().Disarm()
		holder.Revive()
		// On a slow machine each death marks the holder down. The leader then waits up to a minute before it marks the holder up.
		c.awaitMembers(3, smokeTimeout)
		t.Logf("sync %d: killed %t; generation %d; %s", nth, fired, s.Generation, strings.TrimSpace(gc.Stdout))
		Await(t, "the deletion", smokeTimeout, func() error {
			ctx, cancel := context.WithTimeout(t.Context(), smokeTimeout)
			defer cancel()
			if r := leader.CLI(ctx, "gc", "--service", "db", "--yes"); r.Code != ExitDone {
				return r.Failure()
			}
			if on := statesOn(c, "db"); len(on) > 0 {
				return fmt.Errorf("on %v", on)
			}
			return nil
		})
		kept := snapshots(t, leader, "db")
		if len(kept) == 0 {
			t.Fatalf("sync %d: no last snapshot of %d bytes is kept", nth, len(before))
		}
		if kept[0].Size < int64(len(before)) {
			t.Errorf("sync %d: the last snapshot has %d bytes, not %d", nth, kept[0].Size, len(before))
		}
	}
}

// TestComposeDataOutlastsDownAndRenames_Long keeps a history of two deployments, so that only the records of the data know about it.
func TestComposeDataOutlastsDownAndRenames_Long(t *testing.T) {
	needs(t, "/usr/*bin/runc", "/bin/busybox")
	p := newComposeProject(t, real(t, 1).Node(0), "shop")
	deployed(t, cli(t, p.node, "cluster", "set", "generations=2"))
	service := func(name, more string) string {
		return "  " + name + ": {image: ./image.tar, command: ['exec sleep 1d'], stop_signal: SIGKILL, healthcheck: {test: 'true', interval: 1s}, " +
			"deploy: {update_config: {monitor: 1ms}}, " + more + "}\n"
	}
	const mounts, declared = "volumes: [/data, 'my_files:/files']", "volumes: {my_files: }\n"
	deployed(t, p.up(service("db", mounts)+declared))
	p.prints("db", "echo own > /data/note; echo shared > /files/note", "")
	deployed(t, p.cli("down", "--yes"))
	deployed(t, p.cli("gc", "--yes", "--keep", "0", "--strays"))
	for i := range 5 {
		deployed(t, p.up(service("db", mounts+", profiles: [later]")+service("web", fmt.Sprintf("environment: {N: %d}", i))+declared))
	}
	says(t, p.cli("gc", "--yes"), ExitDone, "data of volume my_files on n1 is kept", "data of db on n1 is kept")

	web := service("web", "volumes: []")
	says(t, p.up(service("db", "volumes: [/data]")+web), ExitFailed, "db has data in its volume at /files")
	says(t, p.up(service("store", mounts)+web+declared), ExitFailed, "without the files at /data of db", "--abandon-volumes")
	deployed(t, p.up(service("db", mounts)+web+declared))
	p.prints("db", "cat /data/note /files/note; busybox rm /data/note", "own shared")

	deployed(t, p.up(service("store", mounts)+web+declared)) // no file is left behind
	p.prints("store", "cat /files/note", "shared")
	says(t, p.cli("gc", "--yes"), ExitDone, "data of db on n1: the service is not deployed; deleted")
}
