package diagram

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"unicode"
)

// By default, Mermaid refuses to draw a diagram that exceeds these limits.
const (
	MermaidMaxArrows = 500
	MermaidMaxText   = 50_000
)

// Mermaid returns the diagram as a Mermaid flowchart. Boxes get numeric IDs, because a name such as "end" is a keyword. Descriptions are omitted,
// because Mermaid cannot show them in a smaller font.
func (d Diagram) Mermaid() string {
	w := &mermaidWriter{ids: map[string]string{}, classes: map[string]boxStyle{}}
	if d.hasTooManyBoxesForText() {
		w.WriteString("flowchart LR\n")
	} else {
		w.WriteString("flowchart TB\n")
	}
	d.writeFrames(w)
	for _, a := range d.Arrows {
		w.writeIndentedLine(0, "%s %s %s", w.ids[a.From], styleOfEdgeKind(a.Kind).mermaid, w.ids[a.To])
	}
	for _, class := range slices.Sorted(maps.Keys(w.classes)) {
		w.writeIndentedLine(0, "classDef %s fill:%s,stroke:%s,color:%s", class, w.classes[class].fill, w.classes[class].border, textColor)
	}
	for i := range w.frames {
		w.writeIndentedLine(0, "style f%d fill:#88888810,stroke:#88888860", i+1) // the fill colour is translucent, so that it suits both light and dark pages
	}
	return w.String()
}

type mermaidWriter struct {
	sourceBuilder
	ids     map[string]string
	classes map[string]boxStyle
}

func (w *mermaidWriter) openFrame(depth int, title string) {
	w.frames++
	w.writeIndentedLine(depth, `subgraph f%d["%s"]`, w.frames, cmp.Or(escapeMermaidText(title), " "))
}

func (w *mermaidWriter) closeFrame(depth int) { w.writeIndentedLine(depth, "end") }

func (w *mermaidWriter) writeBox(depth int, b Box) {
	l := b.style()
	w.ids[b.ID], w.classes[l.class] = fmt.Sprintf("b%d", len(w.ids)+1), l
	label := cmp.Or(escapeMermaidText(b.Note), " ")
	if b.Title != "" {
		label = "<b>" + escapeMermaidText(b.Title) + "</b><br>" + label
	}
	w.writeIndentedLine(depth, `%s%s"%s"%s:::%s`, w.ids[b.ID], l.open, label, l.close, l.class)
}

// escapeMermaidText escapes everything except plain words as entities, because Mermaid interprets Markdown, HTML, formulas, icons, directives and even
// "direction LR" inside quotes.
func escapeMermaidText(text string) string {
	var out strings.Builder
	for i, r := range toPrintableLine(text) {
		if unicode.IsLetter(r) || unicode.IsDigit(r) || i > 0 && strings.ContainsRune(" ,-", r) {
			out.WriteRune(r)
		} else {
			fmt.Fprintf(&out, "#%d;", r)
		}
	}
	return strings.ReplaceAll(out.String(), "direction ", "direction#32;")
}
