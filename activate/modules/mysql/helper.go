package mysql

import (
	"context"
	"crypto/rand"
	"fmt"
	"os"
	"path/filepath"
	"strings"
)

// A service's code runs with the rights of the account that opens its views, even just to list their columns. Also, the server
// does not quote everything in a table's definition. So helpers do such work: accounts with few rights, which exist for one task.

const helperMark = ".helper." // in a helper's name, between the component's database and a random end

// isHelper is an SQL condition that matches the accounts of helpers.
const isHelper = "User LIKE '%" + helperMark + "%'"

// toRead lacks EXECUTE, so no function runs for a reader. These rights are global, so that a Stop does not withhold them.
const toRead = "SELECT, SHOW VIEW, TRIGGER, EVENT, LOCK TABLES ON *.*"

// componentOf returns the name of a component's database, given that of any of its databases.
func componentOf(database string) string {
	name, _, _ := strings.Cut(database, ".")
	return name
}

// newPassword returns a random password with all kinds of characters, which a server may demand.
func newPassword() string { return rand.Text() + "aA1-" }

// helper creates an account with rights, given in GRANT syntax, and returns a server that connects as it.
func (s server) helper(ctx context.Context, database string, rights ...string) (_ server, drop func(), err error) {
	if s.is, err = s.detectProduct(ctx); err != nil {
		return s, nil, err
	}
	s.as, s.secret = s.is.accountNamePrefix(componentOf(database))+helperMark+rand.Text()[:8], newPassword()
	who := account(s.as, "localhost")
	statements := fmt.Sprintf("CREATE USER %s IDENTIFIED BY %s;\n", who, literal(s.secret))
	for _, right := range rights {
		statements += fmt.Sprintf("GRANT %s TO %s;\n", s.is.translatePrivilege(right), who)
	}
	drop = func() { _, _ = s.ask(context.WithoutCancel(ctx), "DROP USER IF EXISTS "+who+";") } // Delete drops those that are left
	if _, err := s.ask(ctx, statements); err != nil {
		drop()
		return s, nil, fmt.Errorf("make account %s: %w", who, err)
	}
	return s, drop, nil
}

// reader returns a read-only helper, or s itself if s does not use the administrator's account.
func (s server) reader(ctx context.Context, database string) (_ server, drop func(), err error) {
	if s.as != "" {
		return s, func() {}, nil
	}
	return s.helper(ctx, database, toRead)
}

// loadTables has a helper make the tables and rows of the payload in dir, which is a dump of the database source.
func (s server) loadTables(ctx context.Context, database, dir, source string) error {
	rights, err := s.sequenceRights(ctx, dir)
	if err != nil {
		return err
	}
	settings := createTablesSessionSQL
	if s.is.isMySQL() {
		rights, settings = append(rights, privilegeForLaxSession), relaxMySQLChecksSQL+createTablesSessionSQL
	}
	s, drop, err := s.helper(ctx, database, append(rights, s.is.allPrivilegesOn(database), "REFERENCES ON *.*")...) // a foreign key may lead to another database
	if err != nil {
		return err
	}
	defer drop()
	for _, file := range []string{tablesFile, rowsFile} {
		if err := s.loadDumpFile(ctx, database, filepath.Join(dir, file), settings, func(line []byte) []byte { return adaptDumpLine(line, source) }); err != nil {
			return err
		}
	}
	return nil
}

// sequenceRights returns the rights to use the sequences that a payload's columns have as defaults.
func (s server) sequenceRights(ctx context.Context, dir string) (rights []string, err error) {
	b, err := os.ReadFile(filepath.Join(dir, tablesFile))
	tables := string(b)
	if err != nil || !strings.Contains(tables, "val(`") {
		return nil, err
	}
	rows, err := s.ask(ctx, "SELECT JSON_ARRAY(TABLE_SCHEMA, TABLE_NAME) FROM information_schema.TABLES WHERE TABLE_TYPE = 'SEQUENCE';")
	for _, r := range rows {
		if sequence := identifier(r.Text(0)) + "." + identifier(r.Text(1)); strings.Contains(tables, "val("+sequence) {
			rights = append(rights, "SELECT, INSERT ON "+sequence)
		}
	}
	return rights, err
}
