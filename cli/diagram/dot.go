package diagram

import (
	"fmt"
	"slices"
	"strings"
)

const dotFont = "Helvetica,Arial,sans-serif"

// Dot returns the diagram in the language of Graphviz.
func (d Diagram) Dot() string {
	w := &dotWriter{brief: d.hasTooManyBoxesForText()}
	w.WriteString("digraph system {\n")
	w.writeIndentedLine(0, "graph [fontname=%q, pad=0.3, nodesep=0.35, ranksep=0.7, labelloc=t, labeljust=l]", dotFont)
	if d.hasTooManyBoxesForText() {
		w.writeIndentedLine(0, "graph [rankdir=LR, nodesep=0.12, ranksep=1, nslimit=5]")
	}
	// Graphviz crashes if it gets both newrank and pack.
	if slices.ContainsFunc(d.Boxes, func(b Box) bool { return len(b.Frames) > 0 }) {
		w.writeIndentedLine(0, "graph [newrank=true]")
	} else if d.hasTooManyBoxesForText() {
		w.writeIndentedLine(0, "graph [pack=12]") // without pack, unconnected services would form one very long column
	}
	w.writeIndentedLine(0, `node [fontname=%q, margin="0.16,0.08", width=1.3]`, dotFont)
	w.writeIndentedLine(0, "edge [arrowsize=0.7, penwidth=1.1]")
	var legend []string
	for _, r := range d.Legend() {
		legend = append(legend, dotText(r.sample+" "+r.Forward, 10, r.color))
	}
	w.writeIndentedLine(0, "label=%s", dotTable("left", 3, dotBold(d.Title, 16, textColor), strings.Join(legend, "    ")))
	d.writeFrames(w)
	for _, a := range d.Arrows {
		r := styleOfEdgeKind(a.Kind)
		w.writeIndentedLine(0, "%q -> %q [class=%q, color=%q%s]", a.From, a.To, r.Kind, r.color, r.dot)
	}
	w.WriteString("}\n")
	return w.String()
}

type dotWriter struct {
	sourceBuilder
	brief bool
}

func (w *dotWriter) openFrame(depth int, title string) {
	w.frames++
	w.writeIndentedLine(depth, "subgraph cluster_%d {", w.frames)
	w.writeIndentedLine(depth+1, `graph [style="rounded,filled", fillcolor=%q, color=%q, margin=12, label=%s]`, frameFill, frameBorder, dotTable("left", 4, dotBold(title, 11, mutedColor)))
}

func (w *dotWriter) closeFrame(depth int) { w.writeIndentedLine(depth, "}") }

func (w *dotWriter) writeBox(depth int, b Box) {
	rows := []string{dotBold(b.Title, 13, textColor), dotText(b.Note, 9, mutedColor)}
	if !w.brief {
		for _, line := range b.descriptionLines() {
			rows = append(rows, dotText(line, 10, textColor))
		}
	}
	l, style := b.style(), "filled"
	if l.dot == "box" {
		style += ",rounded"
	}
	if b.Outside {
		style += ",dashed"
	}
	w.writeIndentedLine(depth, "%q [shape=%s, style=%q, fillcolor=%q, color=%q, label=%s]", b.ID, l.dot, style, l.fill, l.border, dotTable("center", 1, rows...))
}

// dotTable returns a Graphviz HTML label with one line per row. It omits empty elements, as the functions below do, because they are syntax errors.
func dotTable(align string, padding int, rows ...string) string {
	var cells strings.Builder
	for _, row := range rows {
		if row != "" {
			fmt.Fprintf(&cells, `<tr><td align=%q>%s</td></tr>`, align, row)
		}
	}
	if cells.Len() == 0 {
		return `""`
	}
	return fmt.Sprintf(`<<table border="0" cellspacing="0" cellpadding="%d">%s</table>>`, padding, &cells)
}

// dotEscaper escapes text for HTML labels. It also doubles backslashes, because Graphviz expands \N and \G even there.
var dotEscaper = strings.NewReplacer("&", "&amp;", "<", "&lt;", ">", "&gt;", `\`, `\\`, "]", "&#93;")

func dotText(text string, size int, color string) string {
	if text = toPrintableLine(text); text == "" {
		return ""
	}
	return fmt.Sprintf(`<font point-size="%d" color=%q>%s</font>`, size, color, dotEscaper.Replace(text))
}

func dotBold(text string, size int, color string) string {
	if text = dotText(text, size, color); text == "" {
		return ""
	}
	return "<b>" + text + "</b>"
}
