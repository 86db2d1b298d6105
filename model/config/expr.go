package config

import (
	"cmp"
	"fmt"
	"maps"
	"math/big"
	"slices"
	"strconv"
	"strings"

	"github.com/hashicorp/hcl/v2"
	"github.com/hashicorp/hcl/v2/hclsyntax"
	"github.com/zclconf/go-cty/cty"
	"github.com/zclconf/go-cty/cty/convert"

	"github.com/isonomia-mesh/isonomia/internal/text/suggest"
	"github.com/isonomia-mesh/isonomia/model/config/functions"
	"github.com/isonomia-mesh/isonomia/model/config/kind"
	"github.com/isonomia-mesh/isonomia/model/config/syntax"
	"github.com/isonomia-mesh/isonomia/model/config/written"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// Scope has the values that the expressions of one instance may use, once it is placed.
type Scope struct {
	Host, Node, Service string                // self.host, self.node, self.service
	Announced           string                // the host in self.address.NAME; "": Host
	Ports               map[string]int        // self.port.NAME
	IDs                 map[string]int        // self.id.RESOURCE
	Sockets             map[string]string     // self.address.NAME of ports that are Unix sockets
	Deps                map[string][]DepScope // dep.ALIAS; the instance preferred comes first
	NodeAttrs           map[string]string     // node.ATTRIBUTE; node.name is Node
	Files               bool                  // self.files: the instance is given files
	State               string                // self.state; "": there is none
	Secrets             Secrets               // secret.NAME
	Credentials         bool                  // self.credentials: the instance is given secrets as files
	Index               *int                  // self.index; nil: there is none
	// PortTexts, unless nil, are the values of self.port.NAME instead of Ports: the numbers are known only when the
	// instance starts.
	PortTexts map[string]string
	Edition   Edition // of the model
	Budget    *Budget // shared by the expressions of a plan; nil: each has its own
}

// DepScope is one instance of a dependency.
type DepScope struct {
	Host, Node, Service string
	Ports               map[string]int
	IDs                 map[string]int
	Sockets             map[string]string
	Outputs             map[string]string // of its module: dep.ALIAS.NAME
	Chosen              bool              // dep.ALIAS stands for this instance; if none is chosen, for the first
	// Virtual, if the instance is chosen, is what dep.ALIAS shows instead of it. dep.ALIAS.all has the instance itself.
	Virtual *DepScope
}

// EvalStrings evaluates an expression to a list of strings. Numbers and booleans become strings: "8080", "true".
// Errors carry positions.
func EvalStrings(expr hcl.Expression, scope Scope) ([]string, Diagnostics) {
	var out []string
	diags := Evaluate(expr, scope, func(ctx *hcl.EvalContext, rep *Reporter) {
		for _, it := range listItems(expr, ctx, listOfStrings, rep) {
			if s, ok := it.text(rep); ok {
				out = append(out, s)
			}
		}
	})
	if diags.HasErrors() {
		return nil, diags
	}
	return out, diags
}

// EvalStringMap evaluates an expression to a map of strings, values as in EvalStrings. A null value leaves its key out.
func EvalStringMap(expr hcl.Expression, scope Scope) (map[string]string, Diagnostics) {
	out := map[string]string{}
	diags := Evaluate(expr, scope, func(ctx *hcl.EvalContext, rep *Reporter) {
		for _, it := range mapItems(expr, ctx, mapOfStrings, rep) {
			if it.value.IsNull() {
				continue
			}
			if s, ok := it.text(rep); ok {
				out[it.key] = s
			}
		}
	})
	if diags.HasErrors() {
		return nil, diags
	}
	return out, diags
}

// EvalString evaluates an expression to a string, as in EvalStrings.
func EvalString(expr hcl.Expression, scope Scope) (string, Diagnostics) {
	var out string
	diags := Evaluate(expr, scope, func(ctx *hcl.EvalContext, rep *Reporter) {
		if v, ok := evaluated(expr, ctx, rep); ok {
			out, _ = item{value: written.Text(v), at: expr.Range()}.text(rep)
		}
	})
	return out, diags
}

// Evaluate checks what the expression refers to, then runs it in the scope.
func Evaluate(expr hcl.Expression, scope Scope, run func(*hcl.EvalContext, *Reporter)) (diags Diagnostics) {
	rep := &Reporter{budget: scope.Budget}
	defer func() {
		if cause := recover(); cause != nil { // a panic in HCL must not crash one leader after another
			rep.fail(expr.Range(), "Write the expression more simply, and report this error as a bug in Isonomia.", "the expression cannot be evaluated: %v", cause)
			diags = rep.Result()
		}
	}()
	rep.runAbortable(func() { checkAndRun(expr, scope, run, rep) })
	return rep.Result()
}

func checkAndRun(expr hcl.Expression, scope Scope, run func(*hcl.EvalContext, *Reporter), rep *Reporter) {
	checkForm(expr, rep)
	references := syntax.Variables(expr)
	var mentioned late
	if len(references) > 0 {
		rep.chargeEvalSteps(expr.Range(), len(scope.Deps)+len(scope.Ports))
		scope.names().checkAll(references, rep)
		mentioned = mentions(expr)
		mentioned.urls = mentioned.urls || scope.Edition == FirstEdition // a Subversion repository had one from the start
	}
	if !rep.list.HasErrors() {
		run(scope.context(references, mentioned), rep)
	}
}

// names returns everything that an expression may refer to.
func (s Scope) names() names {
	n := names{service: s.Service, index: s.Index != nil, state: s.State != "", files: s.Files, secrets: s.Secrets, credentials: s.Credentials, ports: state.SortedKeys(s.Ports), ids: state.SortedKeys(s.IDs), deps: map[string]depNames{}, attrs: state.SortedKeys(s.NodeAttrs), placed: s.Node}
	for alias, instances := range s.Deps {
		d := depNames{service: alias, empty: len(instances) == 0}
		if !d.empty {
			d.ids = state.SortedKeys(instances[0].IDs)
			d.service, d.ports, d.outputs = instances[0].Service, state.SortedKeys(instances[0].Ports), state.SortedKeys(instances[0].Outputs)
		}
		n.deps[alias] = d
	}
	return n
}

// mentions returns which of the late attributes an expression reads anywhere, even in a loop.
func mentions(expr hcl.Expression) (found late) {
	node, ok := expr.(hclsyntax.Node)
	if !ok {
		return late{true, true, true}
	}
	in := func(t hcl.Traversal) {
		for _, part := range t {
			a, _ := part.(hcl.TraverseAttr)
			found = late{found.addresses || a.Name == "address", found.states || a.Name == types.ProcessState, found.urls || a.Name == types.LoginURL}
		}
	}
	_ = hclsyntax.VisitAll(node, func(n hclsyntax.Node) hcl.Diagnostics {
		switch n := n.(type) {
		case *hclsyntax.ScopeTraversalExpr:
			in(n.Traversal)
		case *hclsyntax.RelativeTraversalExpr:
			in(n.Traversal)
		}
		return nil
	})
	return found
}

// late lists attributes that newer releases added. They are put into a context only if the expression names them. So an
// expression that uses a whole instance gives the same result as in older releases.
type late struct{ addresses, states, urls bool }

// context returns the values that an expression refers to, and no others: a model has many expressions, and few use
// much.
func (s Scope) context(references []hcl.Traversal, with late) *hcl.EvalContext {
	roots, aliases := map[string]bool{}, map[string]bool{}
	for _, t := range references {
		path := stepsOf(t)
		if roots[path[0].name] = true; len(path) > 1 {
			aliases[path[1].name] = true
		} else {
			aliases[""] = true
		}
	}
	variables := map[string]cty.Value{}
	if roots["self"] {
		self := DepScope{Host: cmp.Or(s.Announced, s.Host), Node: s.Node, Service: s.Service, Ports: s.Ports, IDs: s.IDs, Sockets: s.Sockets}.value(with)
		self["host"] = cty.StringVal(s.Host)
		if s.PortTexts != nil {
			texts := map[string]cty.Value{}
			for name, text := range s.PortTexts {
				texts[name] = cty.StringVal(text)
			}
			self["port"] = cty.ObjectVal(texts)
		}
		if s.State != "" {
			self[types.ProcessState] = cty.StringVal(s.State)
		}
		if s.Index != nil {
			self[selfIndexAttribute] = cty.NumberIntVal(int64(*s.Index))
		}
		if s.Files {
			self["files"] = cty.StringVal(state.FilesPlaceholder)
		}
		if s.Credentials {
			self["credentials"] = cty.StringVal(state.CredentialsPlaceholder)
		}
		variables["self"] = cty.ObjectVal(self)
	}
	if roots["dep"] {
		deps := map[string]cty.Value{}
		for alias, instances := range s.Deps {
			if aliases[""] || aliases[alias] {
				deps[alias] = depValue(instances, with)
			}
		}
		variables["dep"] = cty.ObjectVal(deps)
	}
	if roots["node"] {
		attrs := map[string]cty.Value{}
		for k, v := range s.NodeAttrs {
			attrs[k] = cty.StringVal(v)
		}
		attrs["name"] = cty.StringVal(s.Node)
		variables["node"] = cty.ObjectVal(attrs)
	}
	if roots["secret"] {
		variables["secret"] = s.Secrets.value(references)
	}
	if roots["package"] {
		variables["package"] = packagesValue(references)
	}
	return newContext(variables)
}

func depValue(instances []DepScope, with late) cty.Value {
	if len(instances) == 0 {
		return cty.ObjectVal(map[string]cty.Value{"all": cty.EmptyTupleVal})
	}
	all := make([]cty.Value, len(instances))
	var first map[string]cty.Value
	for i, d := range instances {
		m := d.withOutputs(with)
		all[i] = cty.ObjectVal(m)
		if i == 0 || d.Chosen {
			if first = maps.Clone(m); d.Virtual != nil {
				first = d.Virtual.withOutputs(with)
			}
		}
	}
	first["all"] = kind.List(all)
	return cty.ObjectVal(first)
}

func (d DepScope) withOutputs(with late) map[string]cty.Value {
	m := d.value(with)
	for k, v := range d.Outputs { // "port" may be an output, if services of the type have no ports of their own
		if (k != types.ProcessState || with.states) && (k != types.LoginURL || with.urls) {
			m[k] = cty.StringVal(v)
		}
	}
	return m
}

func (d DepScope) value(with late) map[string]cty.Value {
	numbers, addresses := map[string]cty.Value{}, map[string]cty.Value{}
	for name, n := range d.Ports {
		numbers[name], addresses[name] = cty.NumberIntVal(int64(n)), cty.StringVal(cmp.Or(d.Sockets[name], types.HostPort(d.Host, strconv.Itoa(n))))
	}
	out := map[string]cty.Value{"host": cty.StringVal(d.Host), "node": cty.StringVal(d.Node), "service": cty.StringVal(d.Service), "port": cty.ObjectVal(numbers)}
	if len(d.IDs) > 0 {
		id := map[string]cty.Value{}
		for name, n := range d.IDs {
			id[name] = cty.NumberIntVal(int64(n))
		}
		out["id"] = cty.ObjectVal(id)
	}
	if with.addresses {
		out["address"] = cty.ObjectVal(addresses)
	}
	return out
}

func newContext(variables map[string]cty.Value) *hcl.EvalContext {
	return &hcl.EvalContext{Variables: variables, Functions: functions.All}
}

// item is an element of a list or a map, with its place.
type item struct {
	key       string // in a map
	keyAt, at hcl.Range
	value     cty.Value
}

// text returns the item as a string. A value that is not known yet gives "" without an error.
func (it item) text(rep *Reporter) (string, bool) {
	if it.value.IsNull() {
		rep.fail(it.at, "Write a value other than null, or leave the setting out.", "found null where a string is needed")
		return "", false
	}
	if it.value.Type() != cty.DynamicPseudoType && !it.value.Type().IsPrimitiveType() {
		rep.fail(it.at, kind.StringHint(it.value), "found %s where a string is needed", kind.Of(it.value))
		return "", false
	}
	if it.value.Type() == cty.Number && it.value.IsKnown() {
		if n, accuracy := it.value.AsBigFloat().Int64(); accuracy == big.Exact {
			return strconv.FormatInt(n, 10), true // what Convert gives, in a hundredth of the time
		}
	}
	s, err := convert.Convert(it.value, cty.String)
	if err != nil || !s.IsKnown() {
		return "", err == nil
	}
	if text := written.RestoreCharacters(s.AsString()); !strings.Contains(text, "\x00") {
		return text, true
	}
	rep.fail(it.at, "Remove the zero character (NUL), because it cannot be passed to a program.", "the string contains a zero character (NUL)")
	return "", false
}

// ValueOf evaluates an expression. It adds errors to rep, and reports whether there were none.
func ValueOf(expr hcl.Expression, ctx *hcl.EvalContext, rep *Reporter) (cty.Value, bool) {
	v, ok := evaluated(expr, ctx, rep)
	v, _ = v.UnmarkDeep()
	return v, ok
}

// evaluated is ValueOf for callers that make a text of the value or of its elements: see package written.
func evaluated(expr hcl.Expression, ctx *hcl.EvalContext, rep *Reporter) (cty.Value, bool) {
	v, diags := rep.evaluate(expr, ctx)
	rep.addHCL(diags)
	if diags.HasErrors() {
		return cty.DynamicVal, false
	}
	plain, _ := v.Unmark()
	return v, saneNumber(plain, expr, rep)
}

// saneNumber refuses a number that would have millions of digits as a string.
func saneNumber(v cty.Value, expr hcl.Expression, rep *Reporter) bool {
	if v.IsNull() || !v.IsKnown() || v.Type() != cty.Number {
		return true
	}
	if f := v.AsBigFloat(); f.IsInf() || f.Cmp(big.NewFloat(1e30)) > 0 || f.Cmp(big.NewFloat(-1e30)) < 0 || f.MantExp(nil) < -100 {
		rep.fail(expr.Range(), "Write a number of ordinary size, with fewer digits or a smaller exponent.", "the number is too large or too small")
		return false
	}
	return true
}

// need says which value an expression must have, with an example.
type need struct{ what, hint string }

var (
	listOfStrings = need{"a list of strings", `Write the list in brackets: ["bin/web", "--verbose"].`}
	mapOfStrings  = need{"a map of strings", `Write it as { NAME = VALUE, ... }.`}
)

// listItems evaluates an expression that must be a list. Where it is written as [...], each item has its own place.
func listItems(expr hcl.Expression, ctx *hcl.EvalContext, needed need, rep *Reporter) []item {
	var out []item
	if list, ok := expr.(*hclsyntax.TupleConsExpr); ok {
		for _, e := range list.Exprs {
			if v, ok := evaluated(e, ctx, rep); ok {
				out = append(out, item{value: written.Text(v), at: e.Range()})
			}
		}
		return out
	}
	v, ok := evaluated(expr, ctx, rep)
	if !ok || v.Type() == cty.DynamicPseudoType && !v.IsNull() {
		return nil
	}
	if v.IsNull() || !kind.IsList(v) {
		rep.fail(expr.Range(), needed.hint, "%s where %s is needed", kind.Of(v), needed.what)
		return nil
	}
	return elements(v, expr.Range())
}

// elements returns those of a list or map that is known.
func elements(v cty.Value, at hcl.Range) []item {
	var out []item
	if !v.IsKnown() {
		return nil
	}
	for k, e := range written.Elements(v) {
		x := item{value: written.Text(e), at: at, keyAt: at}
		if k.Type() == cty.String {
			x.key = written.RestoreCharacters(k.AsString())
		}
		out = append(out, x)
	}
	return out
}

// mapItems evaluates an expression that must be a map; see listItems. An item whose key is not known yet is left out.
func mapItems(expr hcl.Expression, ctx *hcl.EvalContext, needed need, rep *Reporter) []item {
	if object, ok := expr.(*hclsyntax.ObjectConsExpr); ok {
		return objectItems(object, ctx, rep)
	}
	v, ok := evaluated(expr, ctx, rep)
	if !ok || v.Type() == cty.DynamicPseudoType && !v.IsNull() {
		return nil
	}
	if v.IsNull() || !v.Type().IsObjectType() && !v.Type().IsMapType() {
		rep.fail(expr.Range(), needed.hint, "%s where %s is needed", kind.Of(v), needed.what)
		return nil
	}
	return elements(v, expr.Range())
}

func objectItems(object *hclsyntax.ObjectConsExpr, ctx *hcl.EvalContext, rep *Reporter) []item {
	var out []item
	seen := map[string]hcl.Range{}
	for _, it := range object.Items {
		key, ok := ValueOf(it.KeyExpr, ctx, rep)
		if !ok {
			continue
		}
		name, ok := item{value: key, at: it.KeyExpr.Range()}.text(rep)
		if !ok || !key.IsKnown() {
			continue
		}
		if before, twice := seen[name]; twice {
			rep.add(Diagnostic{Summary: fmt.Sprintf("%q is set twice", name), Hint: "Remove one of the two definitions.",
				Subject: toRange(it.KeyExpr.Range()), Related: []Range{Noted(before, "the first")}})
			continue
		}
		seen[name] = it.KeyExpr.Range()
		if v, ok := evaluated(it.ValueExpr, ctx, rep); ok {
			out = append(out, item{key: name, keyAt: it.KeyExpr.Range(), value: written.Text(v), at: it.ValueExpr.Range()})
		}
	}
	return out
}

// names says what an expression may refer to. Before placement it comes from the model's declarations, afterwards from
// a Scope.
type names struct {
	service string
	state   bool // it has a program, and so a state directory
	files   bool // it is given files
	index   bool // it has per_node
	secrets Secrets
	seen    string // the attribute being checked, if other users of the node can see its value

	credentials bool // it names secrets that it gets as files
	ports, ids  []string
	deps        map[string]depNames
	attrs       []string        // of the node
	placed      string          // the node's name; "" before placement, when its attributes are not known
	others      map[string]bool // services of the model that are not in deps
	model       *Model          // records what the expressions use; nil once the model has been read
}

// depNames are the names that an expression may use of a dependency.
type depNames struct {
	service    string
	ports, ids []string
	outputs    []string
	open       bool // the module may have outputs that are known only later
	empty      bool // there is no instance
	unknown    bool // there is no such service; already reported
}

// rootNames are the only variables.
func rootNames() []string {
	return []string{"self", "dep", "node", "secret", "package", "var", "local"}
}

// check checks every reference of an expression, and the functions that it calls.
func (n names) check(expr hcl.Expression, rep *Reporter) {
	checkForm(expr, rep)
	n.checkAll(syntax.Variables(expr), rep)
}

func checkForm(expr hcl.Expression, rep *Reporter) {
	if !syntax.IsLiteral(expr) {
		checkCalls(expr, rep)
		checkBlind(expr, rep)
	}
}

func (n names) checkAll(references []hcl.Traversal, rep *Reporter) {
	for _, t := range references {
		path := stepsOf(t)
		switch path[0].name {
		case "self":
			n.checkSelf(path, rep)
		case "dep":
			n.checkDep(path, rep)
		case "node":
			n.checkNode(path, rep)
		case "secret":
			n.checkSecret(path, rep)
		case "package":
			if len(path) < 2 { // checkPackages reports unknown packages
				rep.fail(path[0].at, `Write the package's name literally: package.tools, or package["tools"].`, "the name of the package is missing")
			}
		default:
			n.unknownRoot(path[0], rep)
		}
	}
}

func (n names) checkSelf(path []step, rep *Reporter) {
	var extra []string
	if n.files {
		extra = []string{"files"}
	} else if len(path) > 1 && path[1].name == "files" {
		rep.fail(path[1].at, `Add files = { "web.conf" = template("web.conf") } to the service's run block.`, "service %q has no files in its run block, so self.files does not exist", n.service)
		return
	}
	if n.state {
		extra = append(extra, types.ProcessState)
	}
	if n.index {
		extra = append(extra, selfIndexAttribute)
	} else if len(path) > 1 && path[1].name == selfIndexAttribute {
		rep.fail(path[1].at, "Add per_node = 2, or remove self.index.", "service %q has no per_node, so self.index does not exist", n.service)
		return
	}
	if n.credentials {
		extra = append(extra, "credentials")
	} else if len(path) > 1 && path[1].name == "credentials" {
		rep.fail(path[1].at, `List the secrets in the service's run block: secrets = ["tls-key"].`, "service %q is given no secrets as files, so self.credentials does not exist", n.service)
		return
	}
	n.checkInstance(path, 1, fmt.Sprintf("service %q", n.service), depNames{service: n.service, ports: n.ports, ids: n.ids}, extra, rep)
}

func (n names) unknownRoot(root step, rep *Reporter) {
	if namedRoot(root, rep) {
		return
	}
	hint := `An expression can refer to "self", "dep", "node", "secret", "package", "var" and "local". Put a literal string in quotes.`
	if _, ok := n.deps[root.name]; ok {
		hint = fmt.Sprintf("Did you mean dep.%s?", root.name)
	} else if s := suggest.Name(root.name, rootNames()); s != "" {
		hint = fmt.Sprintf("Did you mean %q?", s)
	}
	rep.fail(root.at, hint, "unknown name %q", root.name)
}

// namedRoot reports whether a reference is to an unresolved variable or local. That error was already reported.
func namedRoot(root step, rep *Reporter) bool {
	if isNamedRoot(root.name) {
		rep.again()
		return true
	}
	return false
}

func (n names) checkDep(path []step, rep *Reporter) {
	if len(path) < 2 {
		return
	}
	alias := path[1].name
	d, ok := n.deps[alias]
	switch {
	case !ok:
		rep.fail(path[1].at, n.depHint(alias), "service %q has no dependency %q", n.service, alias)
	case d.empty && (len(path) < 3 || path[2].name != "all"):
		rep.fail(path[1].at, "Check why the dependency is placed on no node, or use dep."+alias+".all, which may be empty.", "dependency %q has no instance", alias)
	case !d.empty:
		n.checkInstance(path, 2, fmt.Sprintf("dependency %q (service %q)", alias, d.service), d, []string{"all"}, rep)
	}
}

func (n names) depHint(alias string) string {
	for _, known := range state.SortedKeys(n.deps) {
		if n.deps[known].service == alias {
			return fmt.Sprintf("Service %q is dep.%s here.", alias, known)
		}
	}
	if s := suggest.Name(alias, state.SortedKeys(n.deps)); s != "" || !n.others[alias] {
		return suggest.WayOut(alias, state.SortedKeys(n.deps), fmt.Sprintf("Add the dependency to depends_on or connects_to of service %q.", n.service))
	}
	return fmt.Sprintf("Add %q to depends_on or connects_to of service %q.", alias, n.service)
}

// checkInstance checks the part after self, dep.ALIAS or dep.ALIAS.all[N].
func (n names) checkInstance(path []step, i int, what string, d depNames, extra []string, rep *Reporter) {
	if len(path) <= i {
		return
	}
	known := slices.Concat([]string{"host", "node", "service", "port", "address"}, extra, d.outputs)
	s := path[i]
	switch {
	case s.name == "id":
		if len(path) > i+1 && !d.unknown && !slices.Contains(d.ids, path[i+1].name) {
			id := path[i+1]
			rep.fail(id.at, suggest.WayOut(id.name, d.ids, fmt.Sprintf("Add ids = [%q] to service %q.", id.name, d.service)), "service %q has no number from the ids range %q", d.service, id.name)
		}
	case !slices.Contains(known, s.name):
		if !d.open {
			rep.fail(s.at, suggest.WayOut(s.name, known, ""), "%s has no attribute %q", what, s.name)
		}
	case d.unknown:
	case (s.name == "port" || s.name == "address") && len(path) > i+1 && !slices.Contains(d.ports, path[i+1].name):
		port := path[i+1]
		rep.fail(port.at, suggest.WayOut(port.name, d.ports, fmt.Sprintf("Add port %q {} to service %q.", port.name, d.service)),
			"service %q has no port %q", d.service, port.name)
	case s.name == "all" && len(path) > i+2 && path[i+1].index:
		n.checkInstance(path, i+2, what, d, nil, rep)
	}
}

func (n names) checkNode(path []step, rep *Reporter) {
	if n.model != nil && len(path) > 1 && path[1].name == "name" {
		n.model.UsesNodeName = true
	}
	if n.placed == "" || len(path) < 2 || path[1].name == "name" || slices.Contains(n.attrs, path[1].name) {
		return
	}
	known := append([]string{"name"}, n.attrs...)
	rep.fail(path[1].at, suggest.WayOut(path[1].name, known, "")+fmt.Sprintf(" Or give the node this attribute: node %q { properties = { %s = ... } }.", n.placed, path[1].name),
		"node %q has no attribute %q", n.placed, path[1].name)
}

// step is one part of a reference such as dep.staff.port["my-port"].
type step struct {
	name  string
	at    hcl.Range // from the start of the reference to the end of this part
	index bool      // written as a number in brackets
}

func stepsOf(t hcl.Traversal) []step {
	out := make([]step, 0, len(t))
	start := t.SourceRange()
	for _, part := range t {
		s := step{at: start}
		switch p := part.(type) {
		case hcl.TraverseRoot:
			s.name, s.at.End = p.Name, p.SrcRange.End
		case hcl.TraverseAttr:
			s.name, s.at.End = p.Name, p.SrcRange.End
		case hcl.TraverseIndex:
			s.at.End = p.SrcRange.End
			s.index = p.Key.Type() == cty.Number
			if k, err := convert.Convert(p.Key, cty.String); err == nil && k.IsKnown() && !k.IsNull() {
				s.name = k.AsString()
			}
		}
		out = append(out, s)
	}
	return out
}

// checkCalls refuses unknown functions before HCL does, whose error has no hint.
func checkCalls(expr hcl.Expression, rep *Reporter) {
	node, ok := expr.(hclsyntax.Node)
	if !ok {
		return
	}
	_ = hclsyntax.VisitAll(node, func(n hclsyntax.Node) hcl.Diagnostics {
		if call, ok := n.(*hclsyntax.FunctionCallExpr); ok {
			if _, known := functions.All[call.Name]; !known {
				rep.fail(call.NameRange, suggest.WayOut(call.Name, state.SortedKeys(functions.All), ""), "there is no function %q", call.Name)
			}
		}
		return nil
	})
}

// local reports whether a reference names something that is valid on the service's node only: a local output, or a Unix socket.
func local(s *Service, path []step) bool {
	if s == nil {
		return false
	}
	if path[0].name == "address" && len(path) > 1 {
		return slices.ContainsFunc(s.Ports, func(p *Port) bool { return p.Name == path[1].name && p.Protocol == ProtocolUnix })
	}
	o, ok := types.Of(s.Type).Output(path[0].name)
	return ok && o.Local
}

// LocalOutput finds dep.ALIAS.NAME or dep.ALIAS.all[N].NAME in a reference.
func LocalOutput(t hcl.Traversal, target func(alias string) *Service) (alias, output string, at hcl.Range, ok bool) {
	path := stepsOf(t)
	i := 2
	if len(path) > 4 && path[2].name == "all" && path[3].index {
		i = 4
	}
	if len(path) <= i || path[0].name != "dep" || !local(target(path[1].name), path[i:]) {
		return "", "", hcl.Range{}, false
	}
	return path[1].name, path[i].name, path[i].at, true
}

// UsesAll reports whether an expression of the service reads dep.ALIAS.all.
func (s *Service) UsesAll(alias string) bool {
	if s.readsAll != nil {
		return s.readsAll[alias]
	}
	return s.aliasesWithAll()[alias]
}

func (s *Service) aliasesWithAll() map[string]bool {
	aliases := map[string]bool{}
	for _, e := range s.Expressions() {
		for _, t := range syntax.Variables(e) {
			if t.RootName() != "dep" || len(t) < 3 {
				continue
			}
			dep, ok1 := t[1].(hcl.TraverseAttr)
			all, ok2 := t[2].(hcl.TraverseAttr)
			if ok1 && ok2 && all.Name == "all" {
				aliases[dep.Name] = true
			}
		}
	}
	return aliases
}

func (s *Service) Expressions() []hcl.Expression {
	var out []hcl.Expression
	add := func(e hcl.Expression) {
		if e != nil {
			out = append(out, e)
		}
	}
	if s.Run != nil {
		add(s.Run.Command)
		add(s.Run.Env)
		add(s.Run.Files)
		add(s.Run.Dir)
	}
	if s.Health != nil {
		add(s.Health.Command)
	}
	for _, k := range state.SortedKeys(s.Settings) {
		add(s.Settings[k])
	}
	return out
}
