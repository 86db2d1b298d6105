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

// trailerBytes is how much may follow the end mark of a script.
const trailerBytes = 8 << 10

// dialect is how a dump program begins and ends its scripts.
type dialect struct {
	typ     string
	title   *regexp.Regexp
	version *regexp.Regexp // of the server
	// These begin lines. Rows have no line breaks, and none of them is likely as a row's start.
	database, end string
}

var (
	pgDump = &dialect{typ: types.PostgreSQL, title: regexp.MustCompile(`^--\r?\n-- PostgreSQL database (cluster )?dump\r?\n`),
		version: regexp.MustCompile(`(?m)^-- Dumped from database version (\S+)`), database: "-- Dumped by pg_dump version ", end: "-- PostgreSQL database dump complete"}
	mysqlDump = &dialect{typ: types.MySQL, title: regexp.MustCompile(`^(/\*M?!999999\\- .*\*/)?\s*(-- (MySQL|MariaDB) dump |/\*!\d+ SET @OLD_)`),
		version: regexp.MustCompile(`(?m)^-- Server version\s+(?:5\.5\.5-)?(\S+)`), database: "USE `", end: "/*!40101 SET SQL_MODE=@OLD_SQL_MODE */;"}

	createsDatabase = regexp.MustCompile(`(?m)^CREATE DATABASE .* WITH TEMPLATE = template0 `)
)

// dialectOf returns nil for a script that no dump program has written.
func dialectOf(head []byte) *dialect {
	for _, d := range []*dialect{pgDump, mysqlDump} {
		if d.title.Match(head) {
			return d
		}
	}
	return nil
}

// ByPgDump reports whether pg_dump has written the script that begins with head.
func ByPgDump(head []byte) bool { return dialectOf(head) == pgDump }

// script inspects a plain dump. Of other SQL, nothing can be known.
func (c *check) script(r io.Reader) error {
	in := bufio.NewReaderSize(r, HeadBytes)
	head, err := in.Peek(HeadBytes)
	if err != nil && err != io.EOF {
		return err
	}
	if len(bytes.TrimSpace(head)) == 0 {
		return &Refusal{PlainFile + " in the archive is empty", dumpAgain}
	}
	d := dialectOf(head)
	if c.Type == types.PostgreSQL && !createsDatabase.Match(head) {
		c.warnings = append(c.warnings, fmt.Sprintf("the dump records no locale, so the sort order of text may change: text will be sorted by %s; pg_dump --create and --format=custom record the locale",
			cmp.Or(c.Locale, "the server's default, since the service has no setting "+types.Locale.String())))
	}
	if d == nil {
		return nil
	}
	if err := cmp.Or(c.suits(d.typ), c.compareVersions(d, head)); err != nil {
		return err
	}
	if bytes.Contains(d.title.Find(head), []byte("cluster")) {
		return &Refusal{"the dump was made by pg_dumpall, and contains a whole server", "Dump each database with pg_dump --format=custom, and import it into a service of its own."}
	}
	return d.readToEnd(in)
}

func (c *check) compareVersions(d *dialect, head []byte) error {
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
	return c.comesFrom(product, string(found[1]))
}

// comesFrom judges the server that a dump is of. MariaDB and MySQL load none of a later major version; PostgreSQL tries.
func (c *check) comesFrom(product, version string) error {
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

// readToEnd refuses a script that lacks its end, has several databases, or has rows without their tables.
func (d *dialect) readToEnd(in *bufio.Reader) error {
	var has contents
	database, afterEnd := "", int64(trailerBytes)
	for start := true; ; {
		line, err := in.ReadSlice('\n')
		afterEnd += int64(len(line))
		switch {
		case !start:
		case bytes.HasPrefix(line, []byte(d.end)):
			afterEnd = 0
		case bytes.HasPrefix(line, []byte(d.database)):
			if database != "" && (d == pgDump || database != string(line)) { // mysqldump returns to a database for its views
				return &Refusal{"the dump has several databases", "Dump each database separately, and import each dump into a service of its own."}
			}
			database = string(line)
		case d == pgDump && bytes.HasPrefix(line, []byte("-- ")):
			if found := headingKind.FindSubmatch(line); found != nil {
				has.add(string(found[1]))
			}
		}
		switch start = err == nil; {
		case err == io.EOF && afterEnd >= trailerBytes:
			return &Refusal{"the dump is cut off: its last lines are missing", dumpAgain}
		case err == io.EOF:
			return has.refusal()
		case err != nil && !errors.Is(err, bufio.ErrBufferFull):
			return err
		}
	}
}

var headingKind = regexp.MustCompile(`^-- (?:Data for )?Name: .*; Type: ([A-Z ]+);`)

// contents are the kinds of entries that pg_dump has written.
type contents struct{ rows, tables bool }

func (c *contents) add(kind string) {
	c.rows = c.rows || kind == "TABLE DATA"
	c.tables = c.tables || kind == "TABLE" || kind == "EXTENSION"
}

func (c *contents) refusal() error {
	if c.rows && !c.tables {
		return &Refusal{"the dump has rows, but not their tables", "A restore replaces the whole database: dump it without --data-only."}
	}
	return nil
}
