package testcluster

import (
	"testing"

	"github.com/isonomia-mesh/isonomia/node/api"
)

const shopURL = "https://shop.localhost"

// TestShop_Long deploys examples/shop, orders something, takes a snapshot, and drills the database.
func TestShop_Long(t *testing.T) {
	needs(t, "/usr/bin/gunicorn", "/usr/lib/postgresql/*/bin/initdb", "/usr/lib/python3/dist-packages/flask", "/usr/lib/python3/dist-packages/psycopg2", "/usr/lib/python3/dist-packages/redis")
	c := real(t, 3, WithoutInvariants()) // they look at system default
	deployed(t, c.Node(0).DeployDir("../examples/shop"))
	awaitSite(t, c.Node(0), shopURL, "0 sent")
	awaitSite(t, c.Node(1), shopURL+"/order/2", "status 30", "-XPOST")
	awaitSite(t, c.Node(2), shopURL, "1 sent")
	deployed(t, cli(t, c.Node(0), "snapshot", "--system", "shop", "db"))
	drillRemote(t, c.Node(0))
	if d := drilled(t, c.Node(0), api.DrillPassed, "", "--system", "shop", "db"); d.Amounts["rows.public.purchase"] != 1 {
		t.Errorf("%+v", d)
	}
}
