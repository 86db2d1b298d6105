package testcluster

import (
	"encoding/json"
	"slices"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/node/api"
)

const shopURL = "https://shop.localhost"

// TestShop_Long deploys examples/shop, orders something, takes a snapshot, drills the database, and drains its node.
func TestShop_Long(t *testing.T) {
	needs(t, "/usr/bin/gunicorn", "/usr/lib/postgresql/*/bin/initdb", "/usr/lib/python3/dist-packages/flask", "/usr/lib/python3/dist-packages/psycopg2", "/usr/lib/python3/dist-packages/redis")
	c := real(t, 3)
	deployed(t, c.Node(0).DeployDir("../examples/shop"))
	awaitSite(t, c.Node(0), shopURL, "0 sent")
	awaitSite(t, c.Node(1), shopURL, "0 sent")
	awaitSite(t, c.Node(1), shopURL+"/order/2", "status 30", "-XPOST")
	ordered := time.Now()
	awaitSite(t, c.Node(2), shopURL, "1 sent")
	deployed(t, cli(t, c.Node(0), "snapshot", "--system", "shop", "db"))
	drillRemote(t, c.Node(0))
	d := drilled(t, c.Node(0), api.DrillPassed, "", "--system", "shop", "db")
	if d.Amounts["rows.public.product"] != 3 || d.Amounts["rows.public.purchase"] != 1 || d.Target.Before(ordered) {
		t.Errorf("%v, with %v, lacks the order of %v at the end of its chain", d, d.Amounts, ordered)
	}
	var status api.Status
	if err := json.Unmarshal([]byte(cli(t, c.Node(0), "status", "--system", "shop", "--json").Stdout), &status); err != nil {
		t.Fatal(err)
	}
	primary := status.Instances[slices.IndexFunc(status.Instances, func(i api.Instance) bool { return i.Service == "postgres" })].Node
	says(t, cli(t, c.Node(0), "drain", primary, "--yes"), 0, "switchover", "Nothing is left")
	awaitSite(t, c.Node(2), shopURL, "1 sent")
}
