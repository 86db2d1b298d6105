package migration

import (
	"iter"
	"slices"
	"strings"
)

// Dialect is the SQL dialect of a database server. Its value is the service's type.
type Dialect string

// Values of Dialect, the supported kinds of SQL.
const (
	SQLite     Dialect = "sqlite-database"
	PostgreSQL Dialect = "postgresql-database"
	MySQL      Dialect = "mysql-database"
)

// sqlToken is a word, a quoted text, a comment, or any other single character.
type sqlToken struct {
	text    string
	start   int
	comment bool
}

// tokenize splits SQL just precisely enough to distinguish comments and statement ends from quoted text.
func (d Dialect) tokenize(text string) iter.Seq[sqlToken] {
	return func(yield func(sqlToken) bool) {
		var first, last string // the first and the latest token of the current statement
		for i := 0; i < len(text); {
			if text[i] <= ' ' {
				i++
				continue
			}
			n := d.commentLength(text[i:])
			t := sqlToken{start: i, comment: n > 0}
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
					i += lengthThroughDelimiter(text[i:], 0, "\n\\.") // skip the data rows of COPY FROM stdin, which are not SQL
				}
				first, last = "", ""
			case first == "":
				first = t.text
			case !strings.EqualFold(last, "stdin"): // keep "stdin" as the last token, because options may follow it
				last = t.text
			}
		}
	}
}

// lengthThroughDelimiter returns the length of s up to and including the first occurrence of end after from, or len(s) if there is none.
func lengthThroughDelimiter(s string, from int, end string) int {
	if i := strings.Index(s[from:], end); i >= 0 {
		return from + i + len(end)
	}
	return len(s)
}

// commentLength returns the length of the comment at the start of s, or 0. psql's backslash commands count as comments.
func (d Dialect) commentLength(s string) int {
	switch {
	case strings.HasPrefix(s, "--"), d == MySQL && s[0] == '#', d == PostgreSQL && s[0] == '\\':
		return lengthThroughDelimiter(s, 0, "\n")
	case !strings.HasPrefix(s, "/*"):
		return 0
	case d != PostgreSQL:
		return lengthThroughDelimiter(s, 2, "*/")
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
		return quotedTextLength(s, d == MySQL)
	case c == '`' && d != PostgreSQL:
		return quotedTextLength(s, false)
	case c == '[' && d == SQLite:
		return lengthThroughDelimiter(s, 1, "]")
	case (c == 'E' || c == 'e') && d == PostgreSQL && strings.HasPrefix(s[1:], "'"):
		return 1 + quotedTextLength(s[1:], true)
	case c == '$' && d == PostgreSQL:
		n := 1
		for n < len(s) && s[n] != '$' && isWordByte(s[n]) {
			n++
		}
		if n < len(s) && s[n] == '$' {
			return lengthThroughDelimiter(s, n+1, s[:n+1])
		}
	}
	n := 0
	for n < len(s) && isWordByte(s[n]) {
		n++
	}
	return max(n, 1)
}

func isWordByte(c byte) bool {
	return isDigit(c) || 'a' <= c && c <= 'z' || 'A' <= c && c <= 'Z' || c == '_' || c == '$' || c >= 0x80
}

func quotedTextLength(s string, backslashes bool) int {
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

type sqlStatement struct {
	head       string // the statement's first tokens in upper case, each followed by a space
	start, end int
}

const (
	maxStatementHeadBytes = 200
	maxKeywordLength      = 20
)

func (s sqlStatement) startsWithAny(phrases ...string) bool {
	return slices.ContainsFunc(phrases, func(p string) bool { return strings.HasPrefix(s.head, p+" ") })
}

func (s sqlStatement) containsAny(phrases ...string) bool {
	return slices.ContainsFunc(phrases, func(p string) bool { return strings.Contains(s.head, " "+p+" ") })
}

// splitStatements yields the statements of a text. The body of an SQLite trigger or of PostgreSQL's BEGIN ATOMIC is part of the enclosing statement.
func (d Dialect) splitStatements(text string) iter.Seq[sqlStatement] {
	return func(yield func(sqlStatement) bool) {
		var s sqlStatement
		var last string
		inBody := false
		for t := range d.tokenize(text) {
			if t.comment {
				continue
			}
			if s.end = t.start + len(t.text); s.head == "INSERT " && t.text != ";" { // skip the rest of an INSERT quickly, because inserts make up most of a large file
				continue
			}
			word := "?"
			if len(t.text) <= maxKeywordLength && (len(t.text) == 1 || isWordByte(t.text[len(t.text)-1])) {
				word = strings.ToUpper(t.text)
			}
			if s.head == "" {
				s.start = t.start
			}
			switch {
			case d == SQLite && word == "BEGIN" && s.startsWithAny("CREATE TRIGGER", "CREATE TEMP TRIGGER", "CREATE TEMPORARY TRIGGER"),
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
				s = sqlStatement{}
			} else if len(s.head) < maxStatementHeadBytes {
				s.head += word + " "
			}
		}
		if s.head != "" {
			yield(s)
		}
	}
}
