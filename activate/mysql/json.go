package mysql

import (
	"bytes"
	"io"
	"iter"
	"math"
	"strconv"
	"strings"
)

// MySQL keeps JSON in a binary form, and does not always read its own text back: it turns decimals into doubles, and
// MySQL 8 gets the last digit of some doubles wrong. So a document with such a number is written as an SQL expression.

// jsonMark stands before and after a document in a row. Both QUOTE and JSON escape it.
const jsonMark = "\x1a"

// markedJSON returns an expression that prints a JSON column for a jsonWriter.
func markedJSON(column string) string {
	return "IF(" + column + " IS NULL, 'NULL', CONCAT(x'1a', CAST(" + column + " AS BINARY), x'1a'))"
}

// jsonWriter copies rows, and replaces their marked documents with SQL.
type jsonWriter struct {
	w        io.Writer
	inside   bool
	document strings.Builder
}

func (j *jsonWriter) Write(b []byte) (n int, err error) {
	n = len(b)
	for len(b) > 0 && err == nil {
		part, rest, marked := bytes.Cut(b, []byte(jsonMark))
		if !j.inside {
			_, err = j.w.Write(part)
		} else if j.document.Write(part); marked {
			_, err = io.WriteString(j.w, jsonValue(j.document.String()))
			j.document.Reset()
		}
		b, j.inside = rest, j.inside != marked
	}
	return n, err
}

// jsonValue returns SQL for a value that the server prints as document.
func jsonValue(document string) string {
	for token := range jsonTokens(document) {
		if _, parses := jsonNumber(token); !parses {
			return jsonExpression(document)
		}
	}
	return "_utf8mb4" + literal(document)
}

func jsonExpression(document string) string {
	var b strings.Builder
	for token := range jsonTokens(document) {
		switch token[0] {
		case '{':
			token = "JSON_OBJECT("
		case '[':
			token = "JSON_ARRAY("
		case '}', ']':
			token = ")"
		case ':':
			token = ","
		case '"':
			token = "JSON_UNQUOTE(_utf8mb4" + literal(token) + ")"
		default:
			token, _ = jsonNumber(token)
		}
		b.WriteString(token)
	}
	return "CAST(" + b.String() + " AS JSON)"
}

// jsonNumber returns a number as an SQL literal, and whether every server parses it exactly in JSON. Other tokens stay as they are.
func jsonNumber(token string) (sql string, parses bool) {
	const (
		exactDigits       = 15
		smallest, largest = 1e-15, 1e15 // beyond them the server prints a double with an exponent
	)
	if token[0] != '-' && (token[0] < '0' || token[0] > '9') {
		return token, true
	}
	if !strings.Contains(token, ".") || strings.Contains(token, "e") {
		_, err := strconv.ParseInt(token, 10, 64)
		return token, err == nil
	}
	f, _ := strconv.ParseFloat(token, 64)
	if size := math.Abs(f); size >= largest || size > 0 && size < smallest || strconv.FormatFloat(f, 'f', -1, 64) != strings.TrimSuffix(token, ".0") {
		return token, false // a decimal
	}
	return token + "e0", len(token) <= exactDigits
}

// jsonTokens cuts a document into strings, signs, spaces and what lies between them.
func jsonTokens(document string) iter.Seq[string] {
	return func(yield func(string) bool) {
		for rest := document; rest != ""; {
			n := 1
			if rest[0] == '"' {
				for ; n < len(rest) && rest[n] != '"'; n++ {
					if rest[n] == '\\' {
						n++
					}
				}
				n = min(n+1, len(rest))
			} else if n = strings.IndexAny(rest, `{}[]:, "`); n < 0 {
				n = len(rest)
			}
			if n = max(n, 1); !yield(rest[:n]) {
				return
			}
			rest = rest[n:]
		}
	}
}
