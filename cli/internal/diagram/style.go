package diagram

import (
	"fmt"
	"slices"
	"strings"
	"unicode"

	"github.com/isonomia-mesh/isonomia/cli/words"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// Relation says how a kind of edge is worded and drawn. The kinds differ without their colours, too.
type Relation struct {
	Kind                        api.EdgeKind
	Forward, Backward           string
	color, sample, dot, mermaid string
}

// Relations has all kinds of edges, in the order of a legend.
var Relations = []Relation{
	{api.EdgeDependsOn, "depends on", "needed by", "#6b6f7e", "──►", "", "-->"},
	{api.EdgeConnectsTo, "connects to", "reached by", "#1a62c6", "– –►", ", style=dashed", "-.->|connects to|"},
	{api.EdgeActivatesAfter, "starts after", "starts before", "#945500", "····▷", ", style=dotted, arrowhead=empty", "-.->|starts after|"},
	{api.EdgeContainer, "runs in", "hosts", "#0d8076", "━━◆", ", penwidth=2, arrowhead=diamond", "==>|runs in|"},
	{api.EdgeUses, "uses files of", "gives files to", "#b13587", "──○", ", arrowhead=odot", "--o|uses files of|"},
}

// relationOf takes a kind of a later release for a plain dependency.
func relationOf(kind api.EdgeKind) Relation {
	return Relations[max(0, slices.IndexFunc(Relations, func(r Relation) bool { return r.Kind == kind }))]
}

// Legend returns the relations that the diagram has.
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

// look says how a box is drawn.
type look struct {
	class, fill, border string
	dot                 string // a shape, and the attributes that it needs
	open, close         string // Mermaid's brackets
}

var looks = map[Shape]look{
	ShapeProgram: {"program", "#eeeffd", "#8689ec", "box", "(", ")"},
	ShapeData:    {"data", "#e4f5f2", "#3aa89d", "cylinder, labelloc=b", "[(", ")]"},
	ShapeJob:     {"job", "#fdf3df", "#d09a35", "note", "{{", "}}"},
	ShapePackage: {"files", "#fbecf6", "#d474b3", "box3d", "[[", "]]"},
	ShapeGroup:   {"group", "#eeeffd", "#8689ec", "tab", "[", "]"},
	ShapeRemark:  {"remark", frameFill, frameFill, "box", "(", ")"},
}

func (b Box) look() look {
	l := looks[b.Shape]
	switch {
	case b.Broken && b.Shape != ShapeRemark:
		l.class, l.fill, l.border = "broken", "#fdeaea", "#d9444b"
	case b.Outside:
		l.class, l.fill, l.border = "outside", "#ffffff", "#a4a7b4"
	}
	return l
}

// A box shows this much of a description.
const (
	summaryColumns = 30
	summaryLines   = 3
)

func (b Box) summary() []string {
	text := printable(b.Text)
	if text == "" {
		return nil
	}
	var lines []string
	for _, line := range words.Fold(text, summaryColumns) {
		for part := range slices.Chunk([]rune(line), summaryColumns) {
			lines = append(lines, string(part))
		}
	}
	if len(lines) > summaryLines {
		lines = lines[:summaryLines]
		lines[summaryLines-1] += "…"
	}
	return lines
}

// printable returns a text as one harmless line.
func printable(text string) string {
	return strings.Map(Harmless, strings.Join(strings.Fields(text), " "))
}

// Harmless replaces a character that markup forbids or that drives a terminal.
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

// nesting is a format that writes boxes inside frames.
type nesting interface {
	open(depth int, title string)
	box(depth int, b Box)
	close(depth int)
}

// nest writes the boxes frame by frame.
func (d Diagram) nest(w nesting) {
	if len(d.Boxes) == 0 {
		w.box(0, Box{ID: "empty", Note: "no services", Shape: ShapeRemark})
	}
	var open []string
	enter := func(frames []string) {
		for len(open) > len(frames) || !slices.Equal(open, frames[:len(open)]) {
			open = open[:len(open)-1]
			w.close(len(open))
		}
		for _, title := range frames[len(open):] {
			w.open(len(open), title)
			open = append(open, title)
		}
	}
	for _, b := range slices.SortedStableFunc(slices.Values(d.Boxes), func(a, b Box) int { return slices.Compare(a.Frames, b.Frames) }) {
		enter(b.Frames)
		w.box(len(open), b)
	}
	enter(nil)
}

// source collects the text of a diagram.
type source struct {
	strings.Builder
	frames int
}

func (s *source) linef(depth int, format string, args ...any) {
	fmt.Fprintf(s, strings.Repeat("  ", depth+1)+format+"\n", args...)
}

// crowded reports whether the diagram is too large for descriptions. It then runs from left to right, because boxes stack
// more tightly than they line up.
func (d Diagram) crowded() bool { return len(d.Boxes) > Readable }

// Readable is how many boxes people can take in at once.
const Readable = 30
