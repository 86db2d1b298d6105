package testcluster

import (
	"fmt"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/node/api"
)

// TestShop_Long deploys examples/shop, orders something, takes a snapshot, and drills the database.
func TestShop_Long(t *testing.T) {
	needs(t, "/usr/sbin/nginx", "/usr/bin/gunicorn", "/usr/lib/postgresql/*/bin/initdb", "/usr/lib/python3/dist-packages/flask", "/usr/lib/python3/dist-packages/psycopg2", "/usr/lib/python3/dist-packages/redis")
	const ask = "for ip in 1 2 3; do curl -sm 5 http://10.20.0.$ip:8080$0 $1 && exit; done; exit 1"
	c := real(t, 3, WithoutInvariants()) // they look at system default
	deployed(t, c.Node(0).DeployDir("../examples/shop"))
	page := func(want string) {
		t.Helper()
		Await(t, "the page", smokeTimeout, func() error {
			r := c.Node(0).Exec(t.Context(), "/bin/sh", "-c", ask, "/")
			if r.Code != 0 || !strings.Contains(r.Stdout, want) {
				return fmt.Errorf("%d: %s%s", r.Code, r.Stdout, r.Stderr)
			}
			return nil
		})
	}
	page("0 sent")
	if r := c.Node(0).Exec(t.Context(), "/bin/sh", "-c", ask, "/order/2", "-XPOST"); r.Code != 0 {
		t.Fatal(r.Failure())
	}
	page("1 sent")
	deployed(t, cli(t, c.Node(0), "snapshot", "--system", "shop", "db"))
	drillRemote(t, c.Node(0))
	if d := drilled(t, c.Node(0), api.DrillPassed, "", "--system", "shop", "db"); d.Amounts["rows.public.purchase"] != 1 {
		t.Errorf("%+v", d)
	}
}
