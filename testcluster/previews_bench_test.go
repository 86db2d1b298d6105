//go:build linux

package testcluster

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"testing"
	"time"
)

const benchmarkedShop = `x-quick: &quick {healthcheck: {test: "true", interval: 1s}, deploy: {update_config: {monitor: 1ms}}}
services:
  db: {<<: *quick, image: ./postgres.tar, environment: {POSTGRES_USER: shop, POSTGRES_PASSWORD: $DB_PASSWORD}, volumes: ["pgdata:/var/lib/postgresql/data"],
    x-isonomia: {%s}}
  web: {<<: *quick, image: ./psql.tar, command: sleep 1d, stop_signal: SIGKILL, depends_on: [db], volumes: ["uploads:/uploads"]}
volumes: {pgdata: , uploads: {x-isonomia: {in_previews: unchanged}}}
`

// BenchmarkPreviews times up --copy-of for ISONOMIA_BENCH_MB of data, of which PostgreSQL has three quarters and a volume of random files the rest.
// Beside the anonymised copy, it times the same job and pg_dump | pg_restore in the running server.
func BenchmarkPreviews(b *testing.B) {
	const (
		rowsPerMB = 6000
		job       = "UPDATE users SET mail = id WHERE id % 10 = 0"
	)
	mb, err := strconv.Atoi(os.Getenv("ISONOMIA_BENCH_MB"))
	if err != nil {
		mb = 1000
	}
	dir, e := b.TempDir(), isonomiaEngine{Start(b, 1, WithoutInvariants())}
	makePostgresImages(b, dir)
	trackInGit(b, dir)
	succeeded(b, os.WriteFile(filepath.Join(dir, ".env"), []byte("DB_PASSWORD=hush-hush\n"), 0o644))
	timed := func(run func() Result) float64 {
		began := time.Now()
		succeeded(b, run().Failure())
		return time.Since(began).Seconds()
	}
	up := func(settings string, args ...string) float64 {
		file := filepath.Join(dir, "compose.yaml")
		succeeded(b, os.WriteFile(file, fmt.Appendf(nil, benchmarkedShop, settings), 0o644))
		return timed(func() Result { return e.cli(nil, append([]string{"up", "--yes", "--wait", "-f", file}, args...)...) })
	}
	shell := func(service, script string) float64 {
		return timed(func() Result { return e.run("shop", "exec", service, "sh", "-ec", script) })
	}
	copyOf := func(settings, name string) float64 {
		up(settings, "--system", "shop")
		succeeded(b, e.cli(nil, "snapshot", "--system", "shop").Failure()) // production has earlier snapshots
		took := up(settings, "--system", name, "--copy-of", "shop")
		succeeded(b, e.run(name, "exec", "db", "psql", "-U", "shop", "-c", "SELECT 1 / count(*) FROM users WHERE id = 7").Failure())
		succeeded(b, e.cli(nil, "down", "--yes", "--volumes", "--system", name).Failure())
		return took
	}
	up("", "--system", "shop")
	shell("db", fmt.Sprintf(`psql -U shop -c "CREATE TABLE users AS SELECT id, md5(id::text) mail, repeat(md5((-id)::text), 2) notes FROM generate_series(1, %d) id" \
		-c "ALTER TABLE users ADD PRIMARY KEY (id)" -c "VACUUM" -c "CHECKPOINT"`, mb*3/4*rowsPerMB))
	shell("web", fmt.Sprintf("for i in $(seq %d); do head -c 1000000 /dev/urandom > /uploads/$i; done", mb/4))
	b.ReportMetric(copyOf("", "plain"), "plain-s")
	b.ReportMetric(copyOf(fmt.Sprintf("anonymise: [psql, -U, shop, -c, %q]", job), "anonymised"), "anonymised-s")
	b.ReportMetric(shell("db", fmt.Sprintf(`psql -U shop -c %q -c "CREATE DATABASE other"; pg_dump -U shop -Fc -Z0 shop | pg_restore -U shop -d other`, job)), "by-hand-s")
}
