package catalog

import (
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"

	"golang.org/x/net/html"

	"github.com/isonomia-mesh/isonomia/cli/diagram"
	"github.com/isonomia-mesh/isonomia/internal/testkit"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/dashboard"
)

// parsed is a catalogue as a browser reads it.
type parsed struct {
	markup, texts []string // markup: the names of elements and attributes
	pictures      []diagram.Diagram
}

// parse also checks that each link and each box leads to exactly one entry.
func parse(t *testing.T, g api.Graph) (p parsed) {
	t.Helper()
	root, err := html.Parse(strings.NewReader(HTML(g, dashboard.CatalogAssets{})))
	testkit.Check(t, err)
	anchors, links := map[string]int{}, []string{}
	for n := range root.Descendants() {
		if n.Type != html.TextNode {
			p.markup = append(p.markup, n.Data)
		} else if text := strings.TrimSpace(n.Data); text != "" {
			p.texts = append(p.texts, text)
		}
		for _, a := range n.Attr {
			switch p.markup = append(p.markup, a.Key); {
			case a.Key == "id":
				anchors["#"+a.Val]++
			case a.Key == "href" && n.Data == "a":
				links = append(links, a.Val)
			case a.Key == "data-diagram":
				var d diagram.Diagram
				testkit.Check(t, json.Unmarshal([]byte(a.Val), &d))
				p.pictures = append(p.pictures, d)
				for _, b := range d.Boxes {
					links = append(links, "#"+b.ID)
				}
			}
		}
	}
	for _, link := range links {
		if anchors[link] != 1 {
			t.Errorf("%s has %d targets", link, anchors[link])
		}
	}
	return p
}

func FuzzTextStaysText(f *testing.F) {
	for _, text := range []string{`"'></p></title><script>alert(1)</script><!--`, "&amp; %s \\ Grüße\n世界", "\x00\r\x1b\xff\u0085"} {
		f.Add(text)
	}
	everywhere := func(s string) api.Graph {
		return api.Graph{System: s, Nodes: []api.GraphNode{{Name: s}}, Edges: []api.GraphEdge{{From: s, To: s, Kind: api.EdgeConnectsTo, Aliases: []string{s}}},
			Services: []api.GraphService{{Name: s, Type: s, Description: "about " + s, Group: s, Attributes: []api.GraphAttribute{{Name: s, Value: s}},
				Instances: []api.GraphInstance{{Node: s, Phase: s, Ports: map[string]int{s: 1}, Reasons: []string{s}}}}}}
	}
	f.Fuzz(func(t *testing.T, text string) {
		text += "."
		got := parse(t, everywhere(text))
		if !slices.Equal(got.markup, parse(t, everywhere("plain")).markup) {
			t.Errorf("the text became markup: %q", got.markup)
		}
		if !slices.Contains(got.texts, "about "+strings.Map(diagram.Harmless, text)) {
			t.Errorf("the description is not among %q", got.texts)
		}
	})
}

func TestEntriesAndPictures(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		services, pictures int
		text               string
	}{
		{0, 0, "This system has no services."},
		{diagram.Readable, 2, "s1 process depends on s0 as db needed by s2"},
		{diagram.Readable + 1, 5, "Other services 11 services"},
	} {
		var g api.Graph
		for i := range c.services {
			g.Services = append(g.Services, api.GraphService{Name: fmt.Sprint("s", i), Type: "process", Group: []string{"", "A", "A/B"}[i%3]})
			if i > 0 {
				g.Edges = append(g.Edges, api.GraphEdge{From: g.Services[i].Name, To: g.Services[i-1].Name, Kind: api.EdgeDependsOn, Aliases: []string{"db"}})
			}
		}
		if got := parse(t, g); len(got.pictures) != c.pictures || !strings.Contains(strings.Join(got.texts, " "), c.text) {
			t.Errorf("want %+v; got %d pictures and %q", c, len(got.pictures), got.texts)
		}
	}
}

func TestLoadsNothingElse(t *testing.T) {
	t.Parallel()
	assets, err := dashboard.Catalog()
	testkit.Check(t, err)
	references := regexp.MustCompile(`(?:url\(|@import |import .* from |src=|href=)"?([^"]{1,30})`).FindAllStringSubmatch(HTML(api.Graph{}, assets), -1)
	if len(references) < 3 {
		t.Errorf("the font, the layout library or the logo is missing: %q", references)
	}
	for _, r := range references {
		if !strings.HasPrefix(r[1], "data:") && !strings.HasPrefix(r[1], "#") {
			t.Errorf("the page refers to %s", r[1])
		}
	}
}
