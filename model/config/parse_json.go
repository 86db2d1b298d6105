package config

import (
	"strings"

	"github.com/hashicorp/hcl/v2"
	"github.com/hashicorp/hcl/v2/hclsyntax"
	"github.com/zclconf/go-cty/cty"

	"github.com/isonomia-mesh/isonomia/model/config/syntax"
	"github.com/isonomia-mesh/isonomia/model/config/written"
)

// nativeExpr returns an expression in the native syntax. It translates those of the JSON form, whose strings are
// templates, so that all later code handles one kind.
func (r *reader) nativeExpr(e hcl.Expression) hclsyntax.Expression {
	if native, ok := e.(hclsyntax.Expression); ok {
		return native
	}
	at := e.Range()
	if list, diags := hcl.ExprList(e); !diags.HasErrors() {
		out := &hclsyntax.TupleConsExpr{SrcRange: at, OpenRange: e.StartRange()}
		for _, x := range list {
			out.Exprs = append(out.Exprs, r.nativeExpr(x))
		}
		return out
	}
	if pairs, diags := hcl.ExprMap(e); !diags.HasErrors() {
		out := &hclsyntax.ObjectConsExpr{SrcRange: at, OpenRange: e.StartRange()}
		for _, x := range pairs {
			out.Items = append(out.Items, hclsyntax.ObjectConsItem{KeyExpr: r.nativeExpr(x.Key), ValueExpr: r.nativeExpr(x.Value)})
		}
		return out
	}
	v, _ := r.rep.evaluate(e, nil)
	if v.Type() == cty.String && v.IsKnown() && !v.IsNull() {
		return template(v.AsString(), at, r.rep)
	}
	literal := &hclsyntax.LiteralValueExpr{Val: v, SrcRange: at}
	written.Number(literal, r.src.Files[at.Filename])
	return literal
}

// template parses the content of a JSON string. Escapes in it shift the positions after them.
func template(text string, at hcl.Range, rep *Reporter) hclsyntax.Expression {
	literal := &hclsyntax.LiteralValueExpr{Val: cty.StringVal(text), SrcRange: at}
	if !strings.Contains(text, "${") && !strings.Contains(text, "%{") {
		return &hclsyntax.TemplateExpr{Parts: []hclsyntax.Expression{literal}, SrcRange: at}
	}
	start := at.Start
	start.Byte++
	start.Column++
	e, diags, too := syntax.Template([]byte(text), at.Filename, start)
	if !rep.within(too) {
		return literal
	}
	rep.addHCL(diags)
	if diags.HasErrors() {
		return literal
	}
	return e
}
