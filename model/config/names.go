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
	"github.com/isonomia-mesh/isonomia/model/config/syntax"
	"github.com/isonomia-mesh/isonomia/model/config/written"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// Limits on named values: each may be used thousands of times.
const (
	maxLocals     = 5000
	maxNamedValue = 64 << 10 // bytes of one value
	maxNamedNodes = 20_000   // parts of a local that is evaluated later, with the locals in it
	maxNamedDepth = 50_000   // parts inside each other, through all locals that refer to each other

	spreadSteps = 8 // of the budget, for the memory of one element that spread writes out
)

// named has the variables and locals of a model. An expression gets their values in place of var.NAME and local.NAME when
// it is read. So all that comes later knows only self, dep and node.
type named struct {
	read      *reader
	variables map[string]*variable
	locals    map[string]*localValue
	under     []string                  // locals that are being resolved, the outermost first
	filling   []string                  // templates that are being filled, the outermost first
	nodes     int                       // parts of the expression that is being put together
	seenFrom  string                    // if set, only self is replaced, by dep.ALIAS with this alias
	depth     int                       // of the calls of in
	filled    int                       // bytes of the templates in the outermost one
	parsed    map[string]parsedTemplate // by file
}

// localValue is an entry of a locals block.
type localValue struct {
	name       string
	at         hcl.Range
	expr       hclsyntax.Expression
	nodes      int // parts of expr, once it is done
	done, bad  bool
	resolving  bool
	constant   bool
	constValue cty.Value
}

// namedValues reads all variables and locals.
func (p *parser) namedValues(blocks []block) {
	n := &named{read: p.read, variables: p.variables(blocks), locals: map[string]*localValue{}, parsed: map[string]parsedTemplate{}}
	for _, b := range blocks {
		if b.kind == "locals" {
			p.localsOf(b, n.locals)
		}
	}
	p.read.names = n
	for _, name := range state.SortedKeys(n.locals) {
		n.resolve(n.locals[name])
	}
	p.checkVariables(n.variables)
}

func (p *parser) localsOf(b block, into map[string]*localValue) {
	c := p.read.content(b.body, shape("locals", "locals"))
	for _, name := range state.SortedKeys(c.attrs) {
		a := c.attrs[name]
		if before := into[name]; before != nil {
			p.rep.add(Diagnostic{Summary: fmt.Sprintf("local.%s is set twice", name), Hint: "Rename or remove one of the two definitions.", Subject: toRange(a.nameAt),
				Related: []Range{Noted(before.at, "the first")}})
			continue
		}
		if len(into) == maxLocals {
			p.rep.fail(a.nameAt, "Use fewer locals, and write their values directly where they are used.", "there are more than %d locals", maxLocals)
			return
		}
		into[name] = &localValue{name: name, at: a.nameAt, expr: a.expr}
	}
}

// named returns the expression with values in place of variables, locals and texts of files.
func (r *reader) named(e hclsyntax.Expression) hclsyntax.Expression {
	if r.names == nil || !r.names.needs(e) {
		return e
	}
	r.names.nodes = 0
	return spread(r.names.in(e), r.rep)
}

// needs reports whether there is something to replace in an expression.
func (n *named) needs(e hclsyntax.Expression) bool {
	if n.seenFrom != "" {
		return len(syntax.Variables(e)) > 0
	}
	return slices.ContainsFunc(syntax.Variables(e), func(t hcl.Traversal) bool { return isNamedRoot(t.RootName()) }) || callsText(e)
}

// parts counts those of an expression.
func parts(e hclsyntax.Expression) (n int) {
	_ = hclsyntax.VisitAll(e, func(hclsyntax.Node) hcl.Diagnostics { n++; return nil })
	return n
}

func isNamedRoot(name string) bool { return name == "var" || name == "local" }

// spread rewrites a constant list or map as [...] or {...}, the form that some attributes require. Its elements then have positions.
func spread(e hclsyntax.Expression, rep *Reporter) hclsyntax.Expression {
	inner := e
	for {
		p, ok := inner.(*hclsyntax.ParenthesesExpr)
		if !ok {
			break
		}
		inner = p.Expression
	}
	literal, ok := inner.(*hclsyntax.LiteralValueExpr)
	if !ok {
		return e
	}
	v, _ := literal.Val.Unmark()
	if v.IsNull() || !v.IsKnown() || !kind.IsList(v) && !v.Type().IsObjectType() && !v.Type().IsMapType() {
		return e
	}
	part := func(v cty.Value) hclsyntax.Expression {
		return &hclsyntax.LiteralValueExpr{Val: v, SrcRange: literal.SrcRange}
	}
	list := &hclsyntax.TupleConsExpr{SrcRange: literal.SrcRange, OpenRange: literal.SrcRange}
	object := &hclsyntax.ObjectConsExpr{SrcRange: literal.SrcRange, OpenRange: literal.SrcRange}
	rep.chargeEvalSteps(e.Range(), spreadSteps*v.LengthInt())
	for k, x := range written.Elements(literal.Val) {
		list.Exprs = append(list.Exprs, part(x))
		object.Items = append(object.Items, hclsyntax.ObjectConsItem{KeyExpr: part(k), ValueExpr: part(x)})
	}
	if kind.IsList(v) {
		return list
	}
	return object
}

// resolve finishes a local. A constant one is evaluated; in another one the variables and locals are replaced.
func (n *named) resolve(l *localValue) {
	if l.done {
		return
	}
	if l.resolving {
		l.bad = true
		from := slices.Index(n.under, l.name)
		n.read.rep.fail(l.at, "Break the cycle: give one of these locals a literal value.", "local.%s refers to itself: %s", l.name, strings.Join(append(slices.Clone(n.under[from:]), l.name), " -> "))
		return
	}
	outer, before := n.nodes, n.read.rep.count()
	l.resolving, n.nodes = true, 0
	n.under = append(n.under, l.name)
	l.expr = n.in(l.expr)
	n.under = n.under[:len(n.under)-1]
	l.nodes, n.nodes = n.nodes, outer
	l.resolving, l.done = false, true
	if l.bad = l.bad || n.read.rep.count() > before; l.bad || len(syntax.Variables(l.expr)) > 0 {
		return
	}
	l.bad = true
	checkCalls(l.expr, n.read.rep)
	if n.read.rep.count() > before || !n.read.rep.within(limits.Expression(l.expr)) {
		return
	}
	v, ok := evaluated(l.expr, newContext(nil), n.read.rep)
	if ok && limits.Size(v) > maxNamedValue {
		n.read.rep.fail(l.at, "Put large data into a package instead of the model.", "local.%s has more than %d KB", l.name, maxNamedValue>>10)
		return
	}
	l.constant, l.constValue, l.bad = true, v, !ok
}

// reference returns what stands for var.NAME or local.NAME.
func (n *named) reference(e *hclsyntax.ScopeTraversalExpr) hclsyntax.Expression {
	if n.seenFrom != "" {
		return fromOutside(e, n.seenFrom)
	}
	path := stepsOf(e.Traversal)
	root := path[0].name
	if !isNamedRoot(root) {
		return e
	}
	rep := n.read.rep
	if len(path) < 2 {
		rep.fail(path[0].at, fmt.Sprintf("Write %s.NAME.", root), "%s cannot be used as a value without a name after it", root)
		return e
	}
	name := path[1]
	if root == "var" {
		v := n.variables[name.name]
		switch {
		case v == nil:
			rep.fail(name.at, n.hint(name.name, "variable"), "there is no variable %q", name.name)
		case v.bad:
			rep.again()
		default:
			return n.within(v.value, e)
		}
		return e
	}
	l := n.locals[name.name]
	if l == nil {
		rep.fail(name.at, n.hint(name.name, "local"), "there is no local %q", name.name)
		return e
	}
	n.resolve(l)
	switch {
	case l.bad:
		rep.again()
		return e
	case l.constant:
		return n.within(l.constValue, e)
	}
	if n.nodes += l.nodes; n.nodes > maxNamedNodes {
		rep.fail(e.SrcRange, "Use fewer locals that refer to other locals.", "the expression becomes too long here once its locals are expanded: more than %d parts", maxNamedNodes)
		return e
	}
	rep.chargeEvalSteps(e.SrcRange, l.nodes)
	whole := &hclsyntax.ParenthesesExpr{Expression: l.expr, SrcRange: e.SrcRange}
	if len(e.Traversal) == 2 {
		return whole
	}
	return &hclsyntax.RelativeTraversalExpr{Source: whole, Traversal: e.Traversal[2:], SrcRange: e.SrcRange}
}

// hint suggests the name that was meant. It also considers a local for a variable, and the reverse.
func (n *named) hint(name, kind string) string {
	variables, locals := state.SortedKeys(n.variables), state.SortedKeys(n.locals)
	switch {
	case kind == "variable" && n.locals[name] != nil:
		return fmt.Sprintf("Did you mean local.%s?", name)
	case kind == "local" && n.variables[name] != nil:
		return fmt.Sprintf("Did you mean var.%s?", name)
	case kind == "variable" && suggest.Name(name, variables) == "" && suggest.Name(name, locals) != "":
		return fmt.Sprintf("Did you mean local.%s?", suggest.Name(name, locals))
	case kind == "local" && suggest.Name(name, locals) == "" && suggest.Name(name, variables) != "":
		return fmt.Sprintf("Did you mean var.%s?", suggest.Name(name, variables))
	case kind == "variable":
		return suggest.WayOut(name, variables, fmt.Sprintf("Add variable %q {} to the model.", name))
	}
	return suggest.WayOut(name, locals, fmt.Sprintf("Add locals { %s = ... } to the model.", name))
}

// within applies the steps of a reference after var.NAME or local.NAME to the constant v.
func (n *named) within(v cty.Value, e *hclsyntax.ScopeTraversalExpr) hclsyntax.Expression {
	v, failed := n.read.rep.evaluate(&hclsyntax.RelativeTraversalExpr{Source: &hclsyntax.LiteralValueExpr{Val: v}, Traversal: e.Traversal[2:], SrcRange: e.SrcRange}, nil)
	n.read.rep.addHCL(failed)
	if failed.HasErrors() {
		return e
	}
	return &hclsyntax.LiteralValueExpr{Val: v, SrcRange: e.SrcRange}
}

// literal returns an expression for one more use of a value.
func (n *named) literal(v cty.Value, at hcl.Range) hclsyntax.Expression {
	n.read.rep.abortIfLimitExceeded(at, n.read.rep.evalBudget().SpendOn(v))
	return &hclsyntax.LiteralValueExpr{Val: v, SrcRange: at}
}

// in returns a copy of the expression in which variables and locals are replaced; parts without any stay as they are.
func (n *named) in(e hclsyntax.Expression) hclsyntax.Expression {
	if e == nil {
		return e
	}
	size := parts(e)
	n.read.rep.chargeEvalSteps(e.Range(), size)
	if !n.needs(e) {
		n.nodes += size
		return e
	}
	n.nodes++
	if n.depth++; n.depth > maxNamedDepth {
		n.read.rep.abortIfLimitExceeded(e.Range(), fmt.Errorf("locals refer to each other too deeply: more than %d levels of nesting", maxNamedDepth))
	}
	defer func() { n.depth-- }()
	switch e := e.(type) {
	case *hclsyntax.ScopeTraversalExpr:
		return n.reference(e)
	case *hclsyntax.RelativeTraversalExpr:
		c := *e
		c.Source = n.in(e.Source)
		return &c
	case *hclsyntax.FunctionCallExpr:
		c := *e
		c.Args = n.all(e.Args)
		if isTextFunction(c.Name) {
			return n.text(&c)
		}
		return &c
	case *hclsyntax.ConditionalExpr:
		c := *e
		c.Condition, c.TrueResult, c.FalseResult = n.in(e.Condition), n.in(e.TrueResult), n.in(e.FalseResult)
		return &c
	case *hclsyntax.IndexExpr:
		c := *e
		c.Collection, c.Key = n.in(e.Collection), n.in(e.Key)
		return &c
	case *hclsyntax.TupleConsExpr:
		c := *e
		c.Exprs = n.all(e.Exprs)
		return &c
	case *hclsyntax.ObjectConsExpr:
		c := *e
		c.Items = slices.Clone(e.Items)
		for i, it := range c.Items {
			c.Items[i] = hclsyntax.ObjectConsItem{KeyExpr: n.in(it.KeyExpr), ValueExpr: n.in(it.ValueExpr)}
		}
		return &c
	case *hclsyntax.ObjectConsKeyExpr:
		c := *e
		c.Wrapped = n.in(e.Wrapped)
		return &c
	case *hclsyntax.ForExpr:
		return n.loop(*e)
	case *hclsyntax.SplatExpr:
		c := *e
		c.Source, c.Each = n.in(e.Source), n.in(e.Each)
		return &c
	case *hclsyntax.TemplateExpr:
		c := *e
		c.Parts = n.all(e.Parts)
		for i, part := range c.Parts { // a version such as 24.10 stays what it is
			if l, ok := part.(*hclsyntax.LiteralValueExpr); ok {
				c.Parts[i] = &hclsyntax.LiteralValueExpr{Val: written.Text(l.Val), SrcRange: l.SrcRange}
			}
		}
		return &c
	case *hclsyntax.TemplateJoinExpr:
		return &hclsyntax.TemplateJoinExpr{Tuple: n.in(e.Tuple)}
	case *hclsyntax.TemplateWrapExpr:
		c := *e
		c.Wrapped = n.in(e.Wrapped)
		return &c
	case *hclsyntax.BinaryOpExpr:
		c := *e
		c.LHS, c.RHS = n.in(e.LHS), n.in(e.RHS)
		return &c
	case *hclsyntax.UnaryOpExpr:
		c := *e
		c.Val = n.in(e.Val)
		return &c
	case *hclsyntax.ParenthesesExpr:
		c := *e
		c.Expression = n.in(e.Expression)
		return &c
	}
	return e
}

func (n *named) all(list []hclsyntax.Expression) []hclsyntax.Expression {
	out := make([]hclsyntax.Expression, len(list))
	for i, e := range list {
		out[i] = n.in(e)
	}
	return out
}

// loop replaces in a loop, unless its own variables hide the names.
func (n *named) loop(c hclsyntax.ForExpr) hclsyntax.Expression {
	c.CollExpr = n.in(c.CollExpr)
	if isNamedRoot(c.KeyVar) || isNamedRoot(c.ValVar) {
		return &c
	}
	c.ValExpr = n.in(c.ValExpr)
	if c.KeyExpr != nil {
		c.KeyExpr = n.in(c.KeyExpr)
	}
	if c.CondExpr != nil {
		c.CondExpr = n.in(c.CondExpr)
	}
	return &c
}
