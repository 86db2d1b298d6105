package cli

import (
	"io"

	"github.com/isonomia-mesh/isonomia/internal/text/units"
	"github.com/isonomia-mesh/isonomia/internal/text/words"
)

// painter colours text, or leaves it as it is.
type painter struct{ on bool }

func (p painter) wrap(code, text string) string {
	if !p.on || text == "" {
		return text
	}
	return "\x1b[" + code + "m" + text + "\x1b[0m"
}

func (p painter) bold(text string) string   { return p.wrap("1", text) }
func (p painter) dim(text string) string    { return p.wrap("2", text) }
func (p painter) red(text string) string    { return p.wrap("31", text) }
func (p painter) green(text string) string  { return p.wrap("32", text) }
func (p painter) yellow(text string) string { return p.wrap("33", text) }
func (p painter) cyan(text string) string   { return p.wrap("36", text) }

// Short names for functions of package words.
var (
	cleanText, oneLine, tame = words.Clean, words.OneLine, words.Tame
	indent, fold             = words.Indent, words.Fold
	duration, ago, byteSize  = units.Duration, words.Ago, units.Bytes
	count, nearest           = words.Count, words.Nearest
)

// tamed is a writer that removes all control sequences except colours. All output to a terminal goes through it, so no
// caller can forget to clean untrusted text.
type tamed struct{ terminal io.Writer }

func (t tamed) Write(b []byte) (int, error) {
	if _, err := io.WriteString(t.terminal, tame(string(b))); err != nil {
		return 0, err
	}
	return len(b), nil
}

// table is a words.Table that cleans the untrusted text in its cells.
type table struct{ words.Table }

// cell is one entry: plain text, painted when it is written.
type cell struct {
	text  string
	paint func(string) string // nil: no colour
}

func plain(text string) cell { return cell{text: text} }

// row adds a line. Every row has the same number of cells.
func (t *table) row(cells ...cell) {
	row := make([]words.Cell, len(cells))
	for i, c := range cells {
		row[i] = words.Cell{Text: oneLine(c.text), Paint: c.paint}
	}
	t.Rows = append(t.Rows, row)
}

// head names the columns. A column that is empty in all rows is omitted.
func (t *table) head(p painter, names ...string) {
	for _, name := range names {
		t.Names = append(t.Names, words.Cell{Text: name, Paint: p.bold})
	}
}

// render lays the table out; width 0 never folds.
func (t *table) render(width int) string { return t.Render(width) }

func plainTable(p painter, width int, head []string, rows [][]string) string {
	var t table
	t.head(p, head...)
	for _, row := range rows {
		cells := make([]cell, len(row))
		for i, text := range row {
			cells[i] = plain(text)
		}
		t.row(cells...)
	}
	return t.render(width)
}
