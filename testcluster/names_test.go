package testcluster

import (
	"fmt"
	"testing"

	"github.com/isonomia-mesh/isonomia/node/api"
)

// db tells its system, and in a drill a 1 behind that.
const namedDB = `
system = "%[1]s"
service "db" {
  type    = "process"
  aliases = ["rows"]
  port "sql" {
    to     = 5432
    expose = "cluster"
  }
  run { command = ["sh", "-c", "cd $TMPDIR; echo %[1]s$ISONOMIA_DRILL > index.html; exec busybox httpd -f -p 5432"] }
}
`

// web asks DNS for db. box is an image that depends on nothing.
const namedClients = `
service "first" {
  type       = "job"
  package    = "./web"
  depends_on = ["db"]
  run { command = ["./says", "shop", "db:5432"] }
}
service "web" {
  type       = "process"
  package    = "./web"
  depends_on = ["db"]
  port "http" { to = 80 }
  run {
    command = ["sh", "-c", "exec nginx -e stderr -p $TMPDIR -c $PWD/nginx.conf"]
    env     = { DB = dep.db.address.sql }
    tmp     = "shared"
  }
  health { command = ["sh", "-c", "./says shop$ISONOMIA_DRILL db:5432 localhost"] }
  state {
    freeze = true
    verify = ["sh", "-c", "./says shop1 $DB rows:5432 n2.db:5432 web && getent hosts box && ! ./says box box"]
  }
}
service "box" {
  type  = "image"
  image = "./box.tar"
  port "http" { to = 80 }
}
distribution {
  pin = { db = ["n2"], first = ["n1"], web = ["n1"], box = ["n1"] }
}`

// A master process would overwrite the environment, by which the invariants find it.
const resolvingNginx = `daemon off; master_process off; pid pid; events {}
http {
  access_log off; client_body_temp_path t; proxy_temp_path t; fastcgi_temp_path t; uwsgi_temp_path t; scgi_temp_path t;
  server { listen 80; resolver 127.0.0.11; location / { set $to db; proxy_pass http://$to:5432; } }
}`

func TestServicesFindEachOtherByName_Long(t *testing.T) {
	needs(t, "/usr/sbin/nginx", "/bin/busybox")
	n := real(t, 2, WithSystems("shop", "blog")).Node(0)
	dir := writeModel(t, map[string]string{
		"services.hcl":   fmt.Sprintf(namedDB, "shop") + namedClients,
		"web/nginx.conf": resolvingNginx,
		"web/says":       "#!/bin/busybox sh\n" + `set -ex; want=$1; shift; for at; do [ "$(/bin/busybox wget -qO- http://$at/)" = $want ]; done`,
		"config.json":    `{"config": {"Cmd": ["/bin/busybox", "sh", "-c", "echo box > index.html; exec /bin/busybox httpd -f"]}}`,
		"manifest.json":  `[{"Config": "config.json", "Layers": ["layer.tar"]}]`}, nil)
	const pack = `cd $0; tar -chf layer.tar /bin/busybox $(ldd /bin/busybox | grep -o '/lib[^ ]*') -C web says; tar -cf box.tar *.json layer.tar; rm *.json layer.tar`
	makeImage(t, pack, dir)
	deployed(t, n.DeployDir(dir))
	deployed(t, n.DeployDir(writeModel(t, map[string]string{"services.hcl": fmt.Sprintf(namedDB, "blog") + `distribution { pin = { db = ["n1"] } }`}, nil)))
	await := func(system, service, script string) {
		t.Helper()
		Await(t, script, smokeTimeout, func() error {
			return cli(t, n, "exec", "--system", system, service, "--", "/bin/busybox", "sh", "-c", script).Failure()
		})
	}
	for _, service := range []string{"web", "box"} {
		await("shop", service, "./says shop db:5432 rows:5432 n2.db:5432 db.shop.internal:5432 n2.db.shop.internal:5432 web && ./says box box n1.box")
		await("shop", service, "/bin/busybox grep db.blog.internal /etc/hosts && ! ./says blog db.blog.internal:5432")
	}
	await("blog", "db", `[ $(busybox wget -qO- http://db:5432/)$(busybox wget -qO- http://web.shop.internal/) = blogshop ]`)
	drillRemote(t, n)
	drilled(t, n, api.DrillPassed, "", "--system", "shop", "web", "--node", "n1")
}
