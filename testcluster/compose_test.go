//go:build linux

package testcluster

import (
	"path/filepath"
	"strings"
	"testing"

	goclient "github.com/isonomia-mesh/isonomia/node/client"
)

const composeFile = `name: my_shop
x-shell: &shell
  image: ./one.tar
  stop_signal: SIGKILL
  healthcheck: {test: "true"}
  deploy: {update_config: {monitor: 1ms}}
services:
  setup:
    image: ./one.tar
    entrypoint: sh -c
    command: ['echo done > /data/setup']
    volumes: ["shared:/data", "unused:/unused"]
  My_DB:
    <<: *shell
    command: [sh, -c, 'echo "$$0" > /data/argument; exec sleep 1d', $DB_PASSWORD]
    healthcheck: {test: cat /data/argument}
    secrets: [key]
  web:
    <<: *shell
    scale: 2
    environment: {URL: "db://me:${DB_PASSWORD}@My_DB"}
    volumes: ["shared:/data", "./conf/web.conf:/etc/web.conf", "./first:/first"]
    depends_on:
      setup: {condition: service_completed_successfully}
      My_DB: {condition: service_healthy}
volumes: {shared: , unused: }
secrets: {key: {environment: DB_PASSWORD}}
`

func TestCompose_Long(t *testing.T) {
	needs(t, "/usr/*bin/runc")
	c := real(t, 1)
	p := newVolumeProject(t, c.Node(0), "my-shop")
	p.write(".env", "DB_PASSWORD=hush-one\n")
	p.write("first/.env", "PRIVATE=1\n")
	p.write("compose.yaml", composeFile)

	plan := p.cli("plan", p.dir)
	says(t, plan, 0, "DB_PASSWORD", "volume shared")
	if secrets, err := p.node.API().Secrets(t.Context(), p.system); err != nil || len(secrets) > 0 || strings.Contains(plan.Stdout+plan.Stderr, "hush") {
		t.Fatalf("the plan has stored or shown a secret: %v, %v", secrets, err)
	}
	deployed(t, p.node.DeployDir(p.dir))
	p.prints("web", "echo $URL; cat /data/setup /etc/web.conf /first/first /first/.env", "db://me:hush-one@My_DB done v1 first PRIVATE=1")
	p.prints("my-db", "cat /data/argument /run/secrets/key; echo kept > /data/row", "hush-one hush-one")
	says(t, p.cli("run", "--entrypoint", "sh -ec", "my-db", "--", "test ! -e /data/row; echo other > /data/row"), 0) // its anonymous volume is not the service's
	p.prints("my-db", "cat /data/row", "kept")
	says(t, p.cli("exec", "--index", "2", "web", "sh", "-c", "echo replica $ISONOMIA_INDEX"), 0, "replica 1")
	says(t, p.cli("exec", "web", "no-such-program"), 127, "not found")
	says(t, p.cli("exec", "web", "/etc/web.conf"), 126)
	says(t, p.cli("run", "--workdir", "/new/directory", "setup", "--", "pwd"), 0, "/new/directory")
	says(t, p.cli("run", "setup", "--", "echo looked > /data/setup; echo looked > /unused/file; exit 7"), 7)
	p.prints("web", "cat /data/setup", "looked")
	for range 12 { // the record of a quick command's end must not be taken for an interruption
		says(t, p.cli("run", "--detach", "--no-deps", "setup", "--", "true"), 0)
	}
	deployed(t, p.cli("run", "setup"))
	says(t, p.cli("run", "--entrypoint", "sh -ec", "setup", "--", "cat /data/setup /unused/file"), 0, "done\nlooked")
	says(t, cli(t, p.node, "logs", "web"), ExitFailed, "--system")
	says(t, p.cli("snapshot", "my-db"), 0) // the image's volume is managed state
	says(t, p.cli("deploy", "--yes", p.dir), 0, "Unchanged")

	p.write(".env", "DB_PASSWORD=hush-go\n")
	program := &goclient.Client{API: p.node.API(), CacheDir: t.TempDir()}
	change, err := program.Prepare(t.Context(), p.dir, goclient.DeployOptions{})
	succeeded(t, err)
	_, err = program.Apply(t.Context(), change)
	succeeded(t, err)
	p.prints("web", "echo $URL", "db://me:hush-go@My_DB")

	p.write(".env", "DB_PASSWORD=hush-two\n")
	says(t, p.cli("run", "-f", filepath.Join(p.dir, "compose.yaml"), "--no-deps", "web", "--", "sh", "-c", "echo $URL"), 0, "db://me:hush-two@My_DB")
	p.prints("web", "echo $URL", "db://me:hush-go@My_DB")
	p.write("conf/web.conf", "v2\n")
	says(t, p.cli("deploy", "--yes", p.dir), 0, "secret DB_PASSWORD changed", "edits arrive: ./conf/web.conf")
	says(t, p.cli("snapshot", "shared", "./first"), 0, "volume shared", "mount ./first")
	says(t, p.cli("snapshots", "shared"), 0, "\nshared ")
	says(t, p.cli("logs", "--grep", "started", "My_DB"), 0, "container started")
	p.prints("web", "echo $URL; cat /etc/web.conf", "db://me:hush-two@My_DB v2")
	p.prints("my-db", "cat /data/row /run/secrets/key", "kept hush-two")
	failedUpdateIsUndone(p)

	p.write("compose.yaml", strings.Replace(composeFile, "environment: DB_PASSWORD", "external: true, name: absent", 1))
	says(t, p.cli("plan", p.dir), ExitFailed, "compose.yaml:17:", "secrets: [key]", `secret "absent" is not set`)
}
