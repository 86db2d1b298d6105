package mysql

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/isonomia-mesh/isonomia/activate/modules/dbserver"
)

// definitions are all objects of a database other than its tables. They cannot be moved to another database, so they
// are saved as text and recreated where the tables go.
type definitions struct {
	Charset    string      `json:"charset"`
	Collation  string      `json:"collation"`
	Programs   string      `json:"programs"` // triggers and routines, as a script
	Events     string      `json:"events"`   // likewise
	Views      []view      `json:"views"`
	Accounts   grants      `json:"accounts"`
	Privileges []privilege `json:"privileges"`
	// Each has what Programs and Events have, one by one. Where it is not nil, those scripts are only for earlier releases.
	Each []program `json:"each"`
	// Own says that the component's owner account creates the programs, events and views, and is their definer.
	Own bool `json:"own,omitempty"`

	// Payloads of release 85000fe lack the rest.
	Name       string            `json:"name,omitempty"`    // of the database that was read
	Version    string            `json:"version,omitempty"` // of its server, as in the facts
	Server     string            `json:"server,omitempty"`  // as activate.Payload has it
	Principals []principal       `json:"principals,omitempty"`
	Texts      map[string]string `json:"texts,omitempty"` // see moment.texts
	Links      []string          `json:"links,omitempty"` // only in the journal: see moment.links

	definers []string // as information_schema has them
	left     []string // for activate.Payload.Left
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
	q, err := s.connect(ctx, name, idleLockWaitSeconds)
	if err != nil {
		return nil, err
	}
	defer q.close()
	d := q.unlockable()
	if d.finish(q, q.listTableAndViewNames()); q.err != nil {
		return nil, q.err
	}
	return d, s.permissions(ctx, component, d)
}

// unlockable reads the definitions that no lock on a table holds still.
func (q *session) unlockable() *definitions {
	d, name := &definitions{Name: q.database}, literal(q.database)
	rows := q.queryRows("SELECT JSON_ARRAY(SUBSTRING_INDEX(VERSION(), '.', 2), DEFAULT_CHARACTER_SET_NAME, DEFAULT_COLLATION_NAME) FROM information_schema.SCHEMATA WHERE SCHEMA_NAME = " + name + ";")
	if len(rows) != 1 {
		q.fail(fmt.Errorf("database %q: expected one database of that name, but the server has %d", q.database, len(rows)))
		return d
	}
	d.Version, d.Charset, d.Collation = rows[0].Text(0), rows[0].Text(1), rows[0].Text(2)
	d.Views, d.Each = q.views(), q.programs(fmt.Sprintf(listOthers, name))
	return d
}

// finish adds the triggers of tables to the result of unlockable, and the fields that follow from the others.
func (d *definitions) finish(q *session, tables []string) {
	d.Each = append(q.programs(fmt.Sprintf(listTriggers, literal(q.database), inListSQL("EVENT_OBJECT_TABLE", tables))), d.Each...)
	d.Programs, d.Events = d.scriptOf(d.Each, false, asInDumps), d.scriptOf(d.Each, true, asInDumps)
	for _, p := range d.Each {
		d.definers = append(d.definers, p.definer)
	}
	for _, v := range d.Views {
		if d.definers = append(d.definers, v.Definer); v.Broken {
			d.left = append(d.left, fmt.Sprintf("the objects that view %q refers to (the view is broken)", v.Name))
			continue
		}
		for _, o := range v.outside() {
			d.left = append(d.left, fmt.Sprintf("%s (view %q uses it)", o, v.Name))
		}
	}
	slices.Sort(d.definers)
	d.definers = slices.Compact(d.definers)
	if q.isMariaDB && q.queryText("SELECT 0 /*M!100602 + 1 */;") != "1" { // too old to create them one by one
		d.Each = nil
	}
}

// permissions reads the accounts and privileges of a component's database into d, withheld or not.
func (s server) permissions(ctx context.Context, component string, d *definitions) (err error) {
	if d.Accounts, err = s.accounts(ctx, component, d.definers); err != nil {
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
	if err != nil {
		return err
	}
	return s.addPrincipals(ctx, component, d)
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
		b.WriteString(forKind(r.Text(0), fmt.Sprintf("DROP %s IF EXISTS %s.%s;\n", r.Text(0), identifier(name), identifier(r.Text(1)))))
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
	if err := s.runReferenceFixups(ctx, name, d.Links); err != nil {
		return err
	}
	maker, dropMaker, err := s.viewMaker(ctx, name, d.Views)
	if err != nil {
		return err
	}
	defer dropMaker()
	// The server refuses a view whose function has a definer without rights, or uses what is not there yet. So at first the
	// functions are empty, and belong to the account that makes the views.
	first, again := *d, []program{}
	first.Each = slices.Clone(d.Each)
	for i, p := range d.Each {
		if ts, kind := p.head(); len(d.Views) > 0 && ts.matchesAt(kind, "FUNCTION") && kind+1 < len(ts) {
			first.Each[i].Create = replaceDefiner(p.emptied(), account(maker.as, "localhost"))
			drop := p
			drop.Create = []byte("DROP FUNCTION " + ts[kind+1].text)
			again = append(again, drop, p)
		}
	}
	if err := s.runText(ctx, name, first.script(s.is, false)); err != nil {
		return err
	}
	if err := maker.makeViews(ctx, name, d.Views); err != nil {
		return err
	}
	return s.runText(ctx, name, d.scriptOf(again, false, s.is.wrapStoredProgram))
}

func (s server) runText(ctx context.Context, database, script string) error {
	if script == "" {
		return nil
	}
	return s.run(ctx, database, strings.NewReader(script), "--comments")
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
			return fmt.Errorf("the snapshot has privileges in an unknown format for the grant table %q", p.Table)
		}
		fmt.Fprintf(&b, "REPLACE INTO mysql.%s (Db, %s) VALUES (%s", p.Table, strings.Join(columns, ", "), literal(name+suffix))
		for _, v := range p.Values {
			b.WriteString(", " + literal(v))
		}
		b.WriteString(");\n")
	}
	_, err := s.ask(ctx, hide(name)+forget(name)+d.Accounts.grant(s.is, name)+b.String()+"FLUSH PRIVILEGES;\n")
	if err != nil {
		return err
	}
	return d.createPrincipals(ctx, s, name)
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
	from, to := "'ENABLED'", "DISABLE ON SLAVE"
	if happen {
		from, to = replicaDisabledEventStatuses, "ENABLE"
	}
	rows, err := s.ask(ctx, fmt.Sprintf("SELECT JSON_ARRAY(EVENT_NAME, DEFINER, CHARACTER_SET_CLIENT, COLLATION_CONNECTION, DATABASE_COLLATION) FROM information_schema.EVENTS WHERE EVENT_SCHEMA = %s AND STATUS IN (%s) AND %s;", literal(name), from, condition))
	if err != nil || len(rows) == 0 {
		return err
	}
	var b strings.Builder
	for _, r := range rows {
		// ALTER EVENT records the session's character set and collations as those of the event's body.
		alter, charset := fmt.Sprintf("ALTER DEFINER = %s EVENT %s %s", parseDefiner(r.Text(1)).grantee(), identifier(r.Text(0)), to), r.Text(2)
		if !readsAlike(alter, charset) {
			encoded, err := s.texts(ctx, fmt.Sprintf("SELECT CAST(CONVERT(_utf8mb4 x'%x' USING %s) AS BINARY)", alter, identifier(charset)))
			if err != nil {
				return err
			}
			alter = strings.Join(encoded, "\n")
		}
		fmt.Fprintf(&b, "USE %s;\nSET character_set_client = %s, collation_connection = %s;\n%s;\nSET NAMES utf8mb4;\n", identifier(name), literal(charset), literal(r.Text(3)), alter)
		if !s.is.isMySQL() {
			fmt.Fprintf(&b, "UPDATE mysql.event SET db_collation = %s WHERE db = %s AND name = %s;\n", literal(r.Text(4)), literal(name), literal(r.Text(0)))
		}
	}
	_, err = s.ask(ctx, b.String())
	return err
}

// emptied returns the statement for a function of the same signature that returns NULL. An aggregate keeps its body.
func (p program) emptied() []byte {
	ts, kind := p.head()
	result, body := ts.indexOfKeyword("RETURNS", "RETURN"), "RETURN NULL"
	if result == len(ts) || ts.matchesAt(kind-1, "AGGREGATE") || !ts.matchesAt(result-1, ")") {
		return p.Create
	}
	if ts.matchesAt(result, "RETURN") { // sql_mode ORACLE
		body = "AS BEGIN RETURN NULL; END"
	}
	line, _, _ := strings.Cut(string(p.Create[ts[result].at:]), "\n")
	return fmt.Appendf(nil, "%s%s DETERMINISTIC %s", p.Create[:ts[result].at], line, body)
}
