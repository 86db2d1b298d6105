package testcluster

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
)

const photosProject = `  app:
    image: ./psql.tar
    command: sleep 1d
    stop_signal: SIGKILL
    depends_on: [db]
    environment: {PGPASSWORD: hush}
    healthcheck: {test: "true", interval: 1s}
    volumes: ["/srv/site/app/uploads:/uploads", "/srv/site/app:/app", "/srv/site/media:/media:ro", "/srv/site/app.conf:/app.conf", "/srv/site/pipe:/pipe", "cache:/cache"]
    x-isonomia: {backups: {verify: [sh, -ec, "test -s /app.conf; for f in $$(psql -h db -U shop -Atc 'TABLE t'); do test -s /uploads/$$f; done; test -n \"$$f\""]}}
  db:
    image: ./postgres.tar
    environment: {POSTGRES_USER: shop, POSTGRES_PASSWORD: hush}
    volumes: ["/srv/site/db:/var/lib/postgresql/data"]
    healthcheck: {test: pg_isready -h localhost, interval: 1s, retries: 60}
volumes: {cache: }
`

func TestHostPathsAreBackedUpAndRecovered_Long(t *testing.T) {
	needs(t, "/usr/*bin/runc", "/usr/lib/postgresql/*/bin/postgres")
	old := real(t, 1, WithHostPaths())
	p := volumeProject{t, old.Node(0), t.TempDir(), "photos"}
	onNode := func(script string) Result { return p.node.Exec(t.Context(), "/bin/sh", "-ec", script) }
	upload := func(name string) {
		t.Helper()
		p.prints("app", fmt.Sprintf(`echo %[1]s > /uploads/%[1]s; psql -h db -U shop -qc "INSERT INTO t VALUES ('%[1]s')"`, name), "")
	}
	const contents = "psql -h db -U shop -Atc 'TABLE t'; cat /uploads/* /app.conf"
	const notSaved = "mkdir -p /srv/site/media; truncate -s 500G /srv/site/media/film; mkfifo /srv/site/pipe"
	makePostgresImages(t, p.dir)
	deployed(t, onNode(notSaved+"; mkdir -p /srv/site/app/uploads; echo blue > /srv/site/app.conf"))
	says(t, p.up(photosProject), 0, "/srv/site/app.conf on n1 (5 B in 1 file) is part of snapshots and backups", "/srv/site/db on n1")
	says(t, p.cli("status"), 0, "No backup of /srv/site/app")
	p.prints("app", "psql -h db -U shop -qc 'CREATE TABLE t (name text)'", "")
	upload("one")
	key := addSiteRemote(t, p.node)
	deployed(t, cli(t, p.node, "backup", "run"))

	// The drill must see the backup's files, and not this node's.
	deployed(t, onNode("rm -r /srv/site/app/uploads/one; : > /srv/site/app.conf"))
	says(t, p.cli("drill", "/srv/site/db"), 0, "passed")
	deployed(t, p.cli("restore", "--from-backup", "latest", "--yes"))
	p.prints("app", contents, "one one blue")

	// Neither an empty mount point nor a path that needs a choice replaces the backup.
	upload("two")
	deployed(t, cli(t, p.node, "backup", "run"))
	deployed(t, onNode("mount -t tmpfs other /srv/site/app"))
	says(t, cli(t, p.node, "backup", "run"), ExitFailed, "/srv/site/app is no longer on the file system")
	deployed(t, onNode("umount /srv/site/app; truncate -s 101G /srv/site/app/large"))
	says(t, cli(t, p.node, "backup", "run"), ExitFailed, "/srv/site/app has more than 100 GB")
	fetched := filepath.Join(t.TempDir(), "app")
	deployed(t, cli(t, p.node, "backup", "fetch", "--from", "file://"+siteRemoteDir(old), "--recovery-key-file", key, "/srv/site/app", fetched))
	if entries, err := filepath.Glob(fetched + "/*/*"); len(entries) != 2 {
		t.Errorf("the backup has %v: %v", entries, err)
	} else if _, err := os.Lstat(fetched + "/large"); err == nil {
		t.Error("the large file was uploaded")
	}
	deployed(t, onNode("rm /srv/site/app/large; sed -i s/b/b/ /srv/site/app.conf"))
	deployed(t, p.cli("snapshot", "/srv/site/app.conf"))
	p.prints("app", "echo red > /app.conf", "")
	says(t, p.cli("snapshot", "/srv/site/app.conf"), ExitFailed, "was moved or replaced while app runs")

	deployed(t, p.cli("down", "--volumes", "--yes"))
	deployed(t, cli(t, p.node, "backup", "run"))
	deployed(t, p.cli("undeploy", "--delete-state", "--yes"))
	deployed(t, p.up(photosProject))
	p.prints("app", contents, "one two one two blue")
	deployed(t, cli(t, p.node, "backup", "run"))

	p.node = replaceSite(t, old, 1, WithHostPaths()).Node(0)
	deployed(t, onNode(notSaved))
	says(t, cli(t, p.node, "recover", "--from", siteRemote, "--recovery-key-file", key, "--yes"), 0, "Recovered 1 system")
	upload("three")
	p.prints("app", contents, "one two three one three two blue")
}
