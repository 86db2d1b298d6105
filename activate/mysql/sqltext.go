package mysql

import (
	"regexp"
	"slices"
	"strings"
)

// These functions edit statements that the server has printed. Security does not depend on them, because each result runs as a single statement.

const (
	stringPattern = `'(?:[^'\\]|\\(?s:.)|'')*'`
	namePattern   = "(?:`(?:[^`]|``)*`|" + `"(?:[^"]|"")*"|[\w$[:^ascii:]]+)`
	otherTokens   = `|/\*(?s:.)*?\*/|(?:#|--[ \t]).*|--\r?\n|` + namePattern + `|\S`
)

var (
	stringLiteral = regexp.MustCompile(stringPattern)
	withEscapes   = regexp.MustCompile(stringPattern + `|"(?:[^"\\]|\\(?s:.)|"")*"` + otherTokens)
	ansiQuotes    = regexp.MustCompile(stringPattern + otherTokens)
	noEscapes     = regexp.MustCompile(`'(?:[^']|'')*'` + otherTokens)
	definerClause = regexp.MustCompile(`DEFINER=` + namePattern + `(?:@` + namePattern + `)?`)
)

// token is a word, a name, a string or a sign, and its offset in a statement.
type token struct {
	text string
	at   int
}

type tokens []token

// tokenize splits a statement that was written under an sql_mode, and drops its comments.
func tokenize(statement, mode string) (all tokens) {
	pattern := withEscapes
	if strings.Contains(mode, "NO_BACKSLASH_ESCAPES") {
		pattern = noEscapes
	} else if strings.Contains(mode, "ANSI_QUOTES") {
		pattern = ansiQuotes
	}
	for _, at := range pattern.FindAllStringIndex(statement, -1) {
		if s := statement[at[0]:at[1]]; s[0] != '#' && !strings.HasPrefix(s, "--") && !strings.HasPrefix(s, "/*") {
			all = append(all, token{s, at[0]})
		}
	}
	return all
}

// is reports whether there is a token i, and it is one of these keywords or signs.
func (ts tokens) is(i int, words ...string) bool {
	return i >= 0 && i < len(ts) && slices.ContainsFunc(words, func(w string) bool { return strings.EqualFold(w, ts[i].text) })
}

// index returns the position of the first of these keywords; len(ts) if there is none.
func (ts tokens) index(words ...string) (i int) {
	for i < len(ts) && !ts.is(i, words...) {
		i++
	}
	return i
}

// name returns the token without its quotes, unless it is a string.
func (t token) name() string {
	if t.text[0] == '\'' {
		return t.text
	}
	return unquoted(t.text)
}

func unquoted(name string) string {
	if quote := name[:1]; len(name) > 1 && strings.Contains("'\"`", quote) {
		return strings.ReplaceAll(name[1:len(name)-1], quote+quote, quote)
	}
	return name
}

// replaceDatabaseName replaces the database from in the names of a statement with to, or removes it if to is "".
func replaceDatabaseName(statement, mode, from, to string) string {
	ts := tokenize(statement, mode)
	// A table or alias may have the database's name. Then a name of two parts can be a column.
	ambiguous := strings.EqualFold(from, "new") || strings.EqualFold(from, "old")
	for i, t := range ts {
		ambiguous = ambiguous || t.name() == from && !ts.is(i+1, ".", "@")
	}
	var b strings.Builder
	done := 0
	for i, t := range ts {
		if t.at < done || t.name() != from || ts.is(i-1, ".", "@") || !ts.is(i+1, ".") || ambiguous && !ts.is(i+3, ".", "(") && !ts.namesTable(i) {
			continue
		}
		b.WriteString(statement[done:t.at])
		if done = ts[i+1].at + 1; to != "" {
			b.WriteString(identifier(to) + ".")
		}
	}
	return b.String() + statement[done:]
}

// namesTable reports whether token i stands where a table, sequence or procedure is expected.
func (ts tokens) namesTable(i int) bool {
	for i--; ts.is(i, "("); i-- {
	}
	if !ts.is(i, "from", ",") {
		return ts.is(i, "join", "straight_join", "into", "update", "table", "truncate", "exists", "call", "for", "nextval", "lastval", "setval") && !ts.is(i-1, "key")
	}
	// FROM is also in EXTRACT and TRIM, and commas are everywhere: look for the start of the clause.
	from := false
	for depth := 0; i >= 0 && depth >= 0; i-- {
		switch {
		case ts.is(i, ")"):
			depth++
		case ts.is(i, "("):
			depth--
		case depth > 0:
		case ts.is(i, "from"):
			from = true
		case ts.is(i, "update"):
			return !ts.is(i-1, "key")
		case ts.is(i, "select", "delete", "set", "by", ";"):
			return from
		}
	}
	return false
}

func replaceDefiner(create []byte, who string) []byte {
	at := definerClause.FindIndex(create)
	if at == nil {
		return create
	}
	return slices.Concat(create[:at[0]], []byte("DEFINER="+who), create[at[1]:])
}

// sortedStringLiterals returns the different strings of a statement, sorted. The server may reword the rest when it prints it again.
func sortedStringLiterals(statement string) string {
	var all []string
	for _, t := range tokenize(statement, "") {
		if t.text[0] == '\'' {
			all = append(all, t.text)
		}
	}
	slices.Sort(all)
	return strings.Join(slices.Compact(all), " ")
}
