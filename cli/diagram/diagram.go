// Package diagram turns the description of a system into boxes and arrows, and writes them for Graphviz and Mermaid.
// It does no layout.
package diagram

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/isonomia-mesh/isonomia/internal/text/words"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// Diagram is a set of boxes and arrows, without positions. The script in the HTML catalogue reads it as JSON.
type Diagram struct {
	Title  string  `json:"-"`
	Boxes  []Box   `json:"boxes"`
	Arrows []Arrow `json:"arrows"`
}

// Box is one node of a diagram: a service, an instance or a group of services.
type Box struct {
	ID      string   `json:"id"` // unique in the diagram, and safe in a quoted string or a URL without escaping
	Title   string   `json:"title"`
	Note    string   `json:"note"`
	Text    string   `json:"text"`
	Shape   Shape    `json:"shape"`
	Outside bool     `json:"outside"` // the box only shows the surroundings of the selected group, or its service is being removed
	Broken  bool     `json:"-"`
	Frames  []string `json:"-"` // the titles of the frames around the box, outermost first
}

// Shape is the kind of a box, which determines its outline and colour.
type Shape string

// The kinds of boxes: three kinds of service, a package of files, a group of services, and a plain remark.
const (
	ShapeProgram Shape = "program"
	ShapeData    Shape = "data"
	ShapeJob     Shape = "job"
	ShapePackage Shape = "package"
	ShapeGroup   Shape = "group"
	ShapeRemark  Shape = "remark"
)

// Arrow points from a box to a box that it depends on.
type Arrow struct {
	From string       `json:"from"`
	To   string       `json:"to"`
	Kind api.EdgeKind `json:"kind"`
}

// ServiceID returns the ID of a service's box. A valid service name is its own ID; other characters are escaped.
func ServiceID(name string) string {
	var id strings.Builder
	for _, c := range []byte(name) {
		if c == '-' || '0' <= c && c <= '9' || 'a' <= c && c <= 'z' || 'A' <= c && c <= 'Z' {
			id.WriteByte(c)
		} else {
			fmt.Fprintf(&id, "_%02x", c)
		}
	}
	return id.String()
}

// GroupID returns the ID of a group's box.
func GroupID(group string) string { return "group." + ServiceID(group) }

// GroupTitle returns the display name of a group of services.
func GroupTitle(group string) string {
	return cmp.Or(strings.ReplaceAll(group, "/", " / "), "Other services")
}

// ShapeOf returns the shape of a service's box.
func ShapeOf(s api.GraphService) Shape {
	switch {
	case s.Managed:
		return ShapeData
	case s.Type == types.Job:
		return ShapeJob
	case s.Type == types.Package:
		return ShapePackage
	}
	return ShapeProgram
}

// Title returns a service's name in a diagram. It drops a label's first word, such as "volume", because the type is shown below the title.
func Title(s api.GraphService) string {
	_, name, _ := strings.Cut(s.Label, " ")
	return cmp.Or(name, s.Label, s.Name)
}

func serviceBox(s api.GraphService) Box {
	b := Box{ID: ServiceID(s.Name), Title: Title(s), Note: cmp.Or(s.ShownType, s.Type), Text: s.Description, Shape: ShapeOf(s), Outside: s.Obsolete}
	if s.Group != "" {
		b.Frames = strings.Split(s.Group, "/")
	}
	current := slices.DeleteFunc(slices.Clone(s.Instances), func(r api.GraphInstance) bool { return r.Obsolete })
	if len(current) > 1 {
		b.Note += fmt.Sprintf(" × %d", len(current))
	}
	if b.Broken = slices.ContainsFunc(current, hasFailed); b.Broken {
		b.Note += ", failed"
	}
	return b
}

func hasFailed(r api.GraphInstance) bool { return r.Phase == string(state.Failed) }

func serviceToGroupBoxMapper(g api.Graph) func(api.GraphService) Box {
	sizes := map[string]int{}
	for _, s := range g.Services {
		sizes[s.Group]++
	}
	return func(s api.GraphService) Box {
		return Box{ID: GroupID(s.Group), Title: GroupTitle(s.Group), Note: words.Count(sizes[s.Group], "service"), Shape: ShapeGroup}
	}
}

// ByDependency returns a diagram with a box for each service, and a frame around each group.
func ByDependency(g api.Graph) Diagram { return buildDiagram(g, serviceBox) }

// ByGroup returns a diagram with one box for each group of services.
func ByGroup(g api.Graph) Diagram { return buildDiagram(g, serviceToGroupBoxMapper(g)) }

// OfGroup returns a diagram of the services in a group and its subgroups, plus a box for each other group that they are connected to. The diagram has
// no boxes if the group does not exist.
func OfGroup(g api.Graph, group string) Diagram {
	inside, connected, groupBox := map[string]bool{}, map[string]bool{}, serviceToGroupBoxMapper(g)
	for _, s := range g.Services {
		inside[s.Name] = strings.HasPrefix(s.Group+"/", group+"/")
	}
	g.Edges = slices.DeleteFunc(slices.Clone(g.Edges), func(e api.GraphEdge) bool { return !inside[e.From] && !inside[e.To] })
	for _, e := range g.Edges {
		connected[e.From], connected[e.To] = true, true
	}
	g.Services = slices.DeleteFunc(slices.Clone(g.Services), func(s api.GraphService) bool { return !inside[s.Name] && !connected[s.Name] })
	return buildDiagram(g, func(s api.GraphService) Box {
		if inside[s.Name] {
			return serviceBox(s)
		}
		b := groupBox(s)
		b.Outside = true
		return b
	})
}

// buildDiagram draws each service as the box that boxOf returns. Services that map to the same box share its arrows.
func buildDiagram(g api.Graph, boxOf func(api.GraphService) Box) Diagram {
	d, boxes, drawn := emptyDiagram(g), map[string]Box{}, map[string]bool{}
	for _, s := range g.Services {
		b := boxOf(s)
		if boxes[s.Name] = b; !drawn[b.ID] {
			d.Boxes, drawn[b.ID] = append(d.Boxes, b), true
		}
	}
	seen := map[Arrow]bool{}
	for _, e := range g.Edges {
		a := Arrow{boxes[e.From].ID, boxes[e.To].ID, e.Kind}
		if withinGroup := a.From == a.To && boxes[e.From].Shape == ShapeGroup; !seen[a] && !withinGroup {
			d.Arrows, seen[a] = append(d.Arrows, a), true
		}
	}
	return d
}

func emptyDiagram(g api.Graph) Diagram {
	d := Diagram{Title: g.System, Boxes: []Box{}, Arrows: []Arrow{}}
	if g.Generation > 0 {
		d.Title += fmt.Sprintf(", generation %d", g.Generation)
	}
	return d
}
