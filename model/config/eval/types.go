package eval

import (
	"reflect"
	"slices"
	"strings"

	"github.com/hashicorp/hcl/v2"
	"github.com/hashicorp/hcl/v2/ext/typeexpr"
	"github.com/hashicorp/hcl/v2/gohcl"
	"github.com/hashicorp/hcl/v2/hclsyntax"
	"github.com/zclconf/go-cty/cty"
	"github.com/zclconf/go-cty/cty/gocty"
)

// Type parses a type constraint. It first replaces each DEFAULT of optional(TYPE, DEFAULT) in e with its value, because the library would evaluate
// and convert the default without limits.
func (b *Budget) Type(e hclsyntax.Expression) (cty.Type, *typeexpr.Defaults, hcl.Diagnostics) {
	var optional []*hclsyntax.FunctionCallExpr
	_ = hclsyntax.VisitAll(e, func(n hclsyntax.Node) hcl.Diagnostics {
		if call, ok := n.(*hclsyntax.FunctionCallExpr); ok && call.Name == "optional" && len(call.Args) == 2 {
			optional = append(optional, call)
		}
		return nil
	})
	for _, call := range slices.Backward(optional) { // process the innermost optional() calls first
		t, _, diags := typeexpr.TypeConstraintWithDefaults(call.Args[0])
		var v cty.Value
		if !diags.HasErrors() {
			v, diags = b.evaluateConstant(call.Args[1], t)
		}
		if diags.HasErrors() {
			return cty.DynamicPseudoType, nil, diags
		}
		call.Args[1] = &hclsyntax.LiteralValueExpr{Val: v, SrcRange: call.Args[1].Range()}
	}
	return typeexpr.TypeConstraintWithDefaults(e)
}

// evaluateConstant evaluates an expression without variables or functions, and converts the result to type t.
func (b *Budget) evaluateConstant(e hcl.Expression, t cty.Type) (cty.Value, hcl.Diagnostics) {
	v, diags := b.Evaluate(e, nil)
	if diags.HasErrors() {
		return v, diags
	}
	v, err := b.Convert(v, t)
	if err != nil {
		return v, hcl.Diagnostics{{Severity: hcl.DiagError, Summary: "Unsuitable value type", Detail: "Unsuitable value: " + err.Error(), Subject: e.Range().Ptr()}}
	}
	return v, nil
}

// WithDefaults is like d.Apply, but charges its work to the budget. v must have no cty marks.
func (b *Budget) WithDefaults(v cty.Value, d *typeexpr.Defaults) (out cty.Value, err error) {
	err = b.runMetered(func(m *stepMeter) {
		m.chargeForDefaults(v, d)
		out = d.Apply(v)
	})
	return out, err
}

func (m *stepMeter) chargeForDefaults(v cty.Value, d *typeexpr.Defaults) {
	if d == nil || !isKnownAndNotNull(v) || !v.CanIterateElements() {
		return
	}
	if v.Type().IsCollectionType() {
		m.chargeQuadraticSteps(v.LengthInt())
	}
	for name, fallback := range d.DefaultValues {
		m.chargeForValueSize(fallback)
		m.chargeForDefaults(fallback, d.Children[name])
	}
	for key, element := range v.Elements() {
		name := ""
		switch {
		case d.Type.IsObjectType():
			name = stringOrEmpty(key)
		case d.Type.IsTupleType():
			name = Key(key)
		}
		m.chargeForDefaults(element, d.Children[name])
	}
}

// Decode is like gohcl.DecodeBody, but charges its work to the budget. into must point to a struct whose fields are all attributes.
func (b *Budget) Decode(body hcl.Body, into any) hcl.Diagnostics {
	schema, _ := gohcl.ImpliedBodySchema(into)
	content, diags := body.Content(schema)
	for field, target := range reflect.ValueOf(into).Elem().Fields() {
		name, _, _ := strings.Cut(field.Tag.Get("hcl"), ",")
		a := content.Attributes[name]
		if a == nil || diags.HasErrors() {
			continue
		}
		t, err := gocty.ImpliedType(target.Interface())
		if err != nil {
			return errorToDiagnostics(err, a.Range)
		}
		var v cty.Value
		if v, diags = b.evaluateConstant(a.Expr, t); !diags.HasErrors() {
			diags = gohcl.DecodeExpression(hcl.StaticExpr(v, a.Expr.Range()), nil, target.Addr().Interface())
		}
	}
	return diags
}
