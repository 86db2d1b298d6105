package diagram

import (
	"bytes"
	"encoding/xml"
	"fmt"
	"io"
	"math/rand/v2"
	"os/exec"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// outline writes frames as brackets.
type outline struct{ parts []string }

func (o *outline) openFrame(_ int, title string) { o.parts = append(o.parts, title+"[") }
func (o *outline) writeBox(_ int, b Box)         { o.parts = append(o.parts, b.ID+"("+b.Note+")") }
func (o *outline) closeFrame(int)                { o.parts = append(o.parts, "]") }

func TestViews(t *testing.T) {
	t.Parallel()
	g := api.Graph{
		Services: []api.GraphService{
			{Name: "api", Type: "p", Group: "A/B", Instances: []api.GraphInstance{{Node: "n1", Obsolete: true}, {Node: "n1", Phase: "failed"}, {Node: "n2"}}},
			{Name: "db", Type: "p", Group: "AB"},
			{Name: "log", Type: "p"},
			{Name: "web", Type: "p", Group: "A", Instances: []api.GraphInstance{{Node: "n1"}}},
		},
		Edges: []api.GraphEdge{{From: "api", To: "api", All: true}, {From: "web", To: "api"}, {From: "web", To: "db"}},
		Nodes: []api.GraphNode{{Name: "n1"}, {Name: "n2"}, {Name: "n3", Down: true}},
	}
	for want, d := range map[string]Diagram{
		"log(p) A[ web(p) B[ api(p × 2, failed) ] ] AB[ db(p) ] api>api web>api web>db":        ByDependency(g),
		"group.AB(1 service) A[ web(p) B[ api(p × 2, failed) ] ] api>api web>api web>group.AB": OfGroup(g, "A"),
		"log(p)":             OfGroup(g, ""),
		"empty(no services)": OfGroup(g, "C"),
		"group.A_2fB(1 service) group.AB(1 service) group.(1 service) group.A(1 service) " +
			"group.A>group.A_2fB group.A>group.AB": ByGroup(g),
		"n1[ api@n1(p, failed) web@n1(p) ] n2[ api@n2(p) ] n3 (down)[ @n3(no services) ] not placed[ db@(p) log@(p) ] " +
			"api@n1>api@n1 api@n1>api@n2 api@n2>api@n1 api@n2>api@n2 web@n1>api@n1 web@n1>db@": ByMachine(g),
	} {
		var o outline
		d.writeFrames(&o)
		for _, a := range d.Arrows {
			o.parts = append(o.parts, a.From+">"+a.To)
		}
		if got := strings.Join(o.parts, " "); got != want {
			t.Errorf("got  %s\nwant %s", got, want)
		}
	}
}

var awkward = []string{"end", "graph", "node", "", `"]; a -> b ["`, `\N \G \n \\ \`, "a\nb\r\x00\x1b\xff\uffff", "<b>&amp;&x;&#60;</b>]]>", "]",
	"Grüße 世界", "%%{init: {}}%% #35; `*a*` $$x$$", "direction LR"}

// everywhere returns a diagram that has a text in each place that takes one.
func everywhere(text string) Diagram {
	d := ByDependency(api.Graph{System: text, Services: []api.GraphService{{Name: text, Type: text, Description: text}}})
	d.Boxes[0].Frames = []string{text}
	return d
}

// drawn returns the texts in the picture that Graphviz makes, and the picture.
func drawn(t *testing.T, d Diagram) (texts []string, svg string) {
	t.Helper()
	if _, err := exec.LookPath("dot"); err != nil {
		testkit.Missing(t, "Graphviz: %v", err)
	}
	var said bytes.Buffer
	cmd := exec.CommandContext(t.Context(), "dot", "-Tsvg")
	cmd.Stdin, cmd.Stderr = strings.NewReader(d.Dot()), &said
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%v: %s\n%s", err, &said, d.Dot())
	}
	for dec := xml.NewDecoder(bytes.NewReader(out)); ; {
		token, err := dec.Token()
		if start, ok := token.(xml.StartElement); ok && start.Name.Local == "text" {
			texts = append(texts, "")
			err = dec.DecodeElement(&texts[len(texts)-1], &start)
		}
		if err == io.EOF {
			return texts, string(out)
		} else if err != nil {
			t.Fatalf("%v in\n%s", err, out)
		}
	}
}

func FuzzDot_Long(f *testing.F) {
	for _, text := range awkward {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		text = text[:min(len(text), 200)] // no name or group is longer
		d := everywhere(text)
		var want []string
		if shown := toPrintableLine(text); shown != "" {
			want = append(slices.Repeat([]string{shown}, 4), d.Boxes[0].descriptionLines()...)
		}
		got, _ := drawn(t, d)
		if diff := cmp.Diff(want, got); diff != "" {
			t.Errorf("-want +got:\n%s", diff)
		}
	})
}

// FuzzLayout_Long has Graphviz draw each view of a random system: some of its options fail on some structures.
func FuzzLayout_Long(f *testing.F) {
	f.Add(uint64(1), uint8(0), false)
	f.Add(uint64(2), uint8(Readable+10), false)
	f.Add(uint64(3), uint8(Readable+10), true)
	f.Fuzz(func(t *testing.T, seed uint64, size uint8, grouped bool) {
		random := rand.New(rand.NewPCG(seed, 0))
		g := api.Graph{Nodes: []api.GraphNode{{Name: "n1"}, {Name: "n2"}, {Name: "n3"}}}
		for i := range size % (2 * Readable) {
			s := api.GraphService{Name: fmt.Sprint("s", i), Instances: []api.GraphInstance{{Node: g.Nodes[random.IntN(3)].Name}}}
			if grouped {
				s.Group = []string{"", "A", "A/B", "C"}[random.IntN(4)]
			}
			g.Services = append(g.Services, s)
		}
		anyService := func() string { return g.Services[random.IntN(len(g.Services))].Name }
		for range g.Services {
			g.Edges = append(g.Edges, api.GraphEdge{From: anyService(), To: anyService(), Kind: Relations[random.IntN(len(Relations))].Kind})
		}
		for _, d := range []Diagram{ByDependency(g), ByMachine(g), ByGroup(g)} {
			_, svg := drawn(t, d)
			if boxes, arrows := strings.Count(svg, `id="node`), strings.Count(svg, `id="edge`); boxes != max(1, len(d.Boxes)) || arrows != len(d.Arrows) {
				t.Errorf("%d boxes and %d arrows were drawn of\n%s", boxes, arrows, d.Dot())
			}
		}
	})
}

func FuzzMermaid(f *testing.F) {
	for _, text := range awkward {
		f.Add(text)
	}
	const inert = `(?:[\pL\p{Nd} ,-]|#\d+;)`
	chart := regexp.MustCompile(`^flowchart TB\n  subgraph f1\["(` + inert + `+)"\]\n    b1\("(?:` + inert + `|</?(?:b|br)>)+"\):::program\n  end\n  classDef .*\n  style .*\n$`)
	entity := regexp.MustCompile(`#\d+;`)
	f.Fuzz(func(t *testing.T, text string) {
		got := everywhere(text).Mermaid()
		match := chart.FindStringSubmatch(got)
		if match == nil || strings.Contains(got, "direction ") {
			t.Fatalf("the text became syntax:\n%s", got)
		}
		shown := entity.ReplaceAllStringFunc(strings.TrimSpace(match[1]), func(e string) string {
			code, _ := strconv.Atoi(strings.Trim(e, "#;"))
			return string(rune(code))
		})
		if shown != toPrintableLine(text) {
			t.Errorf("%q is shown as %q", text, shown)
		}
	})
}

func TestKindsAreToldApart_Long(t *testing.T) {
	t.Parallel()
	d := Diagram{Boxes: []Box{{ID: "a", Shape: ShapeProgram}, {ID: "b", Shape: ShapeData}}}
	styles := map[string]bool{}
	for _, r := range Relations {
		d.Arrows = append(d.Arrows, Arrow{"a", "b", r.Kind})
		styles[r.dot], styles[r.mermaid] = true, true
	}
	if len(styles) != 2*len(Relations) {
		t.Errorf("two kinds look the same: %v", styles)
	}
	texts, svg := drawn(t, d)
	for _, r := range Relations {
		if !slices.Contains(texts, r.sample+" "+r.Forward) || !strings.Contains(svg, fmt.Sprintf("stroke=%q", r.color)) || !strings.Contains(d.Mermaid(), "b1 "+r.mermaid+" b2") {
			t.Errorf("%s is not drawn, or not in the legend %q", r.Kind, texts)
		}
	}
}
