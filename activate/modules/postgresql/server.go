package postgresql

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"math"
	"path/filepath"
	"slices"
	"strings"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/modules/dbserver"
	"github.com/isonomia-mesh/isonomia/activate/modules/pgserver/pglocal"
	"github.com/isonomia-mesh/isonomia/activate/runner"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// server is how to reach a PostgreSQL server, from the settings.
type server struct {
	user, password, port, socket string
	dirs                         []string     // of its programs
	by                           *runner.User // the user that runs them; nil: the system user named like user
	application, options         string       // of its sessions, if they differ from the usual ones
	version                      int          // its major one; 0: not known yet
	notices                      io.Writer    // gets the stderr of run; may be nil
	system                       string       // for which its clients run; "": they reach no closed port
	childless                    bool         // the psql of run can start no process, and so no shell
}

func serverOf(settings map[string]string) server {
	return server{
		user:     types.PostgreSQLUsername.In(settings),
		password: types.PostgreSQLPassword.In(settings),
		port:     types.PostgreSQLPort.In(settings),
		socket:   types.PostgreSQLRuntimeDir.In(settings),
		dirs:     append([]string{types.PostgreSQLPrograms.In(settings)}, pglocal.Installed()...),
	}
}

// command runs a program of PostgreSQL's on database. Values that are secret or could be misread are in the
// environment.
func (s server) command(database, program string, args ...string) runner.Command {
	env := []string{"PGHOST=" + s.socket, "PGPORT=" + s.port, "PGUSER=" + s.user, "PGDATABASE=" + database, "PGCONNECT_TIMEOUT=10",
		"PGCLIENTENCODING=UTF8", "PGAPPNAME=" + cmp.Or(s.application, "isonomia"), "PGPASSFILE=/nonexistent", "PGSERVICEFILE=/nonexistent",
		// These override the database's own settings.
		"PGOPTIONS=" + pglocal.Unhurried(s.version) + s.options}
	if s.password != "" {
		env = append(env, "PGPASSWORD="+s.password)
	}
	by, view := s.by, &runner.View{}
	if by == nil {
		by = runner.LookupUser(s.user)
	}
	if filepath.IsAbs(s.socket) { // else it is an address
		view.Sockets = []string{filepath.Join(s.socket, ".s.PGSQL."+s.port)}
	}
	return runner.Command{Program: program, Dirs: s.dirs, Args: args, Env: env, User: by, View: view, System: s.system, Timeout: dbserver.AskTimeout}
}

// liftTimeouts turns off the timeouts that a server has, whatever its version. It returns no row.
var liftTimeouts = fmt.Sprintf(`SELECT FROM pg_catalog.unnest('{%s}'::pg_catalog.text[]) name
	WHERE CASE WHEN pg_catalog.current_setting(name, true) IS NOT NULL THEN pg_catalog.set_config(name, '0', false) IS NULL END`, strings.Join(pglocal.Timeouts(math.MaxInt), ","))

// psql runs SQL on database, from its stdin; any error ends it.
func (s server) psql(database string, args ...string) runner.Command {
	common := []string{"--no-psqlrc", "--quiet", "--no-align", "--tuples-only", "--set=ON_ERROR_STOP=1"}
	if s.version == 0 {
		common = append(common, "--command="+liftTimeouts)
	}
	return s.command(database, "psql", slices.Concat(common, []string{"--file=-"}, args)...)
}

// pinned comes before the module's own statements. Without it the server may prefer a function or operator that a service has defined.
const pinned = "SET search_path = pg_catalog, pg_temp; SET standard_conforming_strings = on; SET role = none; SET default_transaction_isolation = 'read committed';\n"

// administer runs the module's own statements on database.
func (s server) administer(ctx context.Context, database, statements string) error {
	return s.run(ctx, database, strings.NewReader(pinned+statements))
}

// ask runs statements on the maintenance database, and decodes each line of the answer, a JSON array.
func (s server) ask(ctx context.Context, statements string) ([]dbserver.Row, error) {
	c := s.psql("postgres")
	c.Stdin = strings.NewReader(pinned + statements)
	out, err := runner.Output(ctx, c)
	if err != nil {
		return nil, err
	}
	return dbserver.Rows(out)
}

// run runs statements from r on database.
func (s server) run(ctx context.Context, database string, r io.Reader) error {
	c := s.psql(database)
	c.Stdin, c.Stderr, c.Timeout = r, s.notices, dbserver.LoadTimeout
	if s.childless {
		psql, err := runner.Find(c.Program, c.Dirs...)
		if err != nil {
			return err
		}
		c.Program, c.Args = "prlimit", append([]string{"--nproc=0", psql}, c.Args...)
	}
	return runner.Run(ctx, c)
}

// databases returns the existing databases of the component called name, by suffix.
func (s server) databases(ctx context.Context, name string) (map[string]database, error) {
	rows, err := s.ask(ctx, fmt.Sprintf(`SELECT json_build_array(substr(datname, length(%[1]s) + 1), datallowconn, coalesce(c, '')) FROM pg_database d
		LEFT JOIN pg_db_role_setting s ON setdatabase = d.oid AND setrole = 0 LEFT JOIN unnest(setconfig) c ON c LIKE 'isonomia.%%'
		WHERE datname IN (%[1]s, %[2]s, %[3]s) OR datname LIKE %[4]s OR starts_with(datname, %[5]s) AND c = %[6]s;`, literal(name), literal(name+stopped), literal(name+loading), literal(pattern(name+old)+"%"),
		literal(name+dbserver.DamagedStem), literal(markHolds+"="+dbserver.Damaged)))
	if err != nil {
		return nil, err
	}
	all := map[string]database{}
	for _, r := range rows {
		d, ok := all[r.Text(0)]
		if !ok {
			d = database{r.Text(1) == "true", map[string]string{}}
			all[r.Text(0)] = d
		}
		mark, value, _ := strings.Cut(r.Text(2), "=")
		d.marks[mark] = value
	}
	return all, nil
}

// pattern escapes s for LIKE.
func pattern(s string) string { return strings.NewReplacer(`\`, `\\`, `%`, `\%`, `_`, `\_`).Replace(s) }

// identifier and literal quote, whatever standard_conforming_strings says.
func identifier(s string) string { return `"` + strings.ReplaceAll(s, `"`, `""`) + `"` }

func literal(s string) string {
	return `E'` + strings.NewReplacer(`\`, `\\`, `'`, `''`).Replace(s) + `'`
}

func databaseOf(in activate.Instance) string {
	return cmp.Or(types.PostgreSQLDatabase.In(in.Settings), in.Service)
}
