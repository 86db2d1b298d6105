//go:build linux

package testcluster

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/node/api"
)

// shopForPreviews has a place for the anonymiser. The volume notes is one to which that cannot write.
const shopForPreviews = `x-quick: &quick {healthcheck: {test: "true", interval: 1s}, deploy: {update_config: {monitor: 1ms}}}
services:
  db: {<<: *quick, image: ./postgres.tar, environment: {POSTGRES_USER: shop, POSTGRES_PASSWORD: $DB_PASSWORD}, volumes: ["pgdata:/var/lib/postgresql/data"],
    configs: [{source: init, target: /docker-entrypoint-initdb.d/init.sql}]}
  web:
    <<: *quick
    image: ./psql.tar
    command: sleep 1d
    stop_signal: SIGKILL
    depends_on: [db]
    environment: {PGHOST: db, PGUSER: shop, PGPASSWORD: $DB_PASSWORD}
    volumes: ["uploads:/uploads"]
    x-isonomia: {%s}
  other: {<<: *quick, image: ./psql.tar, command: sleep 1d, stop_signal: SIGKILL, volumes: ["notes:/notes"]}
volumes: {pgdata: , uploads: {x-isonomia: {in_previews: anonymised}}, notes: }
configs: {init: {content: "ALTER DATABASE shop SET app.jwt_secret = '$DB_PASSWORD'"}}
`

const (
	rawMail         = "ann@real.test"
	showPreviewData = `psql -Atc 'TABLE users'; ls /uploads`
	// showSettings prints whether the system's own script has set one setting, and whether two others are as in the source.
	showSettings   = `psql -Atc "SELECT current_setting('app.jwt_secret') = '$PGPASSWORD', current_setting('app.api_key', true) IS NOT DISTINCT FROM 'live', current_setting('app.token_ttl') = '60'"`
	goodAnonymiser = `anonymise: "psql -c \"UPDATE users SET mail = 'nobody'\"; rm /uploads/passport"`
)

func TestPreviews_Long(t *testing.T) {
	needs(t, "/usr/*bin/runc", "/usr/lib/postgresql/*/bin/initdb", "/bin/busybox")
	c := real(t, 3)
	shop := volumeProject{t, c.Node(0), writeModel(t, map[string]string{".env": "DB_PASSWORD=hush-hush\n"}, nil), "shop"}
	script, _ := filepath.Abs("testdata/outside/postgres/image.sh")
	build := exec.CommandContext(t.Context(), script)
	build.Dir = shop.dir
	succeeded(t, build.Run())
	trackInGit(t, shop.dir)
	preview := shop
	preview.system = "pr-1"
	up := func(p volumeProject, anonymiser string, args ...string) Result {
		p.write("compose.yaml", fmt.Sprintf(shopForPreviews, anonymiser))
		return p.cli(append([]string{"up", "--yes", "-f", p.dir + "/compose.yaml"}, args...)...)
	}
	renewingVolumesKeepsExpiry(preview)
	deployed(t, up(shop, ""))
	shop.prints("web", `psql -qc "CREATE TABLE users AS SELECT '`+rawMail+`' AS mail"; : > /uploads/photo; echo `+rawMail+` > /uploads/passport`, "")
	shop.prints("web", `psql -qc "ALTER ROLE shop SET app.api_key = live; ALTER ROLE ALL SET app.token_ttl = 60"; `+showSettings, "t|t|t")
	shop.prints("other", "echo "+rawMail+" > /notes/note", "")

	says(t, up(preview, goodAnonymiser, "--copy-of", "shop"), ExitFailed, "would get raw data")
	shop.write("same.env", "DB_PASSWORD=postgres://shop:hush-hush@elsewhere")
	says(t, up(preview, "", "--copy-of", "shop", "--env-file", shop.dir+"/same.env"), ExitFailed, "a password or key of shop, in DB_PASSWORD")
	deployed(t, up(preview, "", "--copy-of", "shop", "--ttl", "1h"))
	preview.prints("web", showSettings, "t|f|t")
	preview.prints("web", showPreviewData+`; PGPASSWORD=hush-hush psql -l 2>/dev/null || echo refused`, rawMail+" passport photo refused")
	preview.prints("web", `psql -qc "DELETE FROM users"`, "")
	deployed(t, preview.cli("restore", "--from-system", "shop", "--yes"))
	preview.prints("web", showPreviewData+`; PGPASSWORD=hush-hush psql -l 2>/dev/null || echo refused`, rawMail+" passport photo refused")
	deployed(t, preview.cli("down", "--volumes", "--yes"))
	succeeded(t, checkErased(t, c, preview.system))

	var invited api.TokenCreated
	succeeded(t, shop.node.Query(t.Context(), &invited, "people", "invite", "ci", "--role", "deployer", "--system", "pr-*", "--copy-of", "shop"))
	succeeded(t, shop.node.WriteEtc("ci", invited.Token))
	shop.write("compose.yaml", fmt.Sprintf(shopForPreviews, "")) // the pull request has no anonymiser
	for _, name := range []string{"compose.yaml", "postgres.tar", "psql.tar"} {
		content, err := os.ReadFile(filepath.Join(shop.dir, name))
		succeeded(t, errors.Join(err, shop.node.WriteEtc(name, string(content))))
	}
	asCI := func(line string) Result {
		return shop.node.Exec(t.Context(), "/bin/sh", "-ec", fmt.Sprintf("PATH=%s:$PATH; unset ISONOMIA_NODE; export HOME=/run/ci; mkdir -p $HOME; cd %s; git init -q; isonomia %s", binDir, etcDir, line))
	}
	deployed(t, asCI(fmt.Sprintf("login ci@%s --token-file %s/ci", shop.node.Bind(), etcDir)))
	const makePreview = "up --yes --system pr-1 --copy-of shop --ttl 1h"
	says(t, asCI(makePreview), ExitFailed, "has no anonymiser")
	says(t, up(preview, "", "--copy-of", "shop"), ExitFailed, "ci, who may use pr-1, must not see")
	deployed(t, up(shop, `anonymise: "echo 'UPDATE gone SET mail = 0' | psql"`)) // psql exits with 0
	if r := asCI(makePreview); r.Code != ExitFailed || strings.Contains(r.Stdout+r.Stderr, "gone") {
		t.Fatalf("with an anonymiser that fails: %d %s%s", r.Code, r.Stdout, r.Stderr)
	}
	says(t, shop.cli("events"), ExitDone, "anonymises the data failed")
	succeeded(t, checkErased(t, c, preview.system))

	deployed(t, up(shop, goodAnonymiser))
	deployed(t, asCI(makePreview))
	preview.prints("web", showPreviewData+`; psql -qc "INSERT INTO users VALUES ('tester')"`, "nobody photo")
	preview.prints("web", showSettings, "t|f|t")
	succeeded(t, eachFileOf(c, preview.system, func(path string) error {
		if content, _ := os.ReadFile(path); bytes.Contains(content, []byte(rawMail)) { // a running server may delete a file
			return fmt.Errorf("%s has raw data", path)
		}
		return nil
	}))
	says(t, preview.cli("restore", "--from-system", "shop", "--yes"), ExitFailed, "only anonymised data")
	says(t, asCI("secret show --system shop DB_PASSWORD --reveal"), ExitFailed, "refused")
	deployed(t, asCI(makePreview))
	preview.prints("web", showPreviewData, "nobody tester photo")

	deployed(t, asCI("up --yes --system pr-1 --ttl 1s"))
	Await(t, "the expiry", smokeTimeout, func() error { return checkErased(t, c, preview.system) })
	shop.prints("web", showPreviewData, rawMail+" passport photo")
}

// eachFileOf visits the data and logs that a system has on all nodes.
func eachFileOf(c *Cluster, system string, visit func(path string) error) (err error) {
	for _, n := range c.Nodes() {
		for _, kind := range []string{"state", "stage", "logs"} {
			err = errors.Join(err, filepath.WalkDir(filepath.Join(n.DataDir(), kind, system), func(path string, e fs.DirEntry, gone error) error {
				if gone == nil && e.Type().IsRegular() {
					return visit(path)
				}
				return nil
			}))
		}
	}
	return err
}

func checkErased(t *testing.T, c *Cluster, system string) error {
	for _, query := range []string{"snapshots", "secret list"} {
		var left []any
		if err := c.Node(0).Query(t.Context(), &left, append(strings.Fields(query), "--system", system)...); err != nil || len(left) > 0 {
			return errors.Join(err, fmt.Errorf("%s: %v", query, left))
		}
	}
	return eachFileOf(c, system, func(path string) error { return fmt.Errorf("%s is left", path) })
}

// renewingVolumesKeepsExpiry has up -V remove the only container and the only data of a temporary system.
func renewingVolumesKeepsExpiry(p volumeProject) {
	p.system = "scratch"
	p.write("one.yaml", `services: {one: {image: ./psql.tar, command: sleep 1d, stop_signal: SIGKILL, volumes: [/data], healthcheck: {test: "true", interval: 1s}, deploy: {update_config: {monitor: 1ms}}}}`)
	deployed(p.T, p.cli("up", "--yes", "-f", p.dir+"/one.yaml", "--ttl", "1h"))
	p.prints("one", ": > /data/old", "")
	deployed(p.T, p.cli("up", "--yes", "-f", p.dir+"/one.yaml", "-V"))
	p.prints("one", "ls /data", "")
	if status, err := p.node.API().Status(p.Context(), p.system, false); err != nil || status.Preview == nil || status.Preview.Expires.IsZero() {
		p.Fatalf("the system has lost its expiry: %+v, %v", status.Preview, err)
	}
}
