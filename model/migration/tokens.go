package migration

import (
	"iter"
	"strings"
)

// Dialect is the SQL of one kind of server. Its value is the type of the service.
type Dialect string

// Dialects.
const (
	SQLite     Dialect = "sqlite-database"
	PostgreSQL Dialect = "postgresql-database"
	MySQL      Dialect = "mysql-database"
)

// token is a word, a quoted text, a comment, or one other character.
type token struct {
	text    string
	start   int
	comment bool
}

// tokens splits SQL just far enough to tell comments and the ends of statements from quoted text.
func (d Dialect) tokens(text string) iter.Seq[token] {
	return func(yield func(token) bool) {
		var first, last string // of the statement
		for i := 0; i < len(text); {
			if text[i] <= ' ' {
				i++
				continue
			}
			n := d.commentLength(text[i:])
			t := token{start: i, comment: n > 0}
			if !t.comment {
				n = d.tokenLength(text[i:])
			}
			t.text, i = text[i:i+n], i+n
			if !yield(t) {
				return
			}
			switch {
			case t.comment:
			case t.text == ";":
				if strings.EqualFold(first, "copy") && strings.EqualFold(last, "stdin") {
					i += through(text[i:], 0, "\n\\.") // rows, not SQL
				}
				first, last = "", ""
			case first == "":
				first = t.text
			case !strings.EqualFold(last, "stdin"): // options may follow it
				last = t.text
			}
		}
	}
}

// through returns the length of s through the first end after from, or all of it.
func through(s string, from int, end string) int {
	if i := strings.Index(s[from:], end); i >= 0 {
		return from + i + len(end)
	}
	return len(s)
}

// commentLength counts psql's own commands as comments.
func (d Dialect) commentLength(s string) int {
	switch {
	case strings.HasPrefix(s, "--"), d == MySQL && s[0] == '#', d == PostgreSQL && s[0] == '\\':
		return through(s, 0, "\n")
	case !strings.HasPrefix(s, "/*"):
		return 0
	case d != PostgreSQL:
		return through(s, 2, "*/")
	}
	for i, depth := 0, 0; i+1 < len(s); i++ {
		switch s[i : i+2] {
		case "/*":
			depth, i = depth+1, i+1
		case "*/":
			if depth, i = depth-1, i+1; depth == 0 {
				return i + 1
			}
		}
	}
	return len(s)
}

func (d Dialect) tokenLength(s string) int {
	switch c := s[0]; {
	case c == '\'' || c == '"':
		return quotedLength(s, d == MySQL)
	case c == '`' && d != PostgreSQL:
		return quotedLength(s, false)
	case c == '[' && d == SQLite:
		return through(s, 1, "]")
	case (c == 'E' || c == 'e') && d == PostgreSQL && strings.HasPrefix(s[1:], "'"):
		return 1 + quotedLength(s[1:], true)
	case c == '$' && d == PostgreSQL:
		n := 1
		for n < len(s) && s[n] != '$' && inWord(s[n]) {
			n++
		}
		if n < len(s) && s[n] == '$' {
			return through(s, n+1, s[:n+1])
		}
	}
	n := 0
	for n < len(s) && inWord(s[n]) {
		n++
	}
	return max(n, 1)
}

func inWord(c byte) bool {
	return isDigit(c) || 'a' <= c && c <= 'z' || 'A' <= c && c <= 'Z' || c == '_' || c == '$' || c >= 0x80
}

func quotedLength(s string, backslashes bool) int {
	for i := 1; i < len(s); i++ {
		switch {
		case s[i] == '\\' && backslashes, s[i] == s[0] && i+1 < len(s) && s[i+1] == s[0]:
			i++
		case s[i] == s[0]:
			return i + 1
		}
	}
	return len(s)
}

// statement is the text up to a semicolon.
type statement struct {
	head       string // its first tokens in upper case, each followed by a space
	start, end int
}

const (
	maxHead    = 200 // bytes
	maxKeyword = 20
)

func (s statement) begins(phrases ...string) bool {
	for _, p := range phrases {
		if strings.HasPrefix(s.head, p+" ") {
			return true
		}
	}
	return false
}

func (s statement) has(phrases ...string) bool {
	for _, p := range phrases {
		if strings.Contains(s.head, " "+p+" ") {
			return true
		}
	}
	return false
}

// statements yields the statements of a text. The body of SQLite's trigger or of PostgreSQL's BEGIN ATOMIC belongs to its statement.
func (d Dialect) statements(text string) iter.Seq[statement] {
	return func(yield func(statement) bool) {
		var s statement
		var last string
		inBody := false
		for t := range d.tokens(text) {
			if t.comment {
				continue
			}
			if s.end = t.start + len(t.text); s.head == "INSERT " && t.text != ";" { // the bulk of a large file
				continue
			}
			word := "?"
			if len(t.text) <= maxKeyword && (len(t.text) == 1 || inWord(t.text[len(t.text)-1])) {
				word = strings.ToUpper(t.text)
			}
			if s.head == "" {
				s.start = t.start
			}
			switch {
			case d == SQLite && word == "BEGIN" && s.begins("CREATE TRIGGER", "CREATE TEMP TRIGGER", "CREATE TEMPORARY TRIGGER"),
				d == PostgreSQL && last == "BEGIN" && word == "ATOMIC":
				inBody = true
			case word == "END" && (last == ";" || last == "ATOMIC"):
				inBody = false
			}
			last = word
			if word == ";" && !inBody {
				if s.head != "" && !yield(s) {
					return
				}
				s = statement{}
			} else if len(s.head) < maxHead {
				s.head += word + " "
			}
		}
		if s.head != "" {
			yield(s)
		}
	}
}
