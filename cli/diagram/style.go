package diagram

import (
	"fmt"
	"slices"
	"strings"
	"unicode"

	"github.com/isonomia-mesh/isonomia/internal/text/words"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// Relation defines the wording and line style for one kind of edge. The styles can be told apart even without colour.
type Relation struct {
	Kind                        api.EdgeKind
	Forward, Backward           string
	color, sample, dot, mermaid string
}

// Relations lists all kinds of edges, in the order in which a legend shows them.
var Relations = []Relation{
	{api.EdgeDependsOn, "depends on", "needed by", "#6b6f7e", "──►", "", "-->"},
	{api.EdgeConnectsTo, "connects to", "reached by", "#1a62c6", "– –►", ", style=dashed", "-.->|connects to|"},
	{api.EdgeActivatesAfter, "starts after", "starts before", "#945500", "····▷", ", style=dotted, arrowhead=empty", "-.->|starts after|"},
	{api.EdgeContainer, "runs in", "hosts", "#0d8076", "━━◆", ", penwidth=2, arrowhead=diamond", "==>|runs in|"},
	{api.EdgeUses, "uses files of", "gives files to", "#b13587", "──○", ", arrowhead=odot", "--o|uses files of|"},
}

// styleOfEdgeKind returns the style of an edge kind. An unknown kind, from a later release, is drawn as a plain dependency.
func styleOfEdgeKind(kind api.EdgeKind) Relation {
	return Relations[max(0, slices.IndexFunc(Relations, func(r Relation) bool { return r.Kind == kind }))]
}

// Legend returns the kinds of edges that occur in the diagram.
func (d Diagram) Legend() []Relation {
	return slices.DeleteFunc(slices.Clone(Relations), func(r Relation) bool {
		return !slices.ContainsFunc(d.Arrows, func(a Arrow) bool { return a.Kind == r.Kind })
	})
}

const (
	textColor   = "#1a1b21"
	mutedColor  = "#5e616d"
	frameFill   = "#f7f7f9"
	frameBorder = "#d2d3da"
)

type boxStyle struct {
	class, fill, border string
	dot                 string // the Graphviz shape, with any attributes that it needs
	open, close         string // the brackets that select the shape in Mermaid
}

var boxStyles = map[Shape]boxStyle{
	ShapeProgram: {"program", "#eeeffd", "#8689ec", "box", "(", ")"},
	ShapeData:    {"data", "#e4f5f2", "#3aa89d", "cylinder, labelloc=b", "[(", ")]"},
	ShapeJob:     {"job", "#fdf3df", "#d09a35", "note", "{{", "}}"},
	ShapePackage: {"files", "#fbecf6", "#d474b3", "box3d", "[[", "]]"},
	ShapeGroup:   {"group", "#eeeffd", "#8689ec", "tab", "[", "]"},
	ShapeRemark:  {"remark", frameFill, frameFill, "box", "(", ")"},
}

func (b Box) style() boxStyle {
	l := boxStyles[b.Shape]
	switch {
	case b.Broken && b.Shape != ShapeRemark:
		l.class, l.fill, l.border = "broken", "#fdeaea", "#d9444b"
	case b.Outside:
		l.class, l.fill, l.border = "outside", "#ffffff", "#a4a7b4"
	}
	return l
}

// Limits on the part of a service's description that its box shows: characters per line, and lines.
const (
	maxDescriptionColumns = 30
	maxDescriptionLines   = 3
)

func (b Box) descriptionLines() []string {
	text := toPrintableLine(b.Text)
	if text == "" {
		return nil
	}
	var lines []string
	for _, line := range words.Fold(text, maxDescriptionColumns) {
		for part := range slices.Chunk([]rune(line), maxDescriptionColumns) {
			lines = append(lines, string(part))
		}
	}
	if len(lines) > maxDescriptionLines {
		lines = lines[:maxDescriptionLines]
		lines[maxDescriptionLines-1] += "…"
	}
	return lines
}

// toPrintableLine returns text as a single line without control characters.
func toPrintableLine(text string) string {
	return strings.Map(Harmless, strings.Join(strings.Fields(text), " "))
}

// Harmless replaces a character that is invalid in markup, or that could control a terminal. It is meant for strings.Map.
func Harmless(r rune) rune {
	switch {
	case r == '\n':
	case unicode.IsControl(r) && unicode.IsSpace(r):
		return ' '
	case unicode.IsControl(r) || words.Drives(r) || unicode.Is(unicode.Noncharacter_Code_Point, r):
		return unicode.ReplacementChar
	}
	return r
}

type frameWriter interface {
	openFrame(depth int, title string)
	writeBox(depth int, b Box)
	closeFrame(depth int)
}

func (d Diagram) writeFrames(w frameWriter) {
	if len(d.Boxes) == 0 {
		w.writeBox(0, Box{ID: "empty", Note: "no services", Shape: ShapeRemark})
	}
	var open []string
	enter := func(frames []string) {
		for len(open) > len(frames) || !slices.Equal(open, frames[:len(open)]) {
			open = open[:len(open)-1]
			w.closeFrame(len(open))
		}
		for _, title := range frames[len(open):] {
			w.openFrame(len(open), title)
			open = append(open, title)
		}
	}
	for _, b := range slices.SortedStableFunc(slices.Values(d.Boxes), func(a, b Box) int { return slices.Compare(a.Frames, b.Frames) }) {
		enter(b.Frames)
		w.writeBox(len(open), b)
	}
	enter(nil)
}

// sourceBuilder collects a diagram's Graphviz or Mermaid source, and counts its frames.
type sourceBuilder struct {
	strings.Builder
	frames int
}

func (s *sourceBuilder) writeIndentedLine(depth int, format string, args ...any) {
	fmt.Fprintf(s, strings.Repeat("  ", depth+1)+format+"\n", args...)
}

// hasTooManyBoxesForText reports whether the diagram has too many boxes to show descriptions. It is then laid out from left to right, which is more compact.
func (d Diagram) hasTooManyBoxesForText() bool { return len(d.Boxes) > Readable }

// Readable is the largest number of boxes with which a diagram is still easy to read.
const Readable = 30
