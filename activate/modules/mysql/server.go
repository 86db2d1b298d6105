package mysql

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/modules/dbserver"
	"github.com/isonomia-mesh/isonomia/activate/runner"
	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// server is how to reach a server, from the settings.
type server struct {
	user, password, socket string
	dirs                   []string // of its programs
	as, secret             string   // another account for the client, and its password; "": user
	loading                bool     // a caller has raised the variables for a whole load
	is                     product  // zero until the server has been asked
}

func serverOf(settings map[string]string) server {
	return server{
		user:     types.MySQLUsername.In(settings),
		password: types.MySQLPassword.In(settings),
		socket:   types.MySQLSocket.In(settings),
		dirs:     []string{types.MySQLPrograms.In(settings)},
	}
}

// command runs a client program. The password is in its environment.
func (s server) command(program string, args ...string) runner.Command {
	all := []string{"--no-defaults", "--socket=" + s.socket, "--user=" + cmp.Or(s.as, s.user), "--default-character-set=utf8mb4"}
	var env []string
	if password := cmp.Or(s.secret, s.password); password != "" {
		env = []string{"MYSQL_PWD=" + password}
	}
	return runner.Command{Program: program, Dirs: s.dirs, Args: append(all, args...), Env: env, User: runner.LookupUser(s.user), View: &runner.View{Sockets: []string{s.socket}}, Timeout: dbserver.AskTimeout}
}

func (s server) administrator() server {
	s.as, s.secret = "", ""
	return s
}

// batch is the client for scripts. It sends no files, and in binary mode it runs no commands of its own, whatever a script or a server says.
func (s server) batch(args ...string) runner.Command {
	client, _ := findClient(s.dirs...) // running it says that it is missing
	common := []string{"--batch", "--binary-mode", "--local-infile=0", "--connect-timeout=10", "--init-command=" + disableTimeoutsSQL, "--max-allowed-packet=1G"}
	return s.command(client.name, slices.Concat(common, client.scriptOptions, args)...)
}

// ask runs read as the administrator. Its statements must not open a service's views.
func (s server) ask(ctx context.Context, statements string) ([]dbserver.Row, error) {
	return s.administrator().read(ctx, statements)
}

// read runs statements, separated by semicolons, and decodes each line of the answer as a JSON array. It stops at the
// first statement that fails.
func (s server) read(ctx context.Context, statements string) ([]dbserver.Row, error) {
	c := s.batch("--raw", "--skip-column-names", "--database=mysql")
	c.Stdin = strings.NewReader("SET SESSION sql_mode = '';\n" + statements)
	out, err := runner.Output(ctx, c)
	if _, gone := os.Stat(s.socket); err != nil && errors.Is(gone, fs.ErrNotExist) {
		return nil, fmt.Errorf("no MySQL or MariaDB server answers at %s: is it running?", s.socket)
	}
	if err != nil {
		return nil, err
	}
	return dbserver.Rows(out)
}

// texts runs one statement whose answer is lines of text.
func (s server) texts(ctx context.Context, statement string) ([]string, error) {
	c := s.administrator().batch("--raw", "--skip-column-names", "--database=mysql")
	c.Stdin = strings.NewReader(statement)
	out, err := runner.Output(ctx, c)
	return strings.Split(strings.TrimSuffix(out, "\n"), "\n"), err
}

// client returns the command that runs statements in database.
func (s server) client(database string, args ...string) runner.Command {
	c := s.batch(append(args, "--database="+database)...)
	if s.as != "" {
		c.User = runner.Nobody()
	}
	c.Timeout = dbserver.LoadTimeout
	return c
}

// run runs statements from r in database; any error ends them.
func (s server) run(ctx context.Context, database string, r io.Reader, args ...string) error {
	defer s.overrideGlobalVariables(ctx, largePacketsVariable, trustFunctionCreatorsVar)()
	c := s.client(database, args...)
	c.Stdin = r
	return runner.Run(ctx, c)
}

func identifier(s string) string { return "`" + strings.ReplaceAll(s, "`", "``") + "`" }

func literal(s string) string {
	return "'" + strings.NewReplacer(`\`, `\\`, `'`, `''`).Replace(s) + "'"
}

// account quotes a user and a host.
func account(user, host string) string { return identifier(user) + "@" + identifier(host) }

// The Db column of a grant is a pattern, in which _ and % may be escaped. plain returns an SQL expression that removes these escapes.
func plain(column string) string {
	return `REPLACE(REPLACE(` + column + `, '\\_', '_'), '\\%', '%')`
}

const suffix = ".stopped" // of Db, for grants that are withheld

// hide returns statements that withhold every grant on the database, by moving the grants to a database that does not exist.
func hide(name string) string { return move(name, "", suffix) }

// show returns statements that restore the withheld grants.
func show(name string) string { return move(name, suffix, "") }

// move moves the grants of some users, or else of all.
func move(name, from, to string, users ...string) string {
	var b strings.Builder
	match := func(table string) string {
		on := plain(table+"Db") + " = " + literal(name+from)
		if len(users) == 0 {
			return on
		}
		var list []string
		for _, user := range users {
			list = append(list, literal(user))
		}
		return on + " AND " + table + "User IN (" + strings.Join(list, ", ") + ")"
	}
	stem := fmt.Sprintf("LEFT(Db, CHAR_LENGTH(Db) - %d)", len(from))
	// Grants that were made meanwhile are dropped: the moved ones count.
	fmt.Fprintf(&b, "DELETE a FROM mysql.db a JOIN mysql.db b ON a.User = b.User AND a.Host = b.Host AND a.Db = CONCAT(%s, %s) WHERE %s;\n",
		strings.ReplaceAll(stem, "Db", "b.Db"), literal(to), match("b."))
	for _, table := range []string{"db", "tables_priv", "columns_priv", "procs_priv"} {
		fmt.Fprintf(&b, "UPDATE mysql.%s SET Db = CONCAT(%s, %s) WHERE %s;\n", table, stem, literal(to), match(""))
	}
	return b.String() + "FLUSH PRIVILEGES;\n"
}

// forget returns statements that remove the withheld grants.
func forget(name string) string {
	var b strings.Builder
	for _, table := range []string{"db", "tables_priv", "columns_priv", "procs_priv"} {
		fmt.Fprintf(&b, "DELETE FROM mysql.%s WHERE %s = %s;\n", table, plain("Db"), literal(name+suffix))
	}
	return b.String() + "FLUSH PRIVILEGES;\n"
}

// patterns returns an error if an account has privileges on a pattern that matches name. Those cannot be withheld for one database.
func (s server) patterns(ctx context.Context, name string) error {
	rows, err := s.ask(ctx, fmt.Sprintf("SELECT JSON_ARRAY(User, Host, Db) FROM mysql.db WHERE %s LIKE Db AND %s <> %[1]s;", literal(name), plain("Db")))
	if err == nil && len(rows) > 0 {
		err = fmt.Errorf("%s has privileges on all databases that match the pattern %q, and such privileges cannot be suspended for database %q alone", account(rows[0].Text(0), rows[0].Text(1)), rows[0].Text(2), name)
	}
	return err
}

// sessions returns a query for the sessions that meet condition and could still commit to the database. These use the
// database, or belong to an account with a grant on it, directly or through a role. The administrator has each role that it made.
func sessions(name, condition string) string {
	granted := fmt.Sprintf("SELECT User FROM mysql.db WHERE %s IN (%s, %s)", plain("Db"), literal(name), literal(name+suffix))
	return fmt.Sprintf(`SELECT JSON_ARRAY(ID) FROM information_schema.PROCESSLIST WHERE ID <> CONNECTION_ID() AND USER <> 'system user' AND COMMAND NOT IN ('Daemon', 'Binlog Dump')
	AND (DB = %s OR USER IN (%s) OR USER IN (SELECT User FROM %[4]s WHERE Role IN (%[2]s) AND User <> SUBSTRING_INDEX(USER(), '@', 1))) AND %[3]s;`, literal(name), granted, condition, roleMembersSQL)
}

// endSessions kills the database's sessions and waits until they are gone. A session must be seen twice in a row. A
// reader of information_schema appears briefly in each database whose triggers it opens.
func (s server) endSessions(ctx context.Context, name string, patience time.Duration) error {
	return s.end(ctx, sessions(name, "TRUE"), patience)
}

// end is like endSessions, for the sessions that query returns.
func (s server) end(ctx context.Context, query string, patience time.Duration) error {
	end := time.Now().Add(patience)
	var seen []dbserver.Row
	killed := false
	for pauses := (wait.Backoff{First: 10 * time.Millisecond, Most: time.Second}); ; {
		rows, err := s.queryProcessList(ctx, query)
		if err != nil || len(rows) == 0 {
			return err
		}
		if killed && time.Now().After(end) {
			return fmt.Errorf("%d sessions on the database server could not be terminated", len(rows))
		}
		for _, r := range rows {
			if time.Now().Before(end) && !slices.ContainsFunc(seen, func(o dbserver.Row) bool { return o.Text(0) == r.Text(0) }) {
				continue
			}
			killed = true
			// KILL fails for a session that has ended meanwhile. The next query shows which are left.
			if _, err := s.ask(ctx, "KILL CONNECTION "+r.Text(0)+";"); err != nil && ctx.Err() != nil {
				return errors.Join(context.Cause(ctx), err)
			}
		}
		seen = rows
		if err := pauses.Wait(ctx); err != nil {
			return err
		}
	}
}

func databaseOf(in activate.Instance) string {
	return cmp.Or(types.MySQLDatabase.In(in.Settings), in.Service)
}
