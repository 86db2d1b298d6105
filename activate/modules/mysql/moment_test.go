package mysql

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/modules/statetest"
)

// admin runs statements as the administrator, and returns what they print.
func (d *daemon) admin(t *testing.T, database, statements string) string {
	t.Helper()
	return strings.TrimSpace(d.client(t, statements, "mariadb", "--batch", "--binary-mode", "--comments", "--skip-column-names", database))
}

func (d *daemon) awaitStatement(t *testing.T, statement string) {
	t.Helper()
	statetest.Await(t, statement, func() error {
		if !strings.Contains(d.admin(t, "mysql", "SHOW FULL PROCESSLIST"), "\t"+statement) {
			return errors.New("no session runs it")
		}
		return nil
	})
}

// application opens a session of the administrator.
func (d *daemon) application(t *testing.T, database string) *session {
	t.Helper()
	q, err := serverOf(d.settings()).connect(t.Context(), database, idleLockWaitSeconds)
	succeed(t, err)
	t.Cleanup(q.close)
	return q
}

// TestSnapshots_Long dumps databases that are busy or odd.
//
//soak:mysql
func TestSnapshots_Long(t *testing.T) {
	t.Parallel()
	d := start(t)
	d.admin(t, "mysql", "SET GLOBAL TRANSACTION ISOLATION LEVEL READ COMMITTED")
	t.Run("busy", func(t *testing.T) { t.Parallel(); givesWay(t, d) })
	t.Run("deadlock", func(t *testing.T) { t.Parallel(); noDeadlock(t, d) })
	t.Run("outside", func(t *testing.T) { t.Parallel(); viewsOutside(t, d) })
	t.Run("restless", func(t *testing.T) { t.Parallel(); restless(t, d) })
	t.Run("changes", func(t *testing.T) { t.Parallel(); underChanges(t, d) })
	t.Run("odd", func(t *testing.T) { t.Parallel(); byProduct(oddDatabase, oracleDatabase)(t, d) })
}

// givesWay has an application that keeps a table locked.
func givesWay(t *testing.T, d *daemon) {
	d.admin(t, "mysql", "CREATE DATABASE busy; CREATE DATABASE beside; CREATE TABLE beside.t (i INT) ENGINE=MyISAM; USE busy; CREATE TABLE a (i INT); CREATE TABLE b (i INT); CREATE TABLE c (i INT) ENGINE=MyISAM")
	s, app := serverOf(d.settings()), d.application(t, "busy")
	for _, name := range []string{"b", "c"} {
		app.queryText("LOCK TABLES " + name + " WRITE;")
		if _, err := s.openConsistentView(t.Context(), "busy", 2, liveLockWaitSeconds); !errors.Is(err, activate.ErrBusy) || !strings.Contains(err.Error(), `table "`+name+`"`) {
			t.Fatalf("while %s is locked: %v", name, err)
		}
	}
	app.queryText("LOCK TABLES b WRITE;") // as if after the dump's first look
	q := d.application(t, "busy")
	q.lockWaiterSession = d.application(t, "busy")
	q.lockWaiterSession.queryText("SET lock_wait_timeout = 1;")
	q.queryText("SET lock_wait_timeout = 3600; BEGIN;")
	if _, err := q.lockMetadata([]string{"a", "b"}, true); !errors.Is(err, activate.ErrBusy) || !strings.Contains(err.Error(), `table "b"`) {
		t.Fatalf("with a, and without b: %v", err)
	}
	q.close()
	app.queryText("UNLOCK TABLES; TRUNCATE a; LOCK TABLES beside.t WRITE;")
	at, err := s.openConsistentView(t.Context(), "busy", 1, idleLockWaitSeconds)
	succeed(t, err)
	defer at.close()
	app.queryText("UNLOCK TABLES; INSERT INTO a VALUES (1); TRUNCATE beside.t;") // neither has to wait
	facts, err := at.dumpRowsAndFacts(io.Discard)
	if succeed(t, err, app.err); facts["rows"] != "0" {
		t.Errorf("a later row is in the snapshot: %v", facts)
	}
}

// noDeadlock has a transaction that holds one table, and asks for another while a dump waits for the first.
func noDeadlock(t *testing.T, d *daemon) {
	if !onMySQL() { // a transaction does not hold MariaDB's tables of that engine
		return
	}
	d.admin(t, "mysql", "CREATE DATABASE crossed; USE crossed; CREATE TABLE one (i INT) ENGINE=MyISAM; CREATE TABLE two LIKE one")
	app, held := d.application(t, "crossed"), make(chan error, 1)
	app.queryText("BEGIN; INSERT INTO two VALUES (1);")
	go func() {
		at, err := serverOf(d.settings()).openConsistentView(t.Context(), "crossed", 1, idleLockWaitSeconds)
		if err == nil {
			at.close()
		}
		held <- err
	}()
	d.awaitStatement(t, "LOCK TABLES `two` READ")
	app.queryText("INSERT INTO one VALUES (1); COMMIT;")
	succeed(t, app.err, <-held)
}

// viewsOutside loads views whose other database is gone.
func viewsOutside(t *testing.T, d *daemon) {
	ctx, in, m := t.Context(), d.instance(t, "near"), New(t.TempDir())
	succeed(t, m.Start(ctx, in))
	d.admin(t, "near", `CREATE DATABASE far; CREATE TABLE far.t SELECT 1 AS i; CREATE FUNCTION far.f() RETURNS INT DETERMINISTIC RETURN 2;
		CREATE VIEW joined AS SELECT x.i, n.name FROM names n, far.t x; CREATE VIEW called AS SELECT far.f() AS f; CREATE VIEW above AS SELECT i FROM joined`)
	p, err := m.Dump(ctx, in, t.TempDir(), false)
	if left := strings.Join(p.Left, "\n"); len(p.Left) != 2 || !strings.Contains(left, "`far`.`t`") || !strings.Contains(left, "`far`.`f`") {
		t.Errorf("left out: %s", left)
	}
	d.admin(t, "near", "DROP DATABASE far")
	succeed(t, err, m.Stop(ctx, in))
	if err := m.Load(ctx, in, p); err == nil || !strings.Contains(err.Error(), "`far`.`f`") {
		t.Errorf("a load that may omit nothing: %v", err)
	}
	var omitted []string
	p.Omit = func(what string) { omitted = append(omitted, what) }
	if succeed(t, m.Load(ctx, in, p), m.Start(ctx, in)); len(omitted) != 2 {
		t.Errorf("omitted: %q", omitted)
	}
	if got := d.admin(t, "near", "SELECT * FROM names; SHOW CREATE VIEW joined"); !strings.HasPrefix(got, "first") || !strings.Contains(got, "`far`.`t`") {
		t.Errorf("without the other database: %s", got)
	}
	if p, err = m.Dump(ctx, in, t.TempDir(), false); err != nil || strings.Count(strings.Join(p.Left, "\n"), "is broken") != 3 {
		t.Errorf("left out afterwards: %q, %v", p.Left, err)
	}
}

// restless has writers that never pause. The first puts a number into one table after another, so that at each moment
// the numbers fall by at most one along that order.
func restless(t *testing.T, d *daemon) {
	in, m := d.instance(t, "restless"), New(t.TempDir())
	succeed(t, m.Start(t.Context(), in))
	order, round := []string{"MyISAM", "InnoDB", byProduct("Aria", "CSV"), "MEMORY"}, "SET @n = IFNULL(@n, 0) + 1;"
	for _, engine := range order {
		d.admin(t, "restless", fmt.Sprintf("CREATE TABLE `%s` (n INT NOT NULL) ENGINE=%[1]s", engine))
		round += fmt.Sprintf("INSERT INTO `%s` VALUES (@n);", engine)
	}
	d.admin(t, "restless", "CREATE TABLE swapped AS SELECT 1 AS n; CREATE TABLE emptied (n INT); CREATE TABLE altered AS SELECT 1 AS n")
	ctx, cancel := context.WithCancel(t.Context())
	var writers sync.WaitGroup
	defer writers.Wait()
	defer cancel()
	for _, script := range []string{round,
		"CREATE TABLE next AS SELECT 2 AS n; RENAME TABLE swapped TO former, next TO swapped; DROP TABLE former;",
		"TRUNCATE emptied; INSERT INTO emptied VALUES (1), (2);",
		"ALTER TABLE altered ADD more INT, ALGORITHM=COPY; ALTER TABLE altered DROP more;",
	} {
		q := d.application(t, "restless")
		writers.Go(func() {
			for ctx.Err() == nil && q.err == nil {
				q.queryText(script)
			}
			if q.err != nil {
				t.Errorf("the application failed: %v", q.err)
			}
		})
	}
	var p activate.Payload
	for range 3 {
		var err error
		p, err = m.Dump(ctx, in, t.TempDir(), false)
		succeed(t, err)
		var counts []int
		for _, engine := range slices.Backward(order) {
			n, err := strconv.Atoi(p.Facts["rows."+engine])
			succeed(t, err)
			counts = append(counts, n)
		}
		if !slices.IsSorted(counts) || slices.Max(counts) > counts[0]+1 || p.Facts["rows.swapped"] != "1" || p.Facts["rows.altered"] != "1" || p.Facts["rows.emptied"] == "1" {
			t.Fatalf("of no moment: %v", p.Facts)
		}
	}
	cancel()
	writers.Wait()
	succeed(t, m.Stop(t.Context(), in), m.Load(t.Context(), in, p))
}
