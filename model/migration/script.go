package migration

import (
	"slices"
	"strings"
)

// script is the SQL that a file gives to the server. Lines keep their numbers, for the server's errors.
type script struct {
	text      string
	alone     bool // as in Migration
	hasDown   bool // a part was taken out
	variables bool // goose would replace them
}

// annotation returns the words, in lower case, of a comment for goose, dbmate, sql-migrate or sqlx; nil for other lines.
func annotation(line string) []string {
	comment, ok := strings.CutPrefix(strings.TrimSpace(line), "--")
	if !ok || len(comment) > maxHead {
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

// isAnnotated ignores quoted text: the rows of a dump may hold migrations.
func (d Dialect) isAnnotated(text string) bool {
	possible := false
	for line := range strings.Lines(text) { // much faster than tokens
		possible = possible || len(annotation(line)) > 0
	}
	if !possible {
		return false
	}
	for t := range d.tokens(text) {
		if t.comment && len(annotation(t.text)) > 0 {
			return true
		}
	}
	return false
}

// upParts takes the down parts out of a text. Like the tools it goes by lines, so an open quote hides no annotation.
func (d Dialect) upParts(text string) (s script) {
	if !d.isAnnotated(text) {
		return script{text: text}
	}
	makeRoom(len(text))
	var b strings.Builder
	b.Grow(len(text))
	up, from := true, 0
	for line := range strings.Lines(text) {
		words := annotation(line)
		if len(words) == 0 {
			if !up {
				line = "\n"
			}
			b.WriteString(line)
			continue
		}
		switch words[0] {
		case "up", "down", "statementend":
			if d.lacksSemicolon(b.String()[from:]) {
				b.WriteString(";")
			}
			from = b.Len()
			up = words[0] == "up" || up && words[0] != "down"
		case "envsub":
			s.variables = true
		}
		s.hasDown = s.hasDown || !up
		s.alone = s.alone || slices.Equal(words, []string{"no", "transaction"}) ||
			up && (slices.Contains(words, "transaction:false") || slices.Contains(words, "notransaction"))
		b.WriteString("\n")
	}
	s.text = b.String()
	return s
}

func (d Dialect) lacksSemicolon(text string) (lacks bool) {
	for t := range d.tokens(text) {
		if !t.comment {
			lacks = t.text != ";"
		}
	}
	return lacks
}

// fitTransaction decides whether a migration runs in the transaction that records it. If the whole file is one plain
// transaction, that one takes its place, so that a failure leaves nothing behind.
func (d Dialect) fitTransaction(s script) script {
	var first, last statement
	controls, open, inherits := 0, false, false
	for st := range d.statements(s.text) {
		if last = st; first.head == "" {
			first = st
		}
		switch {
		case st.begins("BEGIN", "START TRANSACTION"):
			controls, open = controls+1, true
		case st.begins("COMMIT", "END", "ROLLBACK", "ABORT") && !st.has("TO"):
			inherits = inherits || controls == 0 // it ends the transaction that it expects around it
			controls, open = controls+1, false
		case !inherits && d.refusesTransaction(st):
			s.alone = true
		}
	}
	makeRoom(len(s.text))
	plain := first.begins("BEGIN", "START") && !first.has("ISOLATION", "READ")
	lines := func(st statement) string { return strings.Repeat("\n", strings.Count(s.text[st.start:st.end], "\n")) }
	switch {
	case s.alone || controls == 0 || inherits:
	case controls == 1 && plain: // a syntax error may hide its COMMIT: the server should report that one
		s.text = s.text[:first.start] + lines(first) + s.text[first.end:]
	case open:
	case controls == 2 && plain && last.begins("COMMIT", "END"):
		s.text = s.text[:first.start] + lines(first) + s.text[first.end:last.start] + lines(last) + s.text[last.end:]
	default:
		s.alone = true
	}
	return s
}

// refusesTransaction finds the statements for which golang-migrate, Flyway and Prisma need no mark.
func (d Dialect) refusesTransaction(s statement) bool {
	if d == SQLite {
		return s.begins("VACUUM") || s.begins("PRAGMA") && s.has("JOURNAL_MODE =", "SYNCHRONOUS =")
	}
	return s.begins("VACUUM", "CREATE INDEX CONCURRENTLY", "CREATE UNIQUE INDEX CONCURRENTLY", "DROP INDEX CONCURRENTLY", "REINDEX SCHEMA", "REINDEX DATABASE") ||
		s.begins("REINDEX", "ALTER TABLE") && s.has("CONCURRENTLY")
}

// wholeText is a delimiter for the client of MySQL, which takes 15 characters.
const wholeText = "@@isonomia@@"

// delimit lets the server split a text with stored programs, as it does for the tools. The client would cut their bodies at
// each semicolon. This moves the text down by a line.
func delimit(text string) string {
	compound, end := false, 0
	for s := range MySQL.statements(text) {
		if s.begins("DELIMITER") {
			return text
		}
		compound, end = compound || s.begins("END"), s.end
	}
	if !compound {
		return text
	}
	makeRoom(len(text))
	return "DELIMITER " + wholeText + "\n" + text[:end] + "\n" + wholeText + "\nDELIMITER ;\n" + text[end:]
}
