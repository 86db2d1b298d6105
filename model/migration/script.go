package migration

import (
	"slices"
	"strings"
)

// sqlScript is the SQL of a file as it is sent to the server. Line numbers are preserved, so that the server's errors match the file.
type sqlScript struct {
	text               string
	outsideTransaction bool // the script must run outside a transaction; see Migration.Alone
	hasDown            bool // a down (undo) section was removed from the text
	variables          bool // the file uses variables that the migration tool goose would substitute
}

// parseToolAnnotation returns the lower-case words of a directive comment for goose, dbmate, sql-migrate or sqlx, or nil for other lines.
func parseToolAnnotation(line string) []string {
	comment, ok := strings.CutPrefix(strings.TrimSpace(line), "--")
	if !ok || len(comment) > maxStatementHeadBytes {
		return nil
	}
	comment = strings.ToLower(strings.TrimSpace(comment))
	if comment == "no-transaction" {
		return []string{"notransaction"}
	}
	for _, tool := range []string{"+goose", "+migrate", "migrate:"} {
		rest, ok := strings.CutPrefix(comment, tool)
		words := strings.Fields(rest)
		if prose := strings.HasPrefix(comment, "migrate: ") && len(words) > 1; ok && !prose {
			return words
		}
	}
	return nil
}

// hasToolAnnotation reports whether text has a migration tool's directive. It ignores quoted text, because the rows of a dump may contain migrations.
func (d Dialect) hasToolAnnotation(text string) bool {
	possible := false
	for line := range strings.Lines(text) { // a quick check first, because tokenizing is much slower
		possible = possible || len(parseToolAnnotation(line)) > 0
	}
	if !possible {
		return false
	}
	for t := range d.tokenize(text) {
		if t.comment && len(parseToolAnnotation(t.text)) > 0 {
			return true
		}
	}
	return false
}

// removeDownSections blanks out the down sections of a migration. Like migration tools, it reads lines, so an open quote hides no directive.
func (d Dialect) removeDownSections(text string) (s sqlScript) {
	if !d.hasToolAnnotation(text) {
		return sqlScript{text: text}
	}
	freeMemoryBeforeCopy(len(text))
	var b strings.Builder
	b.Grow(len(text))
	up, from := true, 0
	for line := range strings.Lines(text) {
		words := parseToolAnnotation(line)
		if len(words) == 0 {
			if !up {
				line = "\n"
			}
			b.WriteString(line)
			continue
		}
		switch words[0] {
		case "up", "down", "statementend":
			if d.lacksFinalSemicolon(b.String()[from:]) {
				b.WriteString(";")
			}
			from = b.Len()
			up = words[0] == "up" || up && words[0] != "down"
		case "envsub":
			s.variables = true
		}
		s.hasDown = s.hasDown || !up
		s.outsideTransaction = s.outsideTransaction || slices.Equal(words, []string{"no", "transaction"}) ||
			up && (slices.Contains(words, "transaction:false") || slices.Contains(words, "notransaction"))
		b.WriteString("\n")
	}
	s.text = b.String()
	return s
}

func (d Dialect) lacksFinalSemicolon(text string) (lacks bool) {
	for t := range d.tokenize(text) {
		if !t.comment {
			lacks = t.text != ";"
		}
	}
	return lacks
}

// adaptToTransaction decides whether a migration runs inside the transaction that records it. If the whole file is one plain transaction, the
// recording transaction replaces it, so that a failure leaves nothing behind.
func (d Dialect) adaptToTransaction(s sqlScript) sqlScript {
	var first, last sqlStatement
	controls, open, inherits := 0, false, false
	for st := range d.splitStatements(s.text) {
		if last = st; first.head == "" {
			first = st
		}
		switch {
		case st.startsWithAny("BEGIN", "START TRANSACTION"):
			controls, open = controls+1, true
		case st.startsWithAny("COMMIT", "END", "ROLLBACK", "ABORT") && !st.containsAny("TO"):
			inherits = inherits || controls == 0 // a COMMIT without a BEGIN: the file expects to run inside a transaction
			controls, open = controls+1, false
		case !inherits && d.cannotRunInTransaction(st):
			s.outsideTransaction = true
		}
	}
	freeMemoryBeforeCopy(len(s.text))
	plain := first.startsWithAny("BEGIN", "START") && !first.containsAny("ISOLATION", "READ")
	lines := func(st sqlStatement) string {
		return strings.Repeat("\n", strings.Count(s.text[st.start:st.end], "\n"))
	}
	switch {
	case s.outsideTransaction || controls == 0 || inherits:
	case controls == 1 && plain: // the file has a BEGIN but no COMMIT; a syntax error may hide the COMMIT, so let the server report that error
		s.text = s.text[:first.start] + lines(first) + s.text[first.end:]
	case open:
	case controls == 2 && plain && last.startsWithAny("COMMIT", "END"):
		s.text = s.text[:first.start] + lines(first) + s.text[first.end:last.start] + lines(last) + s.text[last.end:]
	default:
		s.outsideTransaction = true
	}
	return s
}

// cannotRunInTransaction reports whether a statement fails inside a transaction. golang-migrate, Flyway and Prisma files do not mark these.
func (d Dialect) cannotRunInTransaction(s sqlStatement) bool {
	if d == SQLite {
		return s.startsWithAny("VACUUM") || s.startsWithAny("PRAGMA") && s.containsAny("JOURNAL_MODE =", "SYNCHRONOUS =")
	}
	return s.startsWithAny("VACUUM", "CREATE INDEX CONCURRENTLY", "CREATE UNIQUE INDEX CONCURRENTLY", "DROP INDEX CONCURRENTLY", "REINDEX SCHEMA", "REINDEX DATABASE") ||
		s.startsWithAny("REINDEX", "ALTER TABLE") && s.containsAny("CONCURRENTLY")
}

// mysqlScriptDelimiter is a statement delimiter for the MySQL client, which accepts at most 15 characters.
const mysqlScriptDelimiter = "@@isonomia@@"

// withMySQLDelimiter makes the MySQL client send a script with stored programs to the server whole, as migration tools do. The client would otherwise
// split their bodies at each semicolon. This shifts the line numbers by one.
func withMySQLDelimiter(text string) string {
	compound, end := false, 0
	for s := range MySQL.splitStatements(text) {
		if s.startsWithAny("DELIMITER") {
			return text
		}
		compound, end = compound || s.startsWithAny("END"), s.end
	}
	if !compound {
		return text
	}
	freeMemoryBeforeCopy(len(text))
	return "DELIMITER " + mysqlScriptDelimiter + "\n" + text[:end] + "\n" + mysqlScriptDelimiter + "\nDELIMITER ;\n" + text[end:]
}
