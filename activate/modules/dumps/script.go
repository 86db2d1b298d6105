package dumps

import (
	"bufio"
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"regexp"
	"strings"

	"github.com/isonomia-mesh/isonomia/model/types"
)

// maxBytesAfterEndMarker is how many bytes may follow the end marker of an SQL dump.
const maxBytesAfterEndMarker = 8 << 10

// dumpDialect holds the patterns with which one dump program begins and ends its SQL scripts.
type dumpDialect struct {
	typ     string
	title   *regexp.Regexp
	version *regexp.Regexp // matches the server's version
	// These line prefixes mark the start of a database and the end of the dump. A data row is one line, and is unlikely to start with either.
	database, end string
}

var (
	pgDump = &dumpDialect{typ: types.PostgreSQL, title: regexp.MustCompile(`^--\r?\n-- PostgreSQL database (cluster )?dump\r?\n`),
		version: regexp.MustCompile(`(?m)^-- Dumped from database version (\S+)`), database: "-- Dumped by pg_dump version ", end: "-- PostgreSQL database dump complete"}
	mysqlDump = &dumpDialect{typ: types.MySQL, title: regexp.MustCompile(`^(/\*M?!999999\\- .*\*/)?\s*(-- (MySQL|MariaDB) dump |/\*!\d+ SET @OLD_)`),
		version: regexp.MustCompile(`(?m)^-- Server version\s+(?:5\.5\.5-)?(\S+)`), database: "USE `", end: "/*!40101 SET SQL_MODE=@OLD_SQL_MODE */;"}

	createDatabasePattern = regexp.MustCompile(`(?m)^CREATE DATABASE .* WITH TEMPLATE = template0 `)
)

// detectDumpDialect recognises the dump program that wrote a script. It returns nil for any other SQL.
func detectDumpDialect(head []byte) *dumpDialect {
	for _, d := range []*dumpDialect{pgDump, mysqlDump} {
		if d.title.Match(head) {
			return d
		}
	}
	return nil
}

// ByPgDump reports whether pg_dump has written the script that begins with head.
func ByPgDump(head []byte) bool { return detectDumpDialect(head) == pgDump }

// checkSQLScript validates a plain SQL dump. SQL that no dump program has written is accepted unchecked.
func (c *uploadChecker) checkSQLScript(r io.Reader) error {
	in := bufio.NewReaderSize(r, HeadBytes)
	head, err := in.Peek(HeadBytes)
	if err != nil && err != io.EOF {
		return err
	}
	if len(bytes.TrimSpace(head)) == 0 {
		return &Refusal{PlainFile + " in the archive is empty", dumpAgainHint}
	}
	d := detectDumpDialect(head)
	if c.Type == types.PostgreSQL && !createDatabasePattern.Match(head) {
		c.warnings = append(c.warnings, fmt.Sprintf("the dump records no locale, so the sort order of text may change: text will be sorted by %s; pg_dump --create and --format=custom record the locale",
			cmp.Or(c.Locale, "the server's default, since the service has no setting "+types.Locale.String())))
	}
	if d == nil {
		return nil
	}
	if err := cmp.Or(c.checkServiceType(d.typ), c.checkDumpServerVersion(d, head)); err != nil {
		return err
	}
	if bytes.Contains(d.title.Find(head), []byte("cluster")) {
		return &Refusal{"the dump was made by pg_dumpall, and contains a whole server", "Dump each database with pg_dump --format=custom, and import it into a service of its own."}
	}
	return d.checkScriptIsComplete(in)
}

func (c *uploadChecker) checkDumpServerVersion(d *dumpDialect, head []byte) error {
	found := d.version.FindSubmatch(head)
	if found == nil {
		return nil
	}
	product := types.ProductPostgreSQL
	if d == mysqlDump {
		if product = types.ProductMySQL; bytes.Contains(found[1], []byte("MariaDB")) {
			product = types.ProductMariaDB
		}
	}
	return c.checkSourceVersion(product, string(found[1]))
}

// checkSourceVersion refuses a MariaDB or MySQL dump from a newer major version than the target server's. For PostgreSQL it only warns.
func (c *uploadChecker) checkSourceVersion(product, version string) error {
	from := product + " " + types.FindVersion(version)
	if !strings.HasPrefix(c.Server, product+" ") || types.MajorVersion(from) <= types.MajorVersion(c.Server) {
		return nil
	}
	why := fmt.Sprintf("the dump is from %.40s, but the server is %s", from, c.Server)
	if product != types.ProductPostgreSQL {
		return &Refusal{why, "Upgrade the server first."}
	}
	c.warnings = append(c.warnings, why+": the restore fails if the dump uses features of the newer version")
	return nil
}

// checkScriptIsComplete reads a whole script, and refuses it if it is truncated, has several databases, or has rows without their tables.
func (d *dumpDialect) checkScriptIsComplete(in *bufio.Reader) error {
	var has dumpContents
	database, afterEnd := "", int64(maxBytesAfterEndMarker)
	for start := true; ; {
		line, err := in.ReadSlice('\n')
		afterEnd += int64(len(line))
		switch {
		case !start:
		case bytes.HasPrefix(line, []byte(d.end)):
			afterEnd = 0
		case bytes.HasPrefix(line, []byte(d.database)):
			if database != "" && (d == pgDump || database != string(line)) { // mysqldump repeats USE for the same database before its views, which is not a second database
				return &Refusal{"the dump has several databases", "Dump each database separately, and import each dump into a service of its own."}
			}
			database = string(line)
		case d == pgDump && bytes.HasPrefix(line, []byte("-- ")):
			if found := entryKindPattern.FindSubmatch(line); found != nil {
				has.recordEntryKind(string(found[1]))
			}
		}
		switch start = err == nil; {
		case err == io.EOF && afterEnd >= maxBytesAfterEndMarker:
			return &Refusal{"the dump is cut off: its last lines are missing", dumpAgainHint}
		case err == io.EOF:
			return has.refuseIfDataOnly()
		case err != nil && !errors.Is(err, bufio.ErrBufferFull):
			return err
		}
	}
}

var entryKindPattern = regexp.MustCompile(`^-- (?:Data for )?Name: .*; Type: ([A-Z ]+);`)

type dumpContents struct{ rows, tables bool }

func (c *dumpContents) recordEntryKind(kind string) {
	c.rows = c.rows || kind == "TABLE DATA"
	c.tables = c.tables || kind == "TABLE" || kind == "EXTENSION"
}

func (c *dumpContents) refuseIfDataOnly() error {
	if c.rows && !c.tables {
		return &Refusal{"the dump has rows, but not their tables", "A restore replaces the whole database: dump it without --data-only."}
	}
	return nil
}
