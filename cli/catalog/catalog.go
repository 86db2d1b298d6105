// Package catalog renders the documentation of a system's services as one self-contained HTML file. The entries are plain HTML. An embedded script
// lays out the diagrams, so Graphviz is not needed.
package catalog

import (
	"cmp"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"html"
	"slices"
	"strings"

	"github.com/isonomia-mesh/isonomia/cli/diagram"
	"github.com/isonomia-mesh/isonomia/internal/text/words"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/dashboard"
)

// HTML returns the page that documents the services in g. The same input always gives the same bytes.
func HTML(g api.Graph, assets dashboard.CatalogAssets) string {
	p := newHTMLPage(g)
	p.writeHead(assets)
	p.printf(`<body data-folded="%v">`, p.overviewShowsOnlyGroups())
	p.writeTableOfContents(assets.Mark)
	p.printf(`<main>`)
	p.writeOverview()
	for _, group := range p.groups {
		p.writeGroupSection(group)
	}
	p.writeMachines()
	p.printf(`</main><template data-licenses="">%s</template>`, assets.Licenses)
	p.printf(`<script type="module">%s</script></body></html>`, trustedHTML(assets.Script))
	return p.out.String()
}

// htmlPage builds the HTML document. A service's diagram ID is also its anchor; all other anchors contain a dot, so they cannot clash.
type htmlPage struct {
	out     strings.Builder
	graph   api.Graph
	groups  []string                      // the names of the service groups, sorted, with the unnamed group last
	members map[string][]api.GraphService // the services, by group name
	edges   map[string][]api.GraphEdge    // each service's incoming and outgoing edges
}

func newHTMLPage(g api.Graph) *htmlPage {
	p := &htmlPage{graph: g, members: map[string][]api.GraphService{}, edges: map[string][]api.GraphEdge{}}
	for _, s := range g.Services {
		p.members[s.Group] = append(p.members[s.Group], s)
	}
	if p.groups = state.SortedKeys(p.members); len(p.members[""]) > 0 {
		p.groups = append(p.groups[1:], "")
	}
	for _, e := range g.Edges {
		for _, end := range slices.Compact([]string{e.From, e.To}) {
			p.edges[end] = append(p.edges[end], e)
		}
	}
	return p
}

// trustedHTML is markup that comes from this program, and that printf does not escape.
type trustedHTML string

// printf writes a line of HTML. It escapes all arguments except trustedHTML.
func (p *htmlPage) printf(markup string, args ...any) {
	for i, arg := range args {
		if _, ok := arg.(trustedHTML); !ok {
			args[i] = html.EscapeString(strings.Map(diagram.Harmless, fmt.Sprint(arg)))
		}
	}
	fmt.Fprintf(&p.out, markup+"\n", args...)
}

func (p *htmlPage) writeHead(assets dashboard.CatalogAssets) {
	sum := sha256.Sum256([]byte(assets.Script))
	p.printf(`<!doctype html><html lang="en"><head><meta charset="utf-8"/>`)
	p.printf(`<meta name="viewport" content="width=device-width, initial-scale=1"/>`)
	p.printf(`<meta http-equiv="Content-Security-Policy" content="default-src 'none'; script-src 'sha256-%s' data:; style-src 'unsafe-inline'; font-src data:; img-src data:"/>`,
		base64.StdEncoding.EncodeToString(sum[:]))
	p.printf(`<title>%s: catalogue of services</title><link rel="icon" href="%s"/>`, p.graph.System, assets.Mark)
	p.printf(`<style>%s</style></head>`, trustedHTML(assets.Style))
}

func (p *htmlPage) writeTableOfContents(mark string) {
	p.printf(`<nav aria-label="Contents"><a class="brand" href="#page.top"><img src="%s" alt=""/>%s</a>`, mark, p.graph.System)
	if len(p.groups) > 0 {
		p.printf(`<input type="search" placeholder="Find a service" aria-label="Find a service" hidden=""/>`)
	}
	for _, group := range p.groups {
		p.printf(`<div class="contents"><a class="heading" href="#%s">%s</a>`, diagram.GroupID(group), p.groupTitle(group))
		for _, s := range p.members[group] {
			p.writeServiceLink(s)
		}
		p.printf(`</div>`)
	}
	if p.hasInstances() {
		p.printf(`<div class="contents"><a class="heading" href="#page.machines">Machines</a></div>`)
	}
	p.printf(`</nav>`)
}

func (p *htmlPage) writeServiceLink(s api.GraphService) {
	p.printf(`<a href="#%s" data-shape="%s">%s</a>`, diagram.ServiceID(s.Name), diagram.ShapeOf(s), s.Name)
}

func (p *htmlPage) groupTitle(group string) string {
	if group == "" && len(p.groups) == 1 {
		return "Services"
	}
	return diagram.GroupTitle(group)
}

// overviewShowsOnlyGroups reports whether the overview diagram shows only groups, each of which then gets its own diagram.
func (p *htmlPage) overviewShowsOnlyGroups() bool {
	return len(p.graph.Services) > diagram.Readable && len(p.groups) > 1
}

func (p *htmlPage) hasInstances() bool {
	return slices.ContainsFunc(p.graph.Services, func(s api.GraphService) bool { return len(s.Instances) > 0 })
}

func (p *htmlPage) writeOverview() {
	g, origin := p.graph, "as its model describes it"
	if g.Generation > 0 {
		origin = fmt.Sprintf("as deployed in generation %d", g.Generation)
	}
	p.printf(`<header id="page.top"><p class="kicker">Catalogue of services</p><h1>%s</h1>`, g.System)
	if len(g.Services) == 0 {
		p.printf(`</header><p class="nothing">This system has no services. To describe a model that is not deployed, name its directory.</p>`)
		return
	}
	p.printf(`<p>%s and %s, %s.</p></header>`, words.Count(len(g.Services), "service"), words.Count(len(g.Edges), "relation"), origin)
	p.printf(`<p class="nothing" role="status"></p><noscript><p class="nothing">The pictures need JavaScript.</p></noscript>`)
	p.printf(`<figure class="matches" data-diagram="%s" hidden=""></figure>`, diagramJSON(diagram.ByDependency(g))) // a hidden full diagram, which the search box uses
	if p.overviewShowsOnlyGroups() {
		p.writeDiagram(diagram.ByGroup(g))
	} else {
		p.writeDiagram(diagram.ByDependency(g))
	}
}

func diagramJSON(d diagram.Diagram) string {
	data, _ := json.Marshal(d) // marshalling these plain structs cannot fail
	return string(data)
}

func (p *htmlPage) writeDiagram(d diagram.Diagram) {
	p.printf(`<figure data-diagram="%s" hidden=""><figcaption>`, diagramJSON(d))
	for _, r := range d.Legend() {
		p.printf(`<span data-kind="%s">%s</span>`, r.Kind, r.Forward)
	}
	p.printf(`</figcaption></figure>`)
}

func (p *htmlPage) writeGroupSection(group string) {
	p.printf(`<section id="%s"><h2>%s <small>%s</small></h2>`, diagram.GroupID(group), p.groupTitle(group), words.Count(len(p.members[group]), "service"))
	if p.overviewShowsOnlyGroups() {
		p.writeDiagram(diagram.OfGroup(p.graph, group))
	}
	for _, s := range p.members[group] {
		p.writeServiceEntry(s)
	}
	p.printf(`</section>`)
}

func (p *htmlPage) writeServiceEntry(s api.GraphService) {
	p.printf(`<article id="%[1]s" data-shape="%[2]s"><div class="about"><h3><a href="#%[1]s">%[3]s</a> <small>%[4]s</small></h3>`,
		diagram.ServiceID(s.Name), diagram.ShapeOf(s), diagram.Title(s), cmp.Or(s.ShownType, s.Type))
	if s.Obsolete {
		s.Description = "The service is no longer in the model."
	}
	if s.Description != "" {
		p.printf(`<p dir="auto">%s</p>`, s.Description)
	}
	p.writeRelations(s.Name)
	p.printf(`</div><dl class="attributes">`)
	for _, a := range s.Attributes {
		p.printf(`<dt>%s</dt><dd>%s</dd>`, a.Name, a.Value)
	}
	p.printf(`</dl>`)
	for _, r := range diagram.OnePerNode(s) {
		facts := []string{r.Phase}
		if n := diagram.CountOn(s, r.Node); n > 1 {
			facts = append(facts, words.Count(n, "instance"))
		}
		for _, name := range state.SortedKeys(r.Ports) {
			facts = append(facts, fmt.Sprintf("%s %d", name, r.Ports[name]))
		}
		p.printf(`<p class="instance"><a href="#node.%s">on %s</a> <span>%s</span> <span class="reasons">%s</span></p>`,
			diagram.ServiceID(r.Node), r.Node, strings.Join(facts, " · "), strings.Join(r.Reasons, "; "))
	}
	p.printf(`</article>`)
}

func (p *htmlPage) writeRelations(service string) {
	needs, neededBy := map[api.EdgeKind][]relatedService{}, map[api.EdgeKind][]relatedService{}
	for _, e := range p.edges[service] {
		if e.From == service {
			needs[e.Kind] = append(needs[e.Kind], relatedService{e.To, e.Aliases})
		} else {
			neededBy[e.Kind] = append(neededBy[e.Kind], relatedService{name: e.From})
		}
	}
	p.printf(`<dl>`)
	for _, r := range diagram.Relations {
		p.writeRelatedServices(r.Forward, needs[r.Kind])
	}
	for _, r := range diagram.Relations {
		p.writeRelatedServices(r.Backward, neededBy[r.Kind])
	}
	p.printf(`</dl>`)
}

type relatedService struct {
	name    string
	aliases []string
}

func (p *htmlPage) writeRelatedServices(relation string, list []relatedService) {
	if len(list) == 0 {
		return
	}
	p.printf(`<dt>%s</dt><dd class="chips">`, relation)
	for _, n := range list {
		p.printf(`<a href="#%s">%s`, diagram.ServiceID(n.name), n.name)
		if len(n.aliases) > 0 {
			p.printf(`<small>as %s</small>`, strings.Join(n.aliases, ", "))
		}
		p.printf(`</a>`)
	}
	p.printf(`</dd>`)
}

func (p *htmlPage) writeMachines() {
	if !p.hasInstances() {
		return
	}
	on := map[string][]api.GraphService{}
	for _, s := range p.graph.Services {
		for _, r := range diagram.OnePerNode(s) {
			on[r.Node] = append(on[r.Node], s)
		}
	}
	p.printf(`<section id="page.machines"><h2>Machines</h2><div class="machines">`)
	for _, n := range p.graph.Nodes {
		p.printf(`<div id="node.%s"><h3>%s <small>%s</small></h3><p class="chips">`, diagram.ServiceID(n.Name), diagram.NodeTitle(n), words.Count(len(on[n.Name]), "service"))
		for _, s := range on[n.Name] {
			p.writeServiceLink(s)
		}
		p.printf(`</p></div>`)
	}
	p.printf(`</div></section>`)
}
