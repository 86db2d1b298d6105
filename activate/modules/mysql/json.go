package mysql

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"iter"
	"strconv"
	"strings"
)

// MySQL keeps JSON in a binary form, and does not always read its own text back: it turns decimals into doubles, dates and
// binary values into strings, and MySQL 8 gets the last digit of some doubles wrong. Such a document is written as an SQL expression.

// jsonDocumentDelimiter delimits a JSON document in a dumped row. It cannot occur in data, because both QUOTE and JSON escape it.
const jsonDocumentDelimiter = "\x1a"

// jsonValuePosition says whether a value is at a JSON document's root, in an object, or in an array.
type jsonValuePosition int

const (
	jsonAtRoot jsonValuePosition = iota
	jsonInObject
	jsonInArray
	jsonPositionCount
)

// hiddenJSONTypes has the types that a document's text does not show. In each place the server numbers the values from 1,
// one container after another, in the order in which those begin.
type hiddenJSONTypes [jsonPositionCount]map[int]string

// delimitedJSONColumnSQL returns an expression that prints a JSON column for a jsonToSQLWriter: its hiddenJSONTypes, a tab, and its text.
func delimitedJSONColumnSQL(column string) string {
	var lists []string
	for _, path := range [jsonPositionCount]string{jsonAtRoot: "$", jsonInObject: "$**.*", jsonInArray: "$**[*]"} {
		lists = append(lists, fmt.Sprintf("(SELECT JSON_OBJECTAGG(CONVERT(n USING utf8mb4), JSON_TYPE(v)) FROM JSON_TABLE(%s, _utf8mb4'%s' COLUMNS (n FOR ORDINALITY, v JSON PATH _utf8mb4'$')) isonomia_values "+
			"WHERE JSON_TYPE(v) NOT IN ('OBJECT', 'ARRAY', 'STRING', 'INTEGER', 'UNSIGNED INTEGER', 'DOUBLE', 'BOOLEAN', 'NULL'))", column, path))
	}
	return fmt.Sprintf("IF(%s IS NULL, 'NULL', CONCAT(x'1a', CAST(JSON_ARRAY(%s) AS BINARY), x'09', CAST(%[1]s AS BINARY), x'1a'))", column, strings.Join(lists, ", "))
}

// jsonToSQLWriter copies rows, and replaces their marked documents with SQL.
type jsonToSQLWriter struct {
	w        io.Writer
	inside   bool
	document strings.Builder
	untyped  int // values that were written as strings, because no literal has their type
}

func (j *jsonToSQLWriter) Write(b []byte) (n int, err error) {
	n = len(b)
	for len(b) > 0 && err == nil {
		part, rest, marked := bytes.Cut(b, []byte(jsonDocumentDelimiter))
		if !j.inside {
			_, err = j.w.Write(part)
		} else if j.document.Write(part); marked {
			err = j.writeDocument()
			j.document.Reset()
		}
		b, j.inside = rest, j.inside != marked
	}
	return n, err
}

func (j *jsonToSQLWriter) writeDocument() error {
	list, document, _ := strings.Cut(j.document.String(), "\t")
	var types hiddenJSONTypes
	if err := json.Unmarshal([]byte(list), &types); err != nil {
		return fmt.Errorf("read the types in a JSON document: %w", err)
	}
	_, err := io.WriteString(j.w, j.documentToSQL(document, types.indexByTokenPosition(document)))
	return err
}

// indexByTokenPosition returns the types by the positions of their values among the document's tokens.
func (types hiddenJSONTypes) indexByTokenPosition(document string) map[int]string {
	if len(types[jsonAtRoot])+len(types[jsonInObject])+len(types[jsonInArray]) == 0 {
		return nil
	}
	type container struct {
		place  jsonValuePosition
		values []int
		outer  *container
	}
	open := &container{place: jsonAtRoot}
	all, at := []*container{open}, 0
	for token := range jsonTokens(document) {
		switch {
		case token == "," || token == " ":
		case token == ":" && len(open.values) > 0: // the previous token was a key, not a value
			open.values = open.values[:len(open.values)-1]
		case (token == "}" || token == "]") && open.outer != nil:
			open = open.outer
		default:
			open.values = append(open.values, at)
		}
		if place, opens := jsonPositionByOpener[token]; opens {
			open = &container{place: place, outer: open}
			all = append(all, open)
		}
		at++
	}
	found, counts := map[int]string{}, [jsonPositionCount]int{}
	for _, c := range all {
		for _, at := range c.values {
			counts[c.place]++
			if typ, ok := types[c.place][counts[c.place]]; ok {
				found[at] = typ
			}
		}
	}
	return found
}

var (
	jsonPositionByOpener = map[string]jsonValuePosition{"{": jsonInObject, "[": jsonInArray}
	jsonPunctuationToSQL = map[string]string{"{": "JSON_OBJECT(", "[": "JSON_ARRAY(", "}": ")", "]": ")", ":": ","}
)

// documentToSQL returns an SQL expression that recreates the JSON value which the server prints as document.
func (j *jsonToSQLWriter) documentToSQL(document string, types map[int]string) string {
	parses := len(types) == 0
	for token := range jsonTokens(document) {
		_, exact := jsonNumberToSQL(token)
		parses = parses && exact
	}
	if parses {
		return "_utf8mb4" + literal(document)
	}
	var b strings.Builder
	at := 0
	for token := range jsonTokens(document) {
		b.WriteString(j.tokenToSQL(token, types[at]))
		at++
	}
	if document[0] == '"' { // extract the string from an array, because CAST would parse it as a JSON document
		return "JSON_EXTRACT(JSON_ARRAY(" + b.String() + "), _utf8mb4'$[0]')"
	}
	return "CAST(" + b.String() + " AS JSON)"
}

// tokenToSQL converts one token of a JSON document into its part of an SQL expression.
func (j *jsonToSQLWriter) tokenToSQL(token, typ string) string {
	if typ != "" {
		if sql := typedJSONLiteralSQL(strings.Trim(token, `"`), typ); sql != "" {
			return sql
		}
		j.untyped++
	}
	if token[0] == '"' {
		return "JSON_UNQUOTE(_utf8mb4" + literal(token) + ")"
	}
	if sql, ok := jsonPunctuationToSQL[token]; ok {
		return sql
	}
	sql, _ := jsonNumberToSQL(token)
	return sql
}

// typedJSONLiteralSQL returns an SQL literal for a JSON value of the given type, or "" if no literal reproduces the value.
func typedJSONLiteralSQL(text, typ string) string {
	switch typ {
	case "DECIMAL":
		if whole, fraction, _ := strings.Cut(text, "."); strings.Trim(whole+fraction, "-0123456789") == "" {
			return whole + "." + fraction
		}
	case "DATE":
		return "CAST(" + literal(text) + " AS DATE)"
	case "TIME":
		return "CAST(" + literal(text) + " AS TIME(6))"
	case "DATETIME", "TIMESTAMP":
		return "CAST(" + literal(text) + " AS DATETIME(6))"
	case "BLOB": // only type 15 (VARBINARY) decodes here, because that is the only SQL type that a hex literal reproduces
		if b, err := base64.StdEncoding.DecodeString(strings.ReplaceAll(strings.TrimPrefix(text, "base64:type15:"), `\n`, "")); err == nil {
			return fmt.Sprintf("x'%x'", b)
		}
	}
	return ""
}

// jsonNumberToSQL returns an integer or a double as an SQL literal, and whether every server parses it exactly in JSON. Other tokens stay as they are.
func jsonNumberToSQL(token string) (sql string, parses bool) {
	const exactDigits = 15
	if token[0] != '-' && (token[0] < '0' || token[0] > '9') {
		return token, true
	}
	if !strings.Contains(token, ".") || strings.Contains(token, "e") {
		_, err := strconv.ParseInt(token, 10, 64)
		return token, err == nil
	}
	return token + "e0", len(token) <= exactDigits
}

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
