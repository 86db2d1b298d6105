package config

import (
	"fmt"
	"slices"
	"strings"

	"github.com/hashicorp/hcl/v2"
	"github.com/hashicorp/hcl/v2/hclsyntax"
	"github.com/zclconf/go-cty/cty"

	"github.com/isonomia-mesh/isonomia/internal/text/suggest"
	"github.com/isonomia-mesh/isonomia/model/config/kind"
	"github.com/isonomia-mesh/isonomia/model/config/limits"
	"github.com/isonomia-mesh/isonomia/model/plan/placement"
	"github.com/isonomia-mesh/isonomia/model/quantity"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// The parts of a model that decide where services go: constraint, resources and anti_affinity blocks of services, and
// the distribution.

const (
	maxConstraints = 50 // of one service, or of the distribution
	maxDimensions  = 20 // of resources of one service
)

// constraint reads a block of a service or of the distribution. distinct_property is a rule between the instances of a
// service, not a condition on one node.
func (r *reader) constraint(b block, name string) (k *Constraint, distinct string, c content) {
	c = r.content(b.body, shape(name, "constraint"))
	k = &Constraint{Range: b.at, Operator: OpEqual}
	var ways []*attribute
	for _, name := range []string{"attribute", "expression", "distinct_property"} {
		if a := c.has(name); a != nil {
			ways = append(ways, a)
		}
	}
	switch {
	case len(ways) == 0:
		r.rep.fail(b.at, `Add attribute = "zone" and value = "a", or expression = node.zone == "a", or distinct_property = "zone".`, "the constraint block has no condition")
		return nil, "", c
	case len(ways) > 1:
		r.rep.fail(ways[1].nameAt, "Write two constraints.", "constraint has both %s and %s", ways[0].name, ways[1].name)
		return nil, "", c
	}
	switch a := ways[0]; a.name {
	case "expression":
		r.refuseBeside(c, "expression", "operator", "value")
		if !r.checkNodeExpr(a) {
			return nil, "", c
		}
		k.Expr, k.Text = a.expr, strings.Join(strings.Fields(string(a.expr.Range().SliceBytes(r.src.Files[b.at.Filename]))), " ")
		return k, "", c
	case "distinct_property":
		r.refuseBeside(c, "distinct_property", "operator", "value")
		name, ok := r.attributeName(a)
		if !ok {
			return nil, "", c
		}
		return nil, name, c
	}
	return r.comparison(k, c), "", c
}

// refuseBeside refuses attributes that have no meaning beside another one.
func (r *reader) refuseBeside(c content, beside string, names ...string) {
	for _, name := range names {
		if a := c.has(name); a != nil {
			r.rep.fail(a.nameAt, "Remove this attribute.", "%s has no effect beside %s", name, beside)
		}
	}
}

// attributeName reads the name of an attribute of nodes.
func (r *reader) attributeName(a *attribute) (string, bool) {
	name, ok := r.stringOf(a, "zone")
	if !ok || !r.checkAttributeName(a, name) {
		return "", false
	}
	return name, true
}

func (r *reader) checkAttributeName(a *attribute, name string) bool {
	isValid := hclsyntax.ValidIdentifier(name)
	if !isValid {
		r.rep.fail(a.expr.Range(), `Write only the attribute's name, such as "zone". The form node.zone is for expressions.`, "%q cannot be an attribute of nodes", name)
	}
	return isValid
}

// comparison reads attribute, operator and value. Without an operator a list of values means "in".
func (r *reader) comparison(k *Constraint, c content) *Constraint {
	var ok bool
	if k.Attribute, ok = r.stringOf(c.has("attribute"), "zone"); !ok || k.Attribute != state.AttrRole && !r.checkAttributeName(c.has("attribute"), k.Attribute) {
		return nil
	}
	value := c.has("value")
	v, known := r.value(value)
	if value != nil && !known {
		return nil
	}
	if known && !v.IsNull() && kind.IsList(v) {
		k.Operator = OpIn
	}
	if op, ok := r.stringOf(c.has("operator"), "="); ok {
		if op == "==" {
			op = OpEqual
		}
		if !slices.Contains(operators(), op) {
			r.rep.fail(c.has("operator").expr.Range(), suggest.WayOut(op, operators(), ""), "there is no operator %q", op)
			return nil
		}
		k.Operator = op
	}
	return r.values(k, c, v)
}

func (r *reader) values(k *Constraint, c content, v cty.Value) *Constraint {
	value := c.has("value")
	k.Text = fmt.Sprintf("%s %s", k.Attribute, k.Operator)
	if k.Operator == OpSet || k.Operator == OpNotSet {
		r.refuseBeside(c, k.Operator, "value")
		return k
	}
	if value == nil {
		r.rep.fail(k.Range, `Add value = "...".`, "constraint on %s has no value", k.Attribute)
		return nil
	}
	items := []item{{value: v, at: value.expr.Range()}}
	if !v.IsNull() && kind.IsList(v) {
		items = elements(v, value.expr.Range())
	}
	for _, it := range items {
		text, ok := it.text(r.rep)
		if !ok {
			return nil
		}
		k.Values = append(k.Values, text)
	}
	numeric := slices.Contains([]string{OpLess, OpAtMost, OpMore, OpAtLeast}, k.Operator)
	isNoRole := func(text string) bool { return text != state.RoleManager && text != state.RoleWorker }
	switch {
	case k.Attribute == state.AttrRole && slices.ContainsFunc(k.Values, isNoRole): // with !=, a misspelled role would exclude nothing
		r.rep.fail(value.expr.Range(), "Write manager or worker.", "%s cannot be %q", k.Attribute, strings.Join(k.Values, ", "))
		return nil
	case len(k.Values) == 0:
		r.rep.fail(value.expr.Range(), "List at least one value.", "constraint on %s has an empty list", k.Attribute)
		return nil
	case len(k.Values) > 1 && k.Operator != OpIn && k.Operator != OpContains && k.Operator != OpNotEqual:
		r.rep.fail(value.expr.Range(), `Write operator = "in".`, "operator %q takes one value, not a list", k.Operator)
		return nil
	}
	if numeric {
		if _, err := quantity.Parse(k.Values[0]); err != nil {
			r.rep.fail(value.expr.Range(), `Write a number, or an amount as in "4GiB".`, "operator %q: %v", k.Operator, err)
			return nil
		}
	}
	k.Text += " " + strings.Join(k.Values, ", ")
	return k
}

// checkNodeExpr checks an expression that may refer only to node.
func (r *reader) checkNodeExpr(a *attribute) bool {
	before := r.rep.count()
	checkCalls(a.expr, r.rep)
	for _, t := range a.expr.Variables() {
		if root := stepsOf(t)[0]; root.name != "node" && !secretRoot(root, r.rep) && !namedRoot(root, r.rep) {
			r.rep.fail(root.at, `A constraint's expression may use node.ATTRIBUTE. Put a literal string in quotes.`, "%q is not known before a service is placed on a node", root.name)
		}
	}
	if r.rep.count() > before || !r.rep.within(limits.Expression(a.expr)) {
		return false
	}
	v, ok := ValueOf(a.expr, newContext(map[string]cty.Value{"node": cty.DynamicVal}), r.rep)
	if ok && v.Type() != cty.DynamicPseudoType && v.Type() != cty.Bool {
		r.wrong(a, v, "true or false", `node.zone == "a"`)
		return false
	}
	return ok
}

// serviceConstraint reads a constraint block of a service.
func (p *parser) serviceConstraint(d *serviceDecl, b block) {
	k, distinct, _ := p.read.constraint(b, "constraint")
	if k != nil {
		d.Constraints = append(d.Constraints, k)
	}
	if distinct != "" {
		d.Distinct = append(d.Distinct, distinct)
	}
	if len(d.Constraints)+len(d.Distinct) == maxConstraints+1 {
		p.rep.fail(b.at, "Combine several constraints into one expression.", "service %q has more than %d constraints", d.Name, maxConstraints)
	}
}

// resources reads how much an instance needs of its node's resources.
func (p *parser) resources(d *serviceDecl, b block) {
	c := p.read.content(b.body, shape("resources", "resources"))
	if len(c.attrs) > maxDimensions {
		p.rep.fail(b.at, "Leave out resources that are not scarce.", "resources of service %q have more than %d entries", d.Name, maxDimensions)
		return
	}
	for _, name := range state.SortedKeys(c.attrs) {
		a := c.attrs[name]
		v, ok := p.read.value(a)
		if !ok {
			continue
		}
		text, ok := item{value: v, at: a.expr.Range()}.text(p.rep)
		if !ok {
			continue
		}
		amount, err := quantity.Parse(text)
		switch {
		case name == state.AttrDiskFree:
			p.rep.fail(a.nameAt, "Write disk = ... to reserve a share of the node's whole disk. Or write a constraint on the space that must be free when the service is placed.", "%s changes as services use the disk, so it cannot be reserved in resources", name)
		case err != nil:
			p.rep.fail(a.expr.Range(), `Write a number, or an amount of bytes as in "512MiB".`, "%s: %v", name, err)
		case amount > 0:
			if d.Needs == nil {
				d.Needs = map[string]int64{}
			}
			d.Needs[name] = amount
		}
	}
}

// antiAffinity reads which services must not be near this one.
func (p *parser) antiAffinity(d *serviceDecl, b block) {
	c := p.read.content(b.body, shape("anti_affinity", "anti_affinity"))
	a := AntiAffinity{Range: b.at}
	if at := c.has("attribute"); at != nil {
		a.Attribute, _ = p.read.attributeName(at)
	}
	for _, s := range p.read.stringsOf(c.has("services"), nil) {
		a.Services = append(a.Services, s.text)
		d.apart = append(d.apart, s)
	}
	if c.has("services") == nil {
		p.rep.fail(b.at, `Add services = ["SERVICE"].`, "anti_affinity of service %q names no services", d.Name)
	}
	d.Apart = append(d.Apart, a)
	if len(d.Apart) == maxConstraints+1 {
		p.rep.fail(b.at, "Use fewer anti_affinity blocks, and list several services in each block.", "service %q has more than %d anti_affinity blocks", d.Name, maxConstraints)
	}
}

// Stickiness of a distribution: which services never leave the nodes on which they were deployed.
const (
	StickyNone     = ""         // a service moves if it cannot stay on its node
	StickyStateful = "stateful" // those with managed state stay or wait
	StickyAll      = "all"
)

func emptyDistribution() Distribution {
	return Distribution{Strategy: string(placement.Spread), Cost: "cost", Pin: map[string][]string{}, PinRange: map[string]hcl.Range{}}
}

func (p *parser) distribution(b block) {
	c := p.read.content(b.body, shape("distribution", "distribution"))
	d := emptyDistribution()
	d.Range = b.at
	before := p.rep.count()
	d.Strategy = p.read.oneOf(c.has("strategy"), placement.Strategies(), d.Strategy, "there is no strategy %q")
	d.HasStrategy = c.has("strategy") != nil
	wrong := d.HasStrategy && p.rep.count() > before // already reported
	d.Minimize = p.read.oneOf(c.has("minimize"), placement.Objectives(), "", "minimize cannot be %q")
	d.Sticky = p.read.oneOf(c.has("sticky"), []string{StickyStateful, StickyAll}, StickyNone, "sticky cannot be %q")
	d.MoveCost = p.read.intOf(c.has("move_cost"), 0, 1_000_000, 0)
	d.Moves = p.read.intOf(c.has("moves"), 1, 10_000, 0)
	if a := c.has("resource"); a != nil {
		d.Resource, _ = p.read.attributeName(a)
	}
	if a := c.has("cost"); a != nil {
		d.Cost, _ = p.read.attributeName(a)
	}
	bids := d.Strategy == string(placement.HighestBidder) || d.Strategy == string(placement.LowestBidder)
	for name, used := range map[string]bool{"resource": bids, "minimize": d.Strategy == string(placement.Optimal), "move_cost": d.Strategy == string(placement.Optimal)} {
		if a := c.has(name); a != nil && !used && !wrong {
			p.rep.fail(a.nameAt, "Remove this attribute, or choose a strategy that uses it.", "%s has no effect with strategy %q", name, d.Strategy)
		}
	}
	for _, x := range c.blocks {
		p.commonConstraint(x)
	}
	if a := c.has("pin"); a != nil {
		p.pins(a, &d)
	}
	if p.first(b, "distribution") {
		p.model.Distribution = d
	}
}

// oneOf reads a text that must be one of known.
func (r *reader) oneOf(a *attribute, known []string, otherwise, complaint string) string {
	s, ok := r.stringOf(a, known[0])
	if !ok {
		return otherwise
	}
	if !slices.Contains(known, s) {
		r.rep.fail(a.expr.Range(), suggest.WayOut(s, known, ""), complaint, s)
		return otherwise
	}
	return s
}

// common is a constraint of the distribution, for the services that it names, or all.
type common struct {
	constraint *Constraint
	distinct   string
	services   []located
	all        bool
}

func (p *parser) commonConstraint(b block) {
	k, distinct, c := p.read.constraint(b, "distribution constraint")
	if k != nil || distinct != "" {
		p.common = append(p.common, common{k, distinct, p.read.stringsOf(c.has("services"), nil), c.has("services") == nil})
	}
	if len(p.common) == maxConstraints+1 {
		p.rep.fail(b.at, "Combine several constraints into one expression.", "the distribution has more than %d constraints", maxConstraints)
	}
}

// checkPlacement checks the rules of placement that concern several blocks, and gives services the constraints of the
// distribution.
func (p *parser) checkPlacement() {
	for _, k := range p.common[:min(len(p.common), maxConstraints)] {
		named := map[string]bool{}
		for _, s := range k.services {
			named[s.text] = true
			if p.services[s.text] == nil {
				p.rep.fail(s.at, suggest.WayOut(s.text, p.serviceNames(), "Remove the name from the list."), "constraint names the service %q, which does not exist", s.text)
			}
		}
		for _, s := range p.model.Services {
			if !k.all && !named[s.Name] {
				continue
			}
			if k.constraint != nil {
				s.Constraints = append(s.Constraints, k.constraint)
			} else {
				s.Distinct = append(s.Distinct, k.distinct)
			}
		}
	}
	dimensions := map[string]bool{}
	for _, s := range p.model.Services {
		for name := range s.Needs {
			dimensions[name] = true
		}
		for _, a := range p.services[s.Name].apart {
			switch {
			case a.text == s.Name:
				p.rep.fail(a.at, `Instances of one service always run on different nodes. For different zones, write constraint { distinct_property = "zone" }.`, "anti_affinity of service %q names the service itself", s.Name)
			case p.services[a.text] == nil:
				p.rep.fail(a.at, suggest.WayOut(a.text, p.serviceNames(), "Remove the name from the list."), "anti_affinity names the service %q, which does not exist", a.text)
			}
		}
	}
	p.checkBidders(state.SortedKeys(dimensions))
}

// checkBidders finds the resource that bidders bid with.
func (p *parser) checkBidders(dimensions []string) {
	d := &p.model.Distribution
	bids := d.Strategy == string(placement.HighestBidder) || d.Strategy == string(placement.LowestBidder)
	switch {
	case !bids || len(p.model.Services) == 0:
	case d.Resource == "" && len(dimensions) == 1:
		d.Resource = dimensions[0]
	case d.Resource == "" && len(dimensions) == 0:
		p.rep.fail(d.Range, `Add resources { memory = "512MiB" } to services, or choose another strategy.`, "strategy %q needs to know what resources the services need", d.Strategy)
	case d.Resource == "":
		p.rep.fail(d.Range, fmt.Sprintf("Add resource = %q.", dimensions[0]), "strategy %q does not say which of the resources it compares", d.Strategy)
	case !slices.Contains(dimensions, d.Resource):
		p.rep.fail(d.Range, suggest.WayOut(d.Resource, dimensions, "Add a resources block to the services."), "no service needs the resource %q", d.Resource)
	}
}

// Constraint is a condition on the node of a service: on one attribute, or an expression.
type Constraint struct {
	Attribute string
	Operator  string // one of the Op constants
	Values    []string
	Expr      hcl.Expression // replaces the three fields above; it may use node.ATTRIBUTE
	Text      string         // as it is written, for people; two with one text are the same
	Range     hcl.Range
}

// Operators of constraints.
const (
	OpEqual    = "="
	OpNotEqual = "!="
	OpLess     = "<"
	OpAtMost   = "<="
	OpMore     = ">"
	OpAtLeast  = ">="
	OpIn       = "in"       // the attribute is one of the values
	OpContains = "contains" // the attribute, a list with commas between, has all of the values
	OpSet      = "is_set"
	OpNotSet   = "is_not_set"
)

// operators are all, in the order in which they are listed for people.
func operators() []string {
	return []string{OpEqual, OpNotEqual, OpLess, OpAtMost, OpMore, OpAtLeast, OpIn, OpContains, OpSet, OpNotSet}
}
