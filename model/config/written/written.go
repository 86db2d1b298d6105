// Package written keeps the spelling of a number in a model when the number is converted to a string. That matters
// because 24.10 may be a version, 08989 a postcode and 0640 a file mode.
package written

import (
	"math"
	"math/big"
	"slices"
	"strconv"

	"github.com/hashicorp/hcl/v2"
	"github.com/hashicorp/hcl/v2/hclsyntax"
	"github.com/zclconf/go-cty/cty"
	"github.com/zclconf/go-cty/cty/convert"
	"github.com/zclconf/go-cty/cty/function"
)

// as marks a number with its text in the model.
type as string

// Mark marks a number with the text that stands for it.
func Mark(v cty.Value, text string) cty.Value { return v.Mark(as(text)) }

// Numbers marks the number literals below a syntax node. Literals in keys and templates are converted to strings at once.
func Numbers(node hclsyntax.Node, source []byte) {
	_ = hclsyntax.VisitAll(node, func(n hclsyntax.Node) hcl.Diagnostics {
		switch n := n.(type) {
		case *hclsyntax.LiteralValueExpr:
			Number(n, source)
		case *hclsyntax.ObjectConsKeyExpr:
			become(source, n.Wrapped)
		case *hclsyntax.TemplateExpr:
			become(source, n.Parts...)
		}
		return nil
	})
}

// become converts the number literals in a list to strings.
func become(source []byte, list ...hclsyntax.Expression) {
	for _, e := range list {
		if literal, ok := e.(*hclsyntax.LiteralValueExpr); ok {
			Number(literal, source)
			literal.Val = Text(literal.Val)
		}
	}
}

// Number marks a literal if it is a number that Go would write differently.
func Number(literal *hclsyntax.LiteralValueExpr, source []byte) {
	v := literal.Val
	if v.IsMarked() || v.IsNull() || !v.IsKnown() || v.Type() != cty.Number || !literal.SrcRange.CanSliceBytes(source) {
		return
	}
	if text := string(literal.SrcRange.SliceBytes(source)); plain(v) != text {
		literal.Val = Mark(v, text)
	}
}

// plain is the text that the language makes of a number.
func plain(number cty.Value) string {
	if n, accuracy := number.AsBigFloat().Int64(); accuracy == big.Exact && !number.AsBigFloat().Signbit() && n <= math.MaxInt32 {
		return strconv.FormatInt(n, 10) // the library searches the shortest text of 512 bits, which takes a hundred times as long
	}
	text, err := convert.Convert(number, cty.String)
	if err != nil {
		return ""
	}
	return text.AsString()
}

// Text returns v for use in a text: a number as it was written. Results of calculations and elements of lists inherit marks, so a mark counts
// only if the number is the same.
func Text(v cty.Value) cty.Value {
	bare, marks := v.Unmark()
	if len(marks) > 0 && !bare.IsNull() && bare.IsKnown() && bare.Type() == cty.Number {
		for m := range marks {
			text, _ := m.(as)
			switch number, err := cty.ParseNumberVal(string(text)); {
			case err != nil:
			case number.RawEquals(bare):
				return cty.StringVal(string(text))
			case number.Negate().RawEquals(bare):
				return cty.StringVal("-" + string(text))
			}
		}
	}
	bare, _ = bare.UnmarkDeep()
	return bare
}

// Texts restores the spelling of numbers that HCL converted to strings: in a string, or a list or map of strings. Other
// values are unchanged.
func Texts(v cty.Value) cty.Value {
	bare, marks := v.Unmark()
	t := bare.Type()
	switch {
	case bare.IsNull() || !bare.IsKnown():
	case t == cty.String:
		for m := range marks {
			text, _ := m.(as)
			if number, err := cty.ParseNumberVal(string(text)); err == nil && plain(number) == bare.AsString() {
				return cty.StringVal(string(text))
			}
		}
	case t.Equals(cty.List(cty.String)) && bare.LengthInt() > 0:
		var list []cty.Value
		for _, e := range Elements(v) {
			list = append(list, Texts(e))
		}
		return cty.ListVal(list)
	case t.Equals(cty.Map(cty.String)) && bare.LengthInt() > 0:
		all := map[string]cty.Value{}
		for k, e := range Elements(v) {
			all[k.AsString()] = Texts(e)
		}
		return cty.MapVal(all)
	}
	return v
}

// Functions wraps the named string functions in all, so that they see numbers as they were written. It returns all.
func Functions(all map[string]function.Function, names ...string) map[string]function.Function {
	for _, name := range names {
		all[name] = textual(all[name])
	}
	return all
}

func textual(f function.Function) function.Function {
	params, rest := slices.Clone(f.Params()), f.VarParam()
	for i := range params {
		params[i].AllowMarked = true
	}
	if rest != nil {
		all := *rest
		all.AllowMarked = true
		rest = &all
	}
	texts := func(args []cty.Value) []cty.Value {
		args = slices.Clone(args)
		for i, v := range args {
			if i >= len(params) && rest.Type == cty.DynamicPseudoType || i < len(params) && params[i].Type == cty.DynamicPseudoType {
				if bare, _ := v.Unmark(); bare.Type() == cty.Number {
					v = Text(v)
				}
			}
			args[i], _ = Texts(v).UnmarkDeep()
		}
		return args
	}
	return function.New(&function.Spec{
		Params: params, VarParam: rest,
		Type: func(args []cty.Value) (cty.Type, error) { return f.ReturnTypeForValues(texts(args)) },
		Impl: func(args []cty.Value, _ cty.Type) (cty.Value, error) { return f.Call(texts(args)) },
	})
}
