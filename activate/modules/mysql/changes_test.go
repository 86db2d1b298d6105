package mysql

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/modules/statetest"
)

// change returns one statement or transaction of an application. The tables with fixed names are those of underChanges.
func change(m *statetest.Maker) string {
	fixed, n := statetest.Pick(m, "a_innodb", "b_myisam", "c_aria", "d_memory", "z_innodb"), m.IntN(1000)
	table := statetest.Pick(m, fixed, m.Table())
	return statetest.Pick(m,
		"TRUNCATE "+table,
		fmt.Sprintf("INSERT INTO %s (c0) VALUES (%d), (1)", fixed, n),
		fmt.Sprintf("UPDATE a_innodb a, %s b SET a.c0 = %d, b.c0 = %[2]d", fixed, n),
		fmt.Sprintf("BEGIN; INSERT INTO z_innodb (c0) VALUES (%d); INSERT INTO a_innodb (c0) VALUES (%[1]d); COMMIT", n),
		"DELETE FROM "+table+" LIMIT 1",
		"RENAME TABLE a_innodb TO swap, z_innodb TO a_innodb, swap TO z_innodb",
		fmt.Sprintf("RENAME TABLE b_myisam TO swap, %s TO b_myisam, swap TO %[1]s", statetest.Pick(m, "c_aria", "d_memory")),
		fmt.Sprintf("ALTER TABLE %s ADD x%d INT DEFAULT %[2]d", table, n),
		"ALTER TABLE "+statetest.Pick(m, "b_myisam", m.Table())+" ENGINE="+statetest.Pick(m, "InnoDB", "MyISAM"),
		statetest.Pick(m, "CREATE TABLE passing AS SELECT * FROM "+fixed, "DROP TABLE passing"),
		fmt.Sprintf("CREATE OR REPLACE VIEW changing AS SELECT c0, '👍%d' AS n FROM %s", n, fixed),
		fmt.Sprintf("CREATE TRIGGER %s BEFORE DELETE ON %s FOR EACH ROW SET @x = %d", m.Name(), table, n),
		statetest.Pick(m, fmt.Sprintf("CREATE PROCEDURE passing() SELECT %d", n), "DROP PROCEDURE passing"))
}

// slowDump dumps through a client that pauses between tables, as if they were large. So several changes fall into each dump.
type slowDump struct {
	activate.Stateful
	in activate.Instance
}

func (s slowDump) Dump(ctx context.Context, _ activate.Instance, dir string, final bool) (activate.Payload, error) {
	return s.Stateful.Dump(ctx, s.in, dir, final)
}

// underChanges dumps random databases while their rows and schemas change.
func underChanges(t *testing.T, d *daemon) {
	r := d.random(t)
	begin, fill := r.Begin, r.Run
	r.Begin = func() (activate.Stateful, activate.Instance) {
		m, in := begin()
		return slowDump{m, withSessions(t, d, in, `sed -uE "s/^SELECT '\(.* FROM .*(a_innodb|b_myisam)/DO SLEEP(0.25); &/" | { $client "$@" || kill 0; }`)}, in
	}
	r.Run = func(statements []string) {
		for name, engine := range map[string]string{"a_innodb": "InnoDB", "b_myisam": "MyISAM", "c_aria": byProduct("Aria", "MyISAM"), "d_memory": "MEMORY", "z_innodb": "InnoDB"} {
			statements = append(statements, fmt.Sprintf("CREATE TABLE %s (c0 INT) ENGINE=%s SELECT %d AS c0", name, engine, name[0]))
		}
		fill(statements)
	}
	statetest.UnderWrites(t, r, statetest.Writer{Change: change, Apply: func(change string) error {
		_, err := serverOf(d.settings()).ask(t.Context(), "USE random;\n"+change+";")
		if err != nil && (strings.Contains(err.Error(), "ERROR 1213") || !strings.Contains(err.Error(), "ERROR ")) { // a deadlock, or no end
			return err
		}
		return nil
	}})
}
