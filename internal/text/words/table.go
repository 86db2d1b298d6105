package words

import (
	"strings"
	"unicode/utf8"
)

// Table aligns columns. Unlike text/tabwriter it ignores colour codes when it measures, and wraps the last column at the terminal's width.
type Table struct {
	Indent string
	Names  []Cell // the header; nil for none. A column that is empty in all rows is omitted
	Rows   [][]Cell
}

// Cell is one entry: plain text, painted when it is written.
type Cell struct {
	Text  string
	Paint func(string) string // nil: no colour
}

// Render lays the table out; width 0 never folds.
func (t *Table) Render(width int) string {
	widths := t.columnWidths()
	var b strings.Builder
	if t.Names != nil {
		b.WriteString(t.renderRow(t.Names, widths, width))
	}
	for _, row := range t.Rows {
		b.WriteString(t.renderRow(row, widths, width))
	}
	return b.String()
}

// columnWidths measures the columns, names included; 0 for one that is empty in all rows.
func (t *Table) columnWidths() []int {
	if len(t.Rows) == 0 {
		return make([]int, len(t.Names))
	}
	widths := make([]int, len(t.Rows[0]))
	for i := range widths {
		for _, row := range t.Rows {
			widths[i] = max(widths[i], utf8.RuneCountInString(row[i].Text))
		}
		if widths[i] > 0 && t.Names != nil {
			widths[i] = max(widths[i], len(t.Names[i].Text))
		}
	}
	return widths
}

// minFold is the narrowest last column that is folded, in runes.
const minFold = 12

func (t *Table) renderRow(row []Cell, widths []int, width int) string {
	line, used, pad := t.Indent, len(t.Indent), 0
	for i, w := range widths[:len(widths)-1] {
		if w == 0 {
			continue
		}
		line += strings.Repeat(" ", pad) + row[i].painted()
		pad = w - utf8.RuneCountInString(row[i].Text) + 2
		used += w + 2
	}
	last := row[len(row)-1]
	if last.Text == "" || widths[len(widths)-1] == 0 {
		return strings.TrimRight(line, " ") + "\n"
	}
	room := 0
	if width-used >= minFold { // else the terminal breaks the whole line, as it does without columns
		room = width - used
	}
	for i, part := range Fold(last.Text, room) {
		if i > 0 {
			line, pad = line+"\n", used
		}
		line += strings.Repeat(" ", pad) + Cell{part, last.Paint}.painted()
	}
	return line + "\n"
}

func (c Cell) painted() string {
	if c.Paint == nil {
		return c.Text
	}
	return c.Paint(c.Text)
}
