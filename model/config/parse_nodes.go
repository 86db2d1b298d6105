package config

import (
	"fmt"
	"slices"
	"strconv"

	"github.com/hashicorp/hcl/v2"
	"github.com/hashicorp/hcl/v2/hclsyntax"

	"github.com/isonomia-mesh/isonomia/internal/text/suggest"
	"github.com/isonomia-mesh/isonomia/model/config/kind"
	"github.com/isonomia-mesh/isonomia/model/ids"
)

func (p *parser) node(b block) {
	checkName(p.rep, "node", b.name)
	n := &NodeDecl{Name: b.name.text, Properties: map[string]string{}, Containers: map[string]map[string]string{}, Range: b.at}
	c := p.read.content(b.body, shape("node", fmt.Sprintf("node %q", n.Name)))
	for _, x := range p.read.pairsOf(c.has("properties")) {
		if checkProperty(p.rep, x.key) {
			n.Properties[x.key.text] = x.value.text
		}
	}
	seen := map[string]hcl.Range{}
	for _, cb := range c.blocks {
		checkName(p.rep, "container", cb.name)
		settings := p.read.content(cb.body, shape("container", fmt.Sprintf("container %q", cb.name.text)))
		if firstOf(p.rep, seen, cb, fmt.Sprintf("container %q", cb.name.text)) {
			n.Containers[cb.name.text] = map[string]string{}
			for _, x := range p.read.pairsOf(settings.has("settings")) {
				checkSetting(p.rep, cb.name.text, x.key.text, x.key.at)
				n.Containers[cb.name.text][x.key.text] = x.value.text
			}
		}
	}
	if p.first(b, fmt.Sprintf("node %q", n.Name)) {
		p.nodes[n.Name] = n
		p.model.Nodes = append(p.model.Nodes, n)
	}
}

// ids reads the ranges of one resource. Missing ones stay as in DefaultIDs.
func (p *parser) ids(b block) {
	checkName(p.rep, "resource", b.name)
	highest := 1<<31 - 2
	if b.name.text == "ports" {
		highest = 65535
	}
	p.idBlocks = append(p.idBlocks, b.name)
	r := DefaultIDs(b.name.text)
	r.Range = b.at
	c := p.read.content(b.body, shape("ids", fmt.Sprintf("ids %q", b.name.text)))
	private, shared := rangeOf{what: "private", at: b.at, Range: r.Private}, rangeOf{what: "shared", at: b.at, Range: r.Shared}
	for _, x := range []*rangeOf{&private, &shared} {
		if text, ok := p.read.stringOf(c.has(x.what), "8000-8999"); ok {
			x.at = c.has(x.what).expr.Range()
			x.Range = idRange(p.rep, located{text, x.at}, highest)
		}
	}
	r.Private, r.Shared = private.Range, shared.Range
	apart(p.rep, private, shared)
	for _, x := range p.read.pairsOf(c.has("nodes")) {
		checkName(p.rep, "node", x.key)
		own := rangeOf{what: fmt.Sprintf("node %q", x.key.text), at: x.value.at, Range: idRange(p.rep, x.value, highest)}
		apart(p.rep, own, shared)
		if r.Nodes == nil {
			r.Nodes = map[string]ids.Range{}
		}
		r.Nodes[x.key.text] = own.Range
	}
	r.Assigned, r.Last, r.LastOn = p.read.numbersOf(c.has("assigned"), highest), p.read.intOf(c.has("last"), 1, highest, 0), p.read.numbersOf(c.has("last_on"), highest)
	if p.first(b, fmt.Sprintf("ids %q", b.name.text)) {
		p.model.IDs[b.name.text] = r
	}
}

// numbersOf reads a map of numbers from 1 to highest.
func (r *reader) numbersOf(a *attribute, highest int) (out map[string]int) {
	for _, x := range r.pairsOf(a) {
		n, err := strconv.Atoi(x.value.text)
		if err != nil || n < 1 || n > highest {
			r.rep.fail(x.value.at, fmt.Sprintf("Write a number from 1 to %d.", highest), "%q cannot be the number of %s", x.value.text, x.key.text)
		}
		if out == nil {
			out = map[string]int{}
		}
		out[x.key.text] = n
	}
	return out
}

// checkIDs verifies that each resource that a service asks for has a range. It also refuses an unused range whose name looks like a typo.
func checkIDs(p *parser) {
	usual, asked := []string{"gids", "ports", "uids"}, map[string]bool{}
	for _, name := range p.serviceNames() {
		d := p.services[name]
		for _, x := range d.ids {
			r := p.model.IDs[x.text]
			switch asked[x.text], d.IDs = true, append(d.IDs, x.text); {
			case x.text == "ports":
				p.rep.fail(x.at, `Write port "main" {} instead.`, "ports are requested with port blocks, not in ids")
			case x.text != "uids" && r.Shared == nil && r.Private == nil:
				p.rep.fail(x.at, fmt.Sprintf(`Add ids %q { shared = "100-199" } to the model.`, x.text), "the model defines no range of numbers for the ids %q", x.text)
			}
		}
		slices.Sort(d.IDs)
		d.IDs = slices.Compact(d.IDs)
	}
	for _, x := range p.idBlocks {
		if !asked[x.text] && !slices.Contains(usual, x.text) && suggest.Name(x.text, usual) != "" {
			p.rep.fail(x.at, suggest.WayOut(x.text, usual, ""), "there is no ids range %q", x.text)
		}
	}
}

// rangeOf is a range with its place: for a default one, that of the block.
type rangeOf struct {
	ids.Range
	what string
	at   hcl.Range
}

// apart refuses two ranges that share a number.
func apart(rep *Reporter, a, b rangeOf) {
	if !a.Overlaps(b.Range) {
		return
	}
	first, second := a, b
	if first.at.Start.Byte > second.at.Start.Byte {
		first, second = second, first
	}
	rep.add(Diagnostic{Summary: fmt.Sprintf("the ranges %s %v and %s %v overlap", a.what, a.Range, b.what, b.Range),
		Detail: "A shared number is reserved on every node, so it cannot also be in a private range.", Hint: "Change one of the two ranges. A range that the model does not set has its default value.",
		Subject: toRange(second.at), Related: []Range{Noted(first.at, "%s %v", first.what, first.Range)}})
}

// pins reads { SERVICE = [NODE ...] }. Only Compose can know whether the nodes are members.
func (p *parser) pins(a *attribute, d *Distribution) {
	ctx, ok := p.read.constant(a.expr, nil)
	if !ok {
		return
	}
	object, ok := p.read.object(a, "Write pin = { SERVICE = [NODE, ...] }.")
	if !ok {
		return
	}
	lists := map[string]hclsyntax.Expression{}
	for _, it := range object.Items {
		if v, diags := p.rep.evaluate(it.KeyExpr, ctx); !diags.HasErrors() {
			if name, ok := (item{value: v, at: it.KeyExpr.Range()}).text(&Reporter{}); ok && lists[name] == nil {
				lists[name] = it.ValueExpr
			}
		}
	}
	for _, it := range objectItems(object, ctx, p.rep) {
		d.PinRange[it.key] = it.keyAt
		d.Pin[it.key] = p.pinned(it, listItems(lists[it.key], ctx, need{"a list of node names", `Write the list in brackets: { SERVICE = ["m1", "m2"] }.`}, p.rep))
	}
}

func (p *parser) pinned(pin item, nodes []item) []string {
	var out []string
	if len(nodes) == 0 && kind.IsList(pin.value) {
		p.rep.fail(pin.at, "List the nodes on which the service may run, or remove the pin to let the service run on any node.", "service %q is pinned to no node", pin.key)
	}
	seen := map[string]hcl.Range{}
	for _, n := range nodes {
		name, ok := n.text(p.rep)
		if !ok || !checkName(p.rep, "node", located{name, n.at}) {
			continue
		}
		if before, twice := seen[name]; twice {
			p.rep.add(Diagnostic{Summary: fmt.Sprintf("service %q is pinned to node %q twice", pin.key, name), Hint: "List the node only once.",
				Subject: toRange(n.at), Related: []Range{Noted(before, "the first")}})
			continue
		}
		seen[name] = n.at
		out = append(out, name)
	}
	return out
}

// idRange parses a range. It reports a mistake and returns no range.
func idRange(rep *Reporter, s located, highest int) ids.Range {
	r, problem, hint := ids.Parse(s.text, highest)
	if problem != "" {
		rep.fail(s.at, hint, "%s", problem)
	}
	return r
}
