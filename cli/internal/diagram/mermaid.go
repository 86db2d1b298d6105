package diagram

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"unicode"
)

// Unless it is configured otherwise, Mermaid draws nothing beyond these limits.
const (
	MermaidMaxArrows = 500
	MermaidMaxText   = 50_000
)

// Mermaid returns the diagram as a flowchart. Its boxes are numbered, because names such as end are keywords. They have no
// descriptions, because Mermaid has no small print.
func (d Diagram) Mermaid() string {
	w := &mermaidWriter{ids: map[string]string{}, classes: map[string]look{}}
	if d.crowded() {
		w.WriteString("flowchart LR\n")
	} else {
		w.WriteString("flowchart TB\n")
	}
	d.nest(w)
	for _, a := range d.Arrows {
		w.linef(0, "%s %s %s", w.ids[a.From], relationOf(a.Kind).mermaid, w.ids[a.To])
	}
	for _, class := range slices.Sorted(maps.Keys(w.classes)) {
		w.linef(0, "classDef %s fill:%s,stroke:%s,color:%s", class, w.classes[class].fill, w.classes[class].border, textColor)
	}
	for i := range w.frames {
		w.linef(0, "style f%d fill:#88888810,stroke:#88888860", i+1) // translucent, for light and dark pages
	}
	return w.String()
}

type mermaidWriter struct {
	source
	ids     map[string]string
	classes map[string]look
}

func (w *mermaidWriter) open(depth int, title string) {
	w.frames++
	w.linef(depth, `subgraph f%d["%s"]`, w.frames, cmp.Or(mermaidText(title), " "))
}

func (w *mermaidWriter) close(depth int) { w.linef(depth, "end") }

func (w *mermaidWriter) box(depth int, b Box) {
	l := b.look()
	w.ids[b.ID], w.classes[l.class] = fmt.Sprintf("b%d", len(w.ids)+1), l
	label := cmp.Or(mermaidText(b.Note), " ")
	if b.Title != "" {
		label = "<b>" + mermaidText(b.Title) + "</b><br>" + label
	}
	w.linef(depth, `%s%s"%s"%s:::%s`, w.ids[b.ID], l.open, label, l.close, l.class)
}

// mermaidText writes all but plain words as entities. Mermaid finds Markdown, HTML, formulas, icons, directives and even
// "direction LR" inside quotes.
func mermaidText(text string) string {
	var out strings.Builder
	for i, r := range printable(text) {
		if unicode.IsLetter(r) || unicode.IsDigit(r) || i > 0 && strings.ContainsRune(" ,-", r) {
			out.WriteRune(r)
		} else {
			fmt.Fprintf(&out, "#%d;", r)
		}
	}
	return strings.ReplaceAll(out.String(), "direction ", "direction#32;")
}
