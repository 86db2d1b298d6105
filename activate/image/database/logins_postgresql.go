package database

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path"
	"strings"

	"github.com/isonomia-mesh/isonomia/internal/startup"
)

const (
	// describeLoginsSQL prints the statements that give another server the logins of this one.
	describeLoginsSQL = `SELECT format('SELECT %L WHERE to_regrole(%L) IS NULL \gexec', format('CREATE ROLE %I', rolname), quote_ident(rolname)) || E'\n' ||
  format('ALTER ROLE %I LOGIN %s PASSWORD %L;', rolname, CASE WHEN rolsuper THEN 'SUPERUSER' END, rolpassword) FROM pg_authid WHERE rolcanlogin;
`
	// forgetPasswordsSQL rewrites the table, whose file would still have the old hashes.
	forgetPasswordsSQL = "UPDATE pg_authid SET rolpassword = NULL;\nVACUUM FULL pg_authid;\n"
	// neededWALSQL prints the names of the first and the last segment that the server needs.
	neededWALSQL = `SELECT pg_walfile_name(least(redo_lsn, (SELECT min(restart_lsn) FROM pg_replication_slots))), pg_walfile_name(pg_current_wal_insert_lsn())
  FROM pg_control_checkpoint();
`
	beginSegmentSQL = "DO 'BEGIN PERFORM pg_switch_wal(); END';\nCHECKPOINT;\n"
)

func (p postgreSQL) saveLogins(ctx context.Context, s Session, login Command, to Exchange) error {
	return cmp.Or(s.queryInto(ctx, to.path(loginsFile), login, describeLoginsSQL), s.queryInto(ctx, to.path(settingsFile), login, describeCustomSettingsSQL),
		os.WriteFile(to.path(mainFile), []byte(p.mainDatabase(ctx, s)), 0o600))
}

func (postgreSQL) setLogins(ctx context.Context, s Session, login Command, dataDir string, from Exchange) error {
	logins, err := os.ReadFile(from.path(loginsFile))
	wal, walErr := s.resolve(path.Join(dataDir, "pg_wal"))
	if err := cmp.Or(err, walErr); err != nil {
		return err
	}
	// The WAL has the old hashes too, and so have the segments that wait to be overwritten. Without those, the server begins a segment of zeros.
	before, err := s.runScript(ctx, neededWALSQL, strictPSQL(login, "template1"), "psql")
	if err == nil {
		err = s.removeUnneededWAL(wal, before.Stdout)
	}
	if err != nil {
		return err
	}
	after, err := s.runScript(ctx, forgetPasswordsSQL+string(logins)+beginSegmentSQL+neededWALSQL, strictPSQL(login, "template1"), "psql")
	if err != nil {
		return err
	}
	return s.removeUnneededWAL(wal, after.Stdout)
}

var (
	segmentPattern = startup.LazyRegexp(`^[0-9A-F]{8}([0-9A-F]{16})(\.partial)?$`)
	neededPattern  = startup.LazyRegexp(`^[0-9A-F]{8}([0-9A-F]{16})\|[0-9A-F]{8}([0-9A-F]{16})$`)
)

// removeUnneededWAL takes the output of neededWALSQL.
func (s Session) removeUnneededWAL(dir, output string) error {
	needed := neededPattern().FindStringSubmatch(strings.TrimSpace(output))
	if needed == nil {
		return fmt.Errorf("the server does not say which WAL it needs: %.100q", output)
	}
	return s.removeFiles(dir, func(name string) bool {
		segment := segmentPattern().FindStringSubmatch(name)
		return segment != nil && (segment[1] < needed[1] || segment[1] > needed[2])
	})
}
