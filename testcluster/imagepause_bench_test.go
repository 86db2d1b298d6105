//go:build linux

package testcluster

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"
)

// BenchmarkImageSnapshotPause reports the longest wait between two commits during a snapshot of PostgreSQL in an image, without
// and with replicas. The writer changes pages all over a table of ISONOMIA_BENCH_GB, and small buffers bring them to its files.
func BenchmarkImageSnapshotPause(b *testing.B) {
	const pagesPerGB = 1 << 17
	gb, _ := strconv.Atoi(os.Getenv("ISONOMIA_BENCH_GB"))
	pages, dir, e := max(gb, 1)*pagesPerGB, b.TempDir(), isonomiaEngine{Start(b, 1, WithoutInvariants())}
	makePostgresImages(b, dir)
	sql := func(text string) string {
		r := e.run("shop", "exec", "db", "psql", "-U", "shop", "-Atqc", text)
		if err := r.Failure(); err != nil {
			b.Error(err)
		}
		return strings.TrimSpace(r.Stdout)
	}
	for i, form := range []struct{ name, database, state string }{{"plain", "postgresql", "volume-data"}, {"replicas", "{replicas: 0}", "db"}} {
		succeeded(b, os.WriteFile(filepath.Join(dir, "compose.yaml"), fmt.Appendf(nil, `{name: shop, volumes: {data: }, services: {db: {image: ./postgres.tar, command: -c shared_buffers=1MB,
  environment: {POSTGRES_USER: shop, POSTGRES_PASSWORD: x}, volumes: ["data:/var/lib/postgresql/data"], x-isonomia: {database: %s}}}}`, form.database), 0o644))
		began := time.Now()
		succeeded(b, e.cli(nil, "deploy", "--yes", dir).Failure())
		if i == 0 { // a row on each page
			sql(fmt.Sprintf(`CREATE TABLE t WITH (fillfactor = 10) AS SELECT id, repeat(md5(id::text), 20) v FROM generate_series(1, %d) id;
				CREATE INDEX ON t (id); CREATE TABLE beats (at timestamptz); CREATE TABLE stop ()`, pages))
		} else {
			b.ReportMetric(time.Since(began).Seconds(), "conversion-s")
		}
		sql("TRUNCATE beats, stop")
		var writer sync.WaitGroup
		writer.Go(func() {
			sql(fmt.Sprintf(`DO $$BEGIN WHILE NOT EXISTS (TABLE stop) LOOP UPDATE t SET v = reverse(v) WHERE id = (SELECT ceil(random() * %d)::int);
				INSERT INTO beats VALUES (clock_timestamp()); COMMIT; PERFORM pg_sleep(0.005); END LOOP; END$$`, pages))
		})
		taken := e.cli(nil, "snapshot", "--system", "shop", form.state)
		sql("INSERT INTO stop DEFAULT VALUES")
		writer.Wait()
		pause, err := strconv.ParseFloat(sql("SELECT extract(epoch FROM max(gap)) FROM (SELECT at - lag(at) OVER (ORDER BY at) gap FROM beats) gaps"), 64)
		succeeded(b, taken.Failure(), err)
		b.ReportMetric(pause, form.name+"-pause-s")
	}
}
