package mysql

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/isonomia-mesh/isonomia/activate/dbserver"
	"github.com/isonomia-mesh/isonomia/activate/runner"
)

// definitions are all objects of a database other than its tables. They cannot be moved to another database, so they
// are saved as text and recreated where the tables go.
type definitions struct {
	Charset    string      `json:"charset"`
	Collation  string      `json:"collation"`
	Programs   string      `json:"programs"` // triggers and routines, as mariadb-dump prints them
	Events     string      `json:"events"`   // likewise
	Views      []view      `json:"views"`
	Accounts   grants      `json:"accounts"`
	Privileges []privilege `json:"privileges"`
	// Each has what Programs and Events have, one by one. Where it is not nil, those scripts are only for imports and earlier releases.
	Each []program `json:"each"`
	// Own says that the component's owner account creates the programs, events and views, and is their definer.
	Own bool `json:"own,omitempty"`
}

// privilege is a row of one of the server's tables of privileges on parts of a database.
type privilege struct {
	Table  string   `json:"table"`
	Values []string `json:"values"`
}

// partly has the columns of the privilege tables, except Db.
var partly = map[string][]string{
	"tables_priv":  {"Host", "User", "Table_name", "Grantor", "Table_priv", "Column_priv"},
	"columns_priv": {"Host", "User", "Table_name", "Column_name", "Column_priv"},
	"procs_priv":   {"Host", "User", "Routine_name", "Routine_type", "Grantor", "Proc_priv"},
}

// define reads the definitions of database name. The grants are those of the component.
func (s server) define(ctx context.Context, component, name string) (*definitions, error) {
	s, drop, err := s.reader(ctx, name)
	if err != nil {
		return nil, err
	}
	defer drop()
	var d definitions
	rows, err := s.ask(ctx, fmt.Sprintf("SELECT JSON_ARRAY(DEFAULT_CHARACTER_SET_NAME, DEFAULT_COLLATION_NAME) FROM information_schema.SCHEMATA WHERE SCHEMA_NAME = %s;", literal(name)))
	if err != nil || len(rows) != 1 {
		return nil, errors.Join(err, fmt.Errorf("database %q: %d of that name", name, len(rows)))
	}
	d.Charset, d.Collation = rows[0].Text(0), rows[0].Text(1)
	if d.Views, err = s.views(ctx, name); err != nil {
		return nil, err
	}
	if d.Programs, err = s.structure(ctx, name, d.Views, "--no-create-info", "--triggers", "--routines"); err != nil {
		return nil, err
	}
	if d.Events, err = s.structure(ctx, name, d.Views, "--no-create-info", "--skip-triggers", "--events"); err != nil {
		return nil, err
	}
	if d.Each, err = s.programs(ctx, name); err != nil {
		return nil, err
	}
	err = s.permissions(ctx, component, &d)
	return &d, err
}

// permissions reads the accounts and privileges of a component's database into d, withheld or not.
func (s server) permissions(ctx context.Context, component string, d *definitions) (err error) {
	if d.Accounts, err = s.accounts(ctx, component); err != nil {
		return err
	}
	var b strings.Builder
	for _, table := range []string{"columns_priv", "procs_priv", "tables_priv"} {
		fmt.Fprintf(&b, "SELECT JSON_ARRAY('%[1]s', %[2]s) FROM mysql.%[1]s WHERE %[3]s IN (%[4]s, %[5]s) AND NOT %[6]s ORDER BY %[2]s;\n",
			table, strings.Join(partly[table], ", "), plain("Db"), literal(component), literal(component+suffix), isHelper)
	}
	rows, err := s.ask(ctx, b.String())
	for _, r := range rows {
		p := privilege{Table: r.Text(0)}
		for i := range partly[p.Table] {
			p.Values = append(p.Values, r.Text(i+1))
		}
		d.Privileges = append(d.Privileges, p)
	}
	return err
}

// digest returns a hash of the privileges, which must be equal after a load.
func (d *definitions) digest() string {
	var all []string
	for _, g := range d.Accounts {
		if g.Privileges == "" {
			continue // only a definer
		}
		all = append(all, fmt.Sprintf("%q %q %q %v", g.User, g.Host, g.Privileges, g.Grantable))
	}
	for _, p := range d.Privileges {
		all = append(all, fmt.Sprintf("%q", p))
	}
	slices.Sort(all)
	return dbserver.Digest(map[string]string{"": strings.Join(all, "\n")})
}

// structure returns mariadb-dump's output for a database, without rows and views. A broken view would make it fail.
func (s server) structure(ctx context.Context, name string, without []view, options ...string) (string, error) {
	args := append([]string{"--no-data", "--single-transaction", "--skip-lock-tables", "--skip-dump-date", "--no-tablespaces", "--max-allowed-packet=1G"}, options...)
	for _, v := range without {
		args = append(args, "--ignore-table="+name+"."+v.Name)
	}
	c := s.command("mariadb-dump", append(args, "--", name)...)
	var out bytes.Buffer
	c.Stdout, c.Timeout = &out, dbserver.LoadTimeout
	if err := runner.Run(ctx, c); err != nil {
		return "", err
	}
	const complete = "-- Dump completed\n"
	text, ended := strings.CutSuffix(out.String(), complete)
	if !ended {
		return "", errors.New("the dump is not complete: its last line is missing")
	}
	var b strings.Builder // drop the header with the programs' versions, so that equal states give equal dumps
	for header := true; text != ""; {
		line, rest, _ := strings.Cut(text, "\n")
		header = header && (line == "" || strings.HasPrefix(line, "--") || strings.HasPrefix(line, "/*M!999999"))
		if !header {
			break
		}
		text = rest
	}
	b.WriteString(text)
	return b.String(), nil
}

// dropAll drops all definitions that are in a database.
func (s server) dropAll(ctx context.Context, name string) error {
	rows, err := s.ask(ctx, fmt.Sprintf(`SELECT JSON_ARRAY('TRIGGER', TRIGGER_NAME) FROM information_schema.TRIGGERS WHERE EVENT_OBJECT_SCHEMA = %[1]s;
		SELECT JSON_ARRAY('VIEW', TABLE_NAME) FROM information_schema.TABLES WHERE TABLE_SCHEMA = %[1]s AND TABLE_TYPE = 'VIEW';
		SELECT JSON_ARRAY('EVENT', EVENT_NAME) FROM information_schema.EVENTS WHERE EVENT_SCHEMA = %[1]s;
		SELECT JSON_ARRAY(ROUTINE_TYPE, ROUTINE_NAME) FROM information_schema.ROUTINES WHERE ROUTINE_SCHEMA = %[1]s ORDER BY ROUTINE_TYPE = 'PACKAGE';`, literal(name)))
	if err != nil || len(rows) == 0 {
		return err
	}
	var b strings.Builder
	for _, r := range rows {
		fmt.Fprintf(&b, "DROP %s IF EXISTS %s.%s;\n", r.Text(0), identifier(name), identifier(r.Text(1)))
	}
	_, err = s.ask(ctx, b.String())
	return err
}

// put creates the character set, triggers, routines and views of a database.
func (d *definitions) put(ctx context.Context, s server, name string) error {
	if err := s.dropAll(ctx, name); err != nil {
		return err
	}
	if d.Charset != "" {
		if _, err := s.ask(ctx, fmt.Sprintf("ALTER DATABASE %s CHARACTER SET %s COLLATE %s;", identifier(name), literal(d.Charset), literal(d.Collation))); err != nil {
			return err
		}
	}
	if err := s.run(ctx, name, strings.NewReader(d.script(false))); err != nil {
		return err
	}
	return s.makeViews(ctx, name, d.Views)
}

// open creates the accounts and grants of the component's database, and leaves grants and events withheld.
func (d *definitions) open(ctx context.Context, s server, name string) error {
	if err := s.events(ctx, name, false); err != nil {
		return err
	}
	var b strings.Builder
	for _, p := range d.Privileges {
		columns, ok := partly[p.Table]
		if !ok || len(columns) != len(p.Values) {
			return fmt.Errorf("privileges on %q: not known", p.Table)
		}
		fmt.Fprintf(&b, "REPLACE INTO mysql.%s (Db, %s) VALUES (%s", p.Table, strings.Join(columns, ", "), literal(name+suffix))
		for _, v := range p.Values {
			b.WriteString(", " + literal(v))
		}
		b.WriteString(");\n")
	}
	_, err := s.ask(ctx, hide(name)+forget(name)+d.Accounts.grant(name)+b.String()+"FLUSH PRIVILEGES;\n")
	return err
}

// events enables or withholds the events of a database. Their definers stay the same.
func (s server) events(ctx context.Context, name string, happen bool) error {
	return s.eventsWhere(ctx, name, happen, "TRUE")
}

// notWithheld is an SQL condition for events whose definer needs no grant on the database, such as an administrator.
const notWithheld = "DEFINER IN (SELECT CONCAT(User, '@', Host) FROM mysql.user WHERE Event_priv = 'Y')"

// eventsWhere is like events, for the events that meet a condition. It reads a definer and then writes it: a body that
// is changed in between gets that definer.
func (s server) eventsWhere(ctx context.Context, name string, happen bool, condition string) error {
	from, to := "ENABLED", "DISABLE ON SLAVE"
	if happen {
		from, to = "SLAVESIDE_DISABLED", "ENABLE"
	}
	rows, err := s.ask(ctx, fmt.Sprintf("SELECT JSON_ARRAY(EVENT_NAME, DEFINER) FROM information_schema.EVENTS WHERE EVENT_SCHEMA = %s AND STATUS = '%s' AND %s;", literal(name), from, condition))
	if err != nil || len(rows) == 0 {
		return err
	}
	var b strings.Builder
	for _, r := range rows {
		at := strings.LastIndexByte(r.Text(1), '@')
		fmt.Fprintf(&b, "ALTER DEFINER = %s EVENT %s.%s %s;\n", account(r.Text(1)[:max(at, 0)], r.Text(1)[at+1:]), identifier(name), identifier(r.Text(0)), to)
	}
	_, err = s.ask(ctx, b.String())
	return err
}
