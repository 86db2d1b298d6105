package pgserver

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"

	"github.com/lib/pq"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/modules/engine"
	"github.com/isonomia-mesh/isonomia/activate/modules/pgserver/pglocal"
	"github.com/isonomia-mesh/isonomia/activate/runner"
	"github.com/isonomia-mesh/isonomia/internal/text/suggest"
)

// settingsNeededForDump are passed to the old server during an upgrade, so that it can start. It may not know the model's other settings.
var settingsNeededForDump = []string{"shared_preload_libraries", "max_connections", "max_locks_per_transaction", "max_prepared_transactions",
	"max_worker_processes", "max_wal_senders", "max_replication_slots", "wal_level"}

// fastLoadSettings give up durability to load a dump quickly. Replace syncs the files afterwards.
var fastLoadSettings = Settings{"fsync": "off", "full_page_writes": "off", "wal_level": "minimal", "max_wal_senders": "0", "archive_mode": "off", "max_wal_size": "256MB"}

// checkMajorUpgradePossible returns an error if the data needs a major upgrade and the old version's programs are missing. Data from a newer version passes,
// because a rollback replaces it before the start.
func (s Server) checkMajorUpgradePossible(ctx context.Context) error {
	if major, _ := s.DataMajor(); s.In.Known && major != 0 && major < s.Major { // missing data is not an error here, because Start reports it
		if _, err := s.WithMajor(ctx, major); err != nil {
			return fmt.Errorf("an upgrade of PostgreSQL needs both the old and the new version on the node: %w", err)
		}
	}
	return nil
}

// upgradeMajorVersion converts data of an older major version by dump and restore. The old data is replaced only once the new data is complete.
func (s Server) upgradeMajorVersion(ctx context.Context) error {
	major, err := s.DataMajor()
	if err != nil || major == s.Major {
		return err
	}
	if major > s.Major {
		return fmt.Errorf("the data of %s is from PostgreSQL %d, which version %d cannot read: %s%[2]d, or restore a snapshot from before the upgrade",
			s.In.Service, major, s.Major, suggest.InLanguage(s.In.Spec.OfCompose, "use an image of PostgreSQL ", "set version = "))
	}
	return s.upgradeByDump(ctx, major)
}

func (s Server) upgradeByDump(ctx context.Context, major int) error {
	old, err := s.WithMajor(ctx, major)
	if err == nil {
		old.In.Settings = maps.Clone(s.In.Settings)
		maps.DeleteFunc(old.In.Settings, func(name, _ string) bool { return !slices.Contains(settingsNeededForDump, name) })
		err = s.Replace(func(fresh Server) error {
			if err := fresh.runInitdb(ctx); err != nil {
				return err
			}
			return old.RunPrivately(ctx, Settings{"archive_mode": "always"}, func(ctx context.Context) error { // keep archiving, so that a failed upgrade leaves no gap in the WAL chain
				return fresh.RunPrivately(ctx, fastLoadSettings, majorUpgrade{from: s, to: fresh}.run)
			})
		})
	}
	if err != nil {
		return fmt.Errorf("upgrade %s from PostgreSQL %d to %d: %w", s.In.Service, major, s.Major, err)
	}
	return nil
}

// majorUpgrade copies all roles and databases from one running server into another. Both use the newer version's client programs.
type majorUpgrade struct{ from, to Server }

func (c majorUpgrade) run(ctx context.Context) error {
	if prepared, err := c.from.Ask(ctx, "SELECT gid FROM pg_prepared_xacts LIMIT 1"); err != nil {
		return err
	} else if len(prepared) > 0 {
		return fmt.Errorf("the prepared transaction %q would be lost: commit it or roll it back first", prepared[0][0])
	}
	if err := c.copyRoles(ctx); err != nil {
		return fmt.Errorf("copy the roles: %w", err)
	}
	// Skip databases with datconnlimit -2, which an interrupted DROP DATABASE leaves behind.
	databases, err := c.from.Ask(ctx, `SELECT datname, datallowconn, pg_size_pretty(pg_database_size(oid)) FROM pg_database
		WHERE datname <> 'template0' AND datconnlimit <> -2 ORDER BY oid`)
	for i, d := range databases {
		engine.TellStep(ctx, "to PostgreSQL %d: database %q (%s), %d of %d", c.to.Major, d[0], d[2], i+1, len(databases))
		if err := c.copyDatabase(ctx, d[0], d[1] == "true"); err != nil {
			return fmt.Errorf("copy database %q: %w", d[0], err)
		}
	}
	return err
}

func (c majorUpgrade) copyRoles(ctx context.Context) error {
	var roles strings.Builder
	dump := c.from.Command("pg_dumpall", "--roles-only")
	dump.Stdout = &roles
	if err := runner.Run(ctx, dump); err != nil {
		return err
	}
	load := c.to.Command("psql", "--no-psqlrc", "--quiet", "--set=ON_ERROR_STOP=1", "--set=VERBOSITY=terse")
	load.Stdin = strings.NewReader(strings.Replace(roles.String(), "\nCREATE ROLE "+pglocal.Superuser+";\n", "\n", 1))
	return runner.Run(ctx, load)
}

// copyDatabase copies a database with its settings, which include Isonomia's markers. A stopped database accepts connections only during the copy.
func (c majorUpgrade) copyDatabase(ctx context.Context, name string, open bool) (err error) {
	admit := func(s Server, yes bool) error {
		_, err := s.Ask(ctx, fmt.Sprintf("ALTER DATABASE %s ALLOW_CONNECTIONS %v", pq.QuoteIdentifier(name), yes))
		return err
	}
	if !open {
		if err := admit(c.from, true); err != nil {
			return err
		}
		defer func() { err = cmp.Or(err, admit(c.from, false), admit(c.to, false)) }()
	}
	through := pglocal.Superuser
	if name == through {
		through = "template1"
	}
	dump := c.from.Command("pg_dump", "--format=custom", "--compress=0", "--create")
	dump.Env = append(dump.Env, "PGDATABASE="+name)
	if err := runPipeline(ctx, dump, c.to.Command("pg_restore", "--create", "--clean", "--if-exists", "--no-tablespaces", "--exit-on-error", "--dbname="+through)); err != nil {
		return err
	}
	want, err := c.from.countRows(ctx, name)
	if err != nil {
		return err
	}
	got, err := c.to.countRows(ctx, name)
	if err := cmp.Or(err, activate.CompareFacts(want, got)); err != nil {
		return err
	}
	session, err := pglocal.Connect(ctx, c.to.Sockets(), name)
	if err != nil {
		return err
	}
	defer session.Close()
	return session.Exec(ctx, "ANALYZE") // run ANALYZE, because a dump contains no planner statistics
}

func runPipeline(ctx context.Context, first, second runner.Command) error {
	r, w, err := os.Pipe()
	if err != nil {
		return err
	}
	first.Stdout, second.Stdin = w, r
	written := make(chan error, 1)
	go func() { written <- errors.Join(runner.Run(ctx, first), w.Close()) }()
	return errors.Join(runner.Run(ctx, second), r.Close(), <-written)
}

func (l Layout) countRows(ctx context.Context, database string) (map[string]string, error) {
	c, err := pglocal.Connect(ctx, l.Sockets(), database)
	if err != nil {
		return nil, err
	}
	defer c.Close()
	tables, err := c.Query(ctx, `SELECT oid::regclass, format('%s.%s', (SELECT nspname FROM pg_namespace n WHERE n.oid = relnamespace), relname) FROM pg_class
		WHERE relkind = 'r' AND relpersistence <> 't' AND oid >= 16384 AND (tableoid, oid) NOT IN (SELECT classid, objid FROM pg_depend WHERE deptype = 'e')`)
	counts := map[string]string{}
	for _, table := range tables {
		if counts["rows."+table[1]], err = c.Value(ctx, "SELECT count(*) FROM ONLY "+table[0]); err != nil {
			break
		}
	}
	return counts, err
}
