package mysql

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/dbserver"
)

const (
	briefWait = 1  // seconds for a lock in a database that is in use
	longWait  = 60 // seconds for a lock in a database that is stopped

	maxPolls       = 200 // of a millisecond each, for all the tables of one attempt
	maxRounds      = 10  // of locking tables that have appeared meanwhile
	maxMisses      = 10  // of the first table, on MySQL
	maxAttempts    = 100
	strictAttempts = 3                // these count DDL anywhere on the server as a change
	patience       = 20 * time.Second // after it and minAttempts, no attempt begins
	minAttempts    = 10
	maxPause       = time.Second
)

// moment is a database held still. DESIGN.md has the order of the locks, and the reasons.
type moment struct {
	snapshot *session // its transaction sees InnoDB's tables, and keeps DDL off them
	locker   *session // keeps writers off the other tables; nil if there are none

	tables      []table // those of locker first
	definitions *definitions
	structure   string // the script that creates the tables
	schema      string // the fact
}

// busyError says why an attempt to hold a database gave way.
type busyError struct {
	table string // the next attempt begins with it
	why   string
}

func (e *busyError) Error() string { return activate.ErrBusy.Error() + ": " + e.why }
func (e *busyError) Unwrap() error { return activate.ErrBusy }

// contended matches the server's errors about a lock that is taken, or an object that has just been dropped or replaced.
var contended = regexp.MustCompile(`ERROR (1205|1213|1146|1305|1347|1360|1412|1539) `)

// gaveWay returns err as a *busyError if the application caused it.
func gaveWay(err error, tables ...string) error {
	if err == nil || errors.Is(err, activate.ErrBusy) || !contended.MatchString(err.Error()) {
		return err
	}
	if len(tables) == 0 {
		return &busyError{why: "the database's schema is being changed: " + err.Error()}
	}
	return &busyError{tables[0], fmt.Sprintf("table %.300s is locked or being changed: %v", `"`+strings.Join(tables, `" or "`)+`"`, err)}
}

// hold holds a database at one moment, until the result is closed. It holds no lock between its attempts.
func (s server) hold(ctx context.Context, name string, attempts, lockWait int) (*moment, error) {
	busy, end := &busyError{}, time.Now().Add(patience)
	for n := 1; ; n++ {
		m, began := &moment{}, time.Now()
		err := gaveWay(m.take(func() (*session, error) { return s.connect(ctx, name, lockWait) }, busy.table, n <= strictAttempts && n < attempts))
		if err == nil {
			return m, nil
		}
		m.close()
		if !errors.As(err, &busy) || n == attempts || n >= minAttempts && time.Now().After(end) {
			return nil, err
		}
		select {
		case <-time.After(min(time.Since(began), maxPause)): // the application's turn
		case <-ctx.Done():
			return nil, errors.Join(context.Cause(ctx), err)
		}
	}
}

func (m *moment) close() {
	for _, q := range []*session{m.locker, m.snapshot} {
		if q != nil {
			q.close()
		}
	}
}

// ddlCounters shows an object that came and went between two lists of names. It counts for the whole server.
const ddlCounters = "SHOW GLOBAL STATUS WHERE Variable_name REGEXP '^Com_(drop|rename)_(table|sequence|view|function|procedure|event)$|^Com_create_view$';"

// take makes one attempt. Views, routines, events and new tables cannot be locked, so it reads them before and after the moment.
func (m *moment) take(connect func() (*session, error), first string, strict bool) (err error) {
	if m.snapshot, err = connect(); err != nil {
		return err
	}
	q := m.snapshot
	var counted string
	var before *definitions
	if !q.maria { // there the first query after lock fixes the moment
		counted, before = q.text(ddlCounters), q.unlockable()
	}
	names, locked, err := m.lock(connect, first)
	if err != nil {
		return err
	}
	m.tables = q.tables(names)
	pin := "DO 0;" // the first read from InnoDB fixes what the transaction sees
	for _, t := range m.tables {
		if needs, held := locked[t.name]; !held || needs != t.needsLock {
			return &busyError{t.name, fmt.Sprintf("table %q is being replaced", t.name)}
		}
		if !t.needsLock && !t.sequence {
			pin = "SELECT 1 FROM " + t.source() + " LIMIT 1;"
		}
	}
	if q.maria {
		counted, before = q.text(ddlCounters), q.unlockable()
	}
	namesBefore := q.names()
	q.text(pin)
	namesAfter := q.names()
	m.schema, m.definitions = q.schema(names), q.unlockable()
	quiet := !strict || counted == q.text(ddlCounters)
	if q.err != nil {
		return q.err
	}
	if name := cmp.Or(oddOne(names, namesBefore), oddOne(names, namesAfter), oddOne(names, m.names())); name != "" {
		return &busyError{name, fmt.Sprintf("table %q is being created or dropped", name)}
	}
	if !quiet || !reflect.DeepEqual(before, m.definitions) {
		return &busyError{why: "the database's views, routines or events are being changed"}
	}
	m.definitions.finish(q, names)
	return m.describeTables()
}

// names returns the tables and views that were read. information_schema skips those that are locked, with a mere warning.
func (m *moment) names() (all []string) {
	for _, t := range m.tables {
		all = append(all, t.name)
	}
	for _, v := range m.definitions.Views {
		all = append(all, v.Name)
	}
	slices.Sort(all)
	return all
}

// oddOne returns a name that only one of two sorted lists has; "" if they are equal.
func oddOne(a, b []string) string {
	for i := range min(len(a), len(b)) {
		if a[i] != b[i] {
			return min(a[i], b[i])
		}
	}
	n := min(len(a), len(b))
	return cmp.Or(slices.Concat(a[n:], b[n:])...)
}

// lock locks every table, beginning with first. It returns the names of tables and views, and for each table whether locker has it.
func (m *moment) lock(connect func() (*session, error), first string) (names []string, locked map[string]bool, err error) {
	q := m.snapshot
	lister := q
	if !q.maria { // MySQL keeps the names in InnoDB, so reading them would fix what the transaction sees
		if lister, err = connect(); err != nil {
			return nil, nil, err
		}
		defer lister.close()
		q.scout = lister
	}
	views, others, err := q.awaitTables()
	if err != nil {
		return nil, nil, err
	}
	locked = map[string]bool{}
	if len(others) > 0 {
		if m.locker, err = connect(); err != nil {
			return nil, nil, err
		}
		var clauses []string
		for _, name := range others {
			locked[name], clauses = true, append(clauses, identifier(name)+" READ")
		}
		if m.locker.text("LOCK TABLES " + strings.Join(clauses, ", ") + ";"); m.locker.err != nil {
			return nil, nil, gaveWay(m.locker.err, others...)
		}
	}
	if locked[first] || views[first] {
		first = ""
	}
	if got, err := q.begin(connect, first); err != nil {
		return nil, nil, err
	} else if got {
		locked[first] = false
	}
	for round := range maxRounds {
		names = lister.names()
		missing := slices.DeleteFunc(slices.Clone(names), func(name string) bool { _, held := locked[name]; return held || views[name] })
		if len(missing) == 0 {
			break
		}
		got, err := q.open(missing, round == 0 && first == "")
		if err != nil {
			return nil, nil, err
		}
		for _, name := range got {
			locked[name] = false
		}
	}
	return names, locked, cmp.Or(q.err, lister.err)
}

// begin starts the transaction, queues for the table first unless that is "", and reports whether it got it. Holding a table that
// comes and goes is what stops an application that swaps tables without a pause.
func (q *session) begin(connect func() (*session, error), first string) (got bool, err error) {
	for n := 0; ; n++ {
		if q.text("START TRANSACTION;"); first == "" || n == maxMisses {
			return false, q.err
		}
		opened, err := q.open([]string{first}, true)
		if err == nil || !lacksTable.MatchString(err.Error()) {
			return len(opened) > 0, err
		}
		q.close() // on MySQL a missing table has ended it
		next, err := connect()
		if err != nil {
			return false, err
		}
		next.scout = q.scout
		*q = *next
	}
}

// awaitTables waits until each table has been free, while it holds no lock. It returns the views, and the tables that need locker.
func (q *session) awaitTables() (views map[string]bool, others []string, err error) {
	views = map[string]bool{}
	for _, name := range q.names() {
		rows := q.rows(fmt.Sprintf("SELECT JSON_ARRAY(TABLE_TYPE, IFNULL(ENGINE, 'InnoDB')) FROM information_schema.TABLES WHERE TABLE_SCHEMA = %s AND TABLE_NAME = %s;", literal(q.database), literal(name)))
		if views[name] = len(rows) > 0 && rows[0].Text(0) == "VIEW"; views[name] {
			continue
		}
		there := []string{name}
		if q.maria { // on MySQL each table that has just been dropped would end the attempt
			if there, err = q.open(there, true); err != nil {
				return nil, nil, err
			}
		}
		if len(rows) > 0 && needsLock(rows[0].Text(0), rows[0].Text(1)) {
			others = append(others, there...)
		}
	}
	if !q.maria && len(others) > 1 { // there LOCK TABLES waits for whole transactions, and wins a deadlock with them
		for _, name := range others {
			if q.text("LOCK TABLES " + identifier(name) + " READ; UNLOCK TABLES;"); q.err != nil {
				return nil, nil, gaveWay(q.err, name)
			}
		}
	}
	return views, others, q.err
}

// open takes the metadata locks of tables until the transaction ends, and returns those that exist. On MariaDB it polls, except
// that it may queue for the first. So it is in no cycle, for which the server might roll back a transaction of the application.
func (q *session) open(tables []string, queue bool) (opened []string, err error) {
	if !q.maria {
		return tables, q.openAfterScout(tables, queue)
	}
	var scripts []string
	for i, name := range tables {
		script := touch(name)
		if i > 0 || !queue {
			script = fmt.Sprintf(`poll: LOOP BEGIN
				DECLARE EXIT HANDLER FOR 1205 IF (@polls := IFNULL(@polls, 0) + 1) > %d THEN RESIGNAL; ELSE DO SLEEP(0.001); END IF;
				SET STATEMENT lock_wait_timeout = 0 FOR %s LEAVE poll; END; END LOOP;`, maxPolls, script)
		}
		scripts = append(scripts, compound("DECLARE EXIT HANDLER FOR 1146 SELECT 'gone'; "+script))
	}
	answers := q.each(scripts...)
	for i, name := range tables {
		if i == len(answers) {
			return nil, gaveWay(q.err, name)
		}
		if answers[i] == "" {
			opened = append(opened, name)
		}
	}
	return opened, nil
}

// openAfterScout is open for MySQL, which cannot poll. The scout queues for each table instead: it holds nothing, so it is in no cycle.
func (q *session) openAfterScout(tables []string, queue bool) error {
	for i, name := range tables {
		if i > 0 || !queue {
			q.scout.text(touch(name))
			q.fail(q.scout.err)
		}
		if q.text(touch(name)); q.err != nil {
			return gaveWay(q.err, name)
		}
	}
	return nil
}

// touch returns a statement that only takes a table's metadata lock.
func touch(table string) string { return "SELECT 1 FROM " + identifier(table) + " LIMIT 0;" }

// describeTables asks the session that holds each table for its definition. Another could queue behind a writer that waits for that one.
func (m *moment) describeTables() error {
	var sequences, tables strings.Builder // a column's default may use a sequence
	for i := range m.tables {
		t, q, b := &m.tables[i], m.snapshot, &tables
		if t.needsLock {
			q = m.locker
		} else if t.sequence {
			b = &sequences
		}
		if t.create = q.showTable(*t); q.err != nil {
			return gaveWay(q.err, t.name)
		}
		b.WriteString(t.room() + t.create + ";\n")
	}
	m.structure = forTables + sequences.String() + tables.String()
	return m.snapshot.err
}

// read writes all rows to w as statements, and returns the facts except the grants. If w is nil, it only computes the facts.
func (m *moment) read(w io.Writer) (map[string]string, error) {
	r := m.snapshot.last(script(m.tables, false, w != nil))
	if m.locker != nil { // it ends after its tables, and their writers go on
		r = io.MultiReader(m.locker.last(script(m.tables, true, w != nil)), r)
	}
	facts, err := statements(r, cmp.Or(w, io.Discard), m.tables, w != nil)
	if m.locker != nil {
		err = errors.Join(err, m.locker.wait())
	}
	if err := errors.Join(err, m.snapshot.wait()); err != nil {
		return nil, gaveWay(err)
	}
	d := m.definitions
	for _, t := range m.tables {
		if t.untyped > 0 {
			d.left = append(d.left, fmt.Sprintf("the type of %d binary values inside JSON in table %q (they come back as strings in base64)", t.untyped, t.name))
		}
	}
	facts[dbserver.FactSchema], facts[dbserver.FactVersion], facts["charset"], facts["collation"] = m.schema, d.Version, d.Charset, d.Collation
	return facts, nil
}

// look reads a database that no client writes to. The facts lack its grants.
func (s server) look(ctx context.Context, name string) (*moment, map[string]string, error) {
	s, drop, err := s.reader(ctx, name)
	if err != nil {
		return nil, nil, err
	}
	defer drop()
	defer s.packets(ctx)()
	m, err := s.hold(ctx, name, 1, longWait)
	if err != nil {
		return nil, nil, err
	}
	defer m.close()
	facts, err := m.read(nil)
	return m, facts, err
}
