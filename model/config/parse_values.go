package config

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/hashicorp/hcl/v2"
	"github.com/hashicorp/hcl/v2/hclsyntax"
	"github.com/zclconf/go-cty/cty"

	"github.com/isonomia-mesh/isonomia/model/config/kind"
	"github.com/isonomia-mesh/isonomia/model/config/limits"
	"github.com/isonomia-mesh/isonomia/model/config/syntax"
	"github.com/isonomia-mesh/isonomia/model/quantity"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// has returns an attribute, or nil.
func (c content) has(name string) *attribute { return c.attrs[name] }

// constant evaluates an attribute that may refer to nothing but the given variables.
func (r *reader) constant(e hclsyntax.Expression, variables map[string]cty.Value) (*hcl.EvalContext, bool) {
	before := r.rep.count()
	checkCalls(e, r.rep)
	for _, t := range syntax.Variables(e) {
		if v, ok := variables[t.RootName()]; ok && (len(t) == 1) == v.Type().IsPrimitiveType() {
			continue
		}
		root := stepsOf(t)[0]
		switch {
		case r.names == nil && isNamedRoot(root.name):
			r.rep.fail(root.at, "Write a literal value here. To compute a value from other values, use a local.", "%s. is not known here, and cannot be used in this value", root.name)
		case secretRoot(root, r.rep), namedRoot(root, r.rep):
		case len(variables) > 0:
			r.rep.fail(root.at, fmt.Sprintf("A build can use only ${%s}.", strings.Join(state.SortedKeys(variables), "} and ${")), "%s is not known when a package is built", root.name)
		case slices.Contains(rootNames(), root.name):
			r.rep.fail(root.at, "Use this reference in command, env, dir or settings, which are evaluated after the service is placed on a node.", "%s. is not known here: this value must be the same on every node", root.name)
		default:
			r.rep.fail(root.at, fmt.Sprintf("Put a literal string in quotes: %q.", root.name), "unknown name %q", root.name)
		}
	}
	if r.rep.count() > before || !r.rep.within(limits.Expression(e)) {
		return nil, false
	}
	return newContext(variables), true
}

// value evaluates an attribute to a constant. It returns false for a missing or wrong one.
func (r *reader) value(a *attribute) (cty.Value, bool) {
	if a == nil {
		return cty.NilVal, false
	}
	ctx, ok := r.constant(a.expr, nil)
	if !ok {
		return cty.NilVal, false
	}
	return ValueOf(a.expr, ctx, r.rep)
}

// wrong says what an attribute must be.
func (r *reader) wrong(a *attribute, v cty.Value, must, example string) {
	r.rep.fail(a.expr.Range(), fmt.Sprintf("Write %s = %s.", a.name, example), "%s must be %s, not %s", a.name, must, kind.Of(v))
}

func (r *reader) stringOf(a *attribute, example string) (string, bool) {
	v, ok := r.value(a)
	if !ok {
		return "", false
	}
	if v.IsNull() || v.Type() != cty.String {
		r.wrong(a, v, "a string", strconv.Quote(example))
		return "", false
	}
	return item{value: v, at: a.expr.Range()}.text(r.rep)
}

func (r *reader) boolOf(a *attribute, otherwise bool) bool {
	v, ok := r.value(a)
	if !ok {
		return otherwise
	}
	if v.IsNull() || v.Type() != cty.Bool {
		r.wrong(a, v, "true or false", strconv.FormatBool(!otherwise))
		return otherwise
	}
	return v.True()
}

// intOf returns a whole number from lowest to highest.
func (r *reader) intOf(a *attribute, lowest, highest, otherwise int) int {
	v, ok := r.value(a)
	if !ok {
		return otherwise
	}
	if v.IsNull() || v.Type() != cty.Number {
		r.wrong(a, v, "a number", strconv.Itoa(max(lowest, otherwise)))
		return otherwise
	}
	if n, ok := r.inRange(v, a, lowest, highest); ok {
		return n
	}
	return otherwise
}

func (r *reader) inRange(v cty.Value, a *attribute, lowest, highest int) (int, bool) {
	f := v.AsBigFloat()
	n, accuracy := f.Int64()
	if accuracy != 0 || !f.IsInt() || n < int64(lowest) || n > int64(highest) {
		r.rep.fail(a.expr.Range(), fmt.Sprintf("Use a whole number from %d to %d.", lowest, highest), "%s cannot be %s", a.name, f.Text('g', 12))
		return 0, false
	}
	return int(n), true
}

// durationOf returns a duration such as "5m".
func (r *reader) durationOf(a *attribute, lowest, highest, otherwise time.Duration) time.Duration {
	v, ok := r.value(a)
	if !ok {
		return otherwise
	}
	example := max(otherwise, lowest)
	if v.IsNull() || v.Type() != cty.String {
		r.wrong(a, v, "a string with a unit", strconv.Quote(quantity.Duration(example)))
		return otherwise
	}
	d, err := time.ParseDuration(v.AsString())
	if err != nil {
		r.rep.fail(a.expr.Range(), `Write a number with a unit: ms, s, m or h, as in "500ms", "10s", "5m" or "1h30m".`, "%s = %q is not a length of time", a.name, v.AsString())
		return otherwise
	}
	if d < lowest || d > highest {
		r.rep.fail(a.expr.Range(), fmt.Sprintf("Use %s to %s.", quantity.Duration(lowest), quantity.Duration(highest)), "%s cannot be %s", a.name, quantity.Duration(d))
		return otherwise
	}
	return d
}

// stringsOf returns a list of constant strings, each with its place. Variables as for constant.
func (r *reader) stringsOf(a *attribute, variables map[string]cty.Value) []located {
	if a == nil {
		return nil
	}
	ctx, ok := r.constant(a.expr, variables)
	if !ok {
		return nil
	}
	var out []located
	for _, it := range listItems(a.expr, ctx, listOfStrings, r.rep) {
		if s, ok := it.text(r.rep); ok {
			out = append(out, located{s, it.at})
		}
	}
	return out
}

// pair is an entry of a map of constant strings.
type pair struct{ key, value located }

func (r *reader) pairsOf(a *attribute) []pair { return r.pairsIn(a, nil) }

// pairsIn is pairsOf with variables as for constant.
func (r *reader) pairsIn(a *attribute, variables map[string]cty.Value) []pair {
	var out []pair
	for _, it := range r.itemsOf(a, variables) {
		if s, ok := it.text(r.rep); ok {
			out = append(out, pair{located{it.key, it.keyAt}, located{s, it.at}})
		}
	}
	return out
}

func (r *reader) itemsOf(a *attribute, variables map[string]cty.Value) []item {
	if a == nil {
		return nil
	}
	ctx, ok := r.constant(a.expr, variables)
	if !ok {
		return nil
	}
	return mapItems(a.expr, ctx, mapOfStrings, r.rep)
}

// object returns an attribute as a map literal. A map that is computed from constants is converted to one.
func (r *reader) object(a *attribute, hint string) (*hclsyntax.ObjectConsExpr, bool) {
	e := a.expr
	if _, written := e.(*hclsyntax.ObjectConsExpr); !written && len(syntax.Variables(e)) == 0 {
		ctx, ok := r.constant(e, nil)
		if !ok {
			return nil, false
		}
		v, ok := evaluated(e, ctx, r.rep)
		if !ok {
			return nil, false
		}
		e = spread(&hclsyntax.LiteralValueExpr{Val: v, SrcRange: e.Range()}, r.rep)
	}
	object, ok := e.(*hclsyntax.ObjectConsExpr)
	if !ok {
		r.rep.fail(a.expr.Range(), hint, "%s must be written as a map", a.name)
	}
	return object, ok
}

func (r *reader) mapOf(a *attribute, variables map[string]cty.Value) map[string]string {
	if a == nil {
		return nil
	}
	out := map[string]string{}
	for _, x := range r.pairsIn(a, variables) {
		out[x.key.text] = x.value.text
	}
	return out
}
