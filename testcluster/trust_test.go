package testcluster

import (
	"fmt"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/node/api"
)

// TestPinKeepsDataOffAWorker_Long has a worker in another zone, which gets a replica only while the pin names it.
func TestPinKeepsDataOffAWorker_Long(t *testing.T) {
	needs(t, postgresPrograms)
	t.Parallel()
	c := New(t, 3)
	first, second, worker := c.Node(0), c.Node(1), c.Node(2)
	first.Start()
	token, err := first.CreateToken()
	succeeded(t, err)
	second.Start(WithJoin("--join", first.Bind()), WithEnv("ISONOMIA_TOKEN="+token))
	startWorker(t, worker, first, WithArgs("--attribute", "zone=far"))
	c.AwaitMembers(3)
	pin := func(nodes string) Result {
		return first.DeployDir(carriedModel(t, carrierService("replicas = 1")+carriedClient+fmt.Sprintf(`distribution { pin = { postgres = [%s], client = ["n1"] } }`, nodes)))
	}
	shows := func(text string, args ...string) {
		t.Helper()
		Await(t, text, smokeTimeout, func() error {
			if out := cli(t, first, args...).Stdout; !strings.Contains(out, text) {
				return fmt.Errorf("%s says: %s", args[0], out)
			}
			return nil
		})
	}
	deployed(t, pin(`"n1"`))
	awaitReplica(t, c, second)
	deployed(t, pin(`"n1", "n2"`))
	deployed(t, cli(t, first, "drain", second.Name, "--yes"))
	deployed(t, cli(t, first, "snapshot"))
	if had, err := first.API().Remove(t.Context(), api.RemoveRequest{Node: worker.Name, DryRun: true}); err != nil || len(had.Data)+len(had.Secrets) > 0 {
		t.Fatalf("the worker could read %+v, %v", had, err)
	}

	deployed(t, pin(`"n1", "n3"`))
	awaitReplica(t, c, worker)
	says(t, pin(`"n1", "n2"`), 0, "a replica on the worker n3")
	shows("replica_misplaced", "status", "--json")
	awaitReplica(t, c, worker)
	deployed(t, cli(t, first, "drain", second.Name, "--undo"))
	awaitReplica(t, c, second)
	shows("is dropped: the model does not allow the database server on that worker", "events", "--tail=-1")
	says(t, cli(t, first, "remove", worker.Name, "--yes"), 0, "default/db", "default/postgres")

	deployed(t, cli(t, first, "remove", second.Name, "--yes"))
	setSecret(t, first, "canary") // at once, as remove advises
	addItem(t, first, 1000)
	worker.AwaitExit(smokeTimeout)
	second.AwaitExit(smokeTimeout)
}
