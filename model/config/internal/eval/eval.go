package eval

import (
	"github.com/hashicorp/hcl/v2"
	"github.com/hashicorp/hcl/v2/hclsyntax"
	"github.com/zclconf/go-cty/cty"
)

// Evaluate is e.Value within the limits.
func (b *Budget) Evaluate(e hcl.Expression, ctx *hcl.EvalContext) (v cty.Value, diags hcl.Diagnostics) {
	if err := b.run(func(m *meter) { v, diags = m.value(e, ctx) }); err != nil {
		return cty.DynamicVal, diagnose(err, e.Range())
	}
	return v, diags
}

// metered is a part of an expression that the library evaluates through a meter.
type metered struct {
	hclsyntax.Expression
	m *meter
}

func (e metered) Value(ctx *hcl.EvalContext) (cty.Value, hcl.Diagnostics) {
	return e.m.value(e.Expression, ctx)
}

func (m *meter) wrap(e hclsyntax.Expression) hclsyntax.Expression {
	if e == nil {
		return nil
	}
	return metered{e, m}
}

func (m *meter) wrapAll(list []hclsyntax.Expression) []hclsyntax.Expression {
	out := make([]hclsyntax.Expression, len(list))
	for i, e := range list {
		out[i] = m.wrap(e)
	}
	return out
}

// operand is a part of an expression that was evaluated in advance.
type operand struct {
	hclsyntax.Expression
	value cty.Value
	diags hcl.Diagnostics
}

func (e *operand) Value(*hcl.EvalContext) (cty.Value, hcl.Diagnostics) { return e.value, e.diags }

func (m *meter) operand(e hclsyntax.Expression, ctx *hcl.EvalContext) *operand {
	v, diags := m.value(e, ctx)
	return &operand{e, v, diags}
}

// collection evaluates the operand of an index. Only the element that is taken is paid for.
func (m *meter) collection(e hclsyntax.Expression, ctx *hcl.EvalContext) *operand {
	v, diags := m.prepare(e, ctx).Value(ctx)
	return &operand{e, v, diags}
}

func (m *meter) value(e hcl.Expression, ctx *hcl.EvalContext) (cty.Value, hcl.Diagnostics) {
	v, diags := m.prepare(e, ctx).Value(ctx)
	m.weigh(v)
	m.spend(errorSteps * len(diags))
	return v, diags
}

// prepare returns a copy of a node whose children are metered. The tree itself is shared between evaluations.
func (m *meter) prepare(e hcl.Expression, ctx *hcl.EvalContext) hcl.Expression {
	switch e := e.(type) {
	case *hclsyntax.ParenthesesExpr:
		m.spend(1)
		return m.prepare(e.Expression, ctx)
	case *hclsyntax.TemplateWrapExpr:
		m.spend(1)
		return m.prepare(e.Wrapped, ctx)
	case *hclsyntax.TemplateExpr:
		if !e.IsStringLiteral() {
			return &hclsyntax.TemplateExpr{Parts: m.wrapAll(e.Parts), SrcRange: e.SrcRange}
		}
	case *hclsyntax.TemplateJoinExpr:
		return &hclsyntax.TemplateJoinExpr{Tuple: m.wrap(e.Tuple)}
	case *hclsyntax.TupleConsExpr:
		c := *e
		c.Exprs = m.wrapAll(e.Exprs)
		return &c
	case *hclsyntax.ObjectConsExpr:
		c := *e
		c.Items = make([]hclsyntax.ObjectConsItem, len(e.Items))
		for i, item := range e.Items {
			c.Items[i] = hclsyntax.ObjectConsItem{KeyExpr: m.wrap(item.KeyExpr), ValueExpr: m.wrap(item.ValueExpr)}
		}
		return &c
	case *hclsyntax.ObjectConsKeyExpr:
		switch e.Wrapped.(type) {
		case *hclsyntax.ScopeTraversalExpr, *hclsyntax.LiteralValueExpr: // may be a bare name
		default:
			return m.prepare(e.Wrapped, ctx)
		}
	case *hclsyntax.ForExpr:
		c := *e
		c.CollExpr, c.KeyExpr, c.ValExpr, c.CondExpr = m.wrap(e.CollExpr), m.wrap(e.KeyExpr), m.wrap(e.ValExpr), m.wrap(e.CondExpr)
		return &c
	case *hclsyntax.SplatExpr:
		c := *e
		c.Source, c.Each = m.wrap(e.Source), m.wrap(e.Each)
		return &c
	case *hclsyntax.ScopeTraversalExpr:
		root, _ := e.Traversal[:1].TraverseAbs(ctx)
		m.checkKeys(root, e.Traversal[1:])
	case *hclsyntax.RelativeTraversalExpr:
		c, source := *e, m.collection(e.Source, ctx)
		m.checkKeys(source.value, e.Traversal)
		c.Source = source
		return &c
	case *hclsyntax.IndexExpr:
		c, source, key := *e, m.collection(e.Collection, ctx), m.operand(e.Key, ctx)
		m.checkKeys(source.value, hcl.Traversal{hcl.TraverseIndex{Key: key.value}})
		c.Collection, c.Key = source, key
		return &c
	case *hclsyntax.UnaryOpExpr:
		c := *e
		c.Val = m.operandOf(e.Op, e.Val, ctx)
		return &c
	case *hclsyntax.BinaryOpExpr:
		c := *e
		c.LHS, c.RHS = m.operandOf(e.Op, e.LHS, ctx), m.operandOf(e.Op, e.RHS, ctx)
		return &c
	case *hclsyntax.ConditionalExpr:
		c, yes, no := *e, m.operand(e.TrueResult, ctx), m.operand(e.FalseResult, ctx)
		if yes.value.Type() != cty.DynamicPseudoType && no.value.Type() != cty.DynamicPseudoType {
			m.unifyOperands([]*operand{yes, no})
		}
		c.Condition, c.TrueResult, c.FalseResult = m.wrap(e.Condition), yes, no
		return &c
	case *hclsyntax.FunctionCallExpr:
		return m.call(*e, ctx)
	}
	return e
}

func (m *meter) operandOf(op *hclsyntax.Operation, e hclsyntax.Expression, ctx *hcl.EvalContext) *operand {
	x := m.operand(e, ctx)
	if op.Impl.Params()[0].Type == cty.Number {
		checkNumeral(x.value)
	}
	return x
}

// checkKeys checks the strings that a traversal of v uses as indexes of lists.
func (m *meter) checkKeys(v cty.Value, steps hcl.Traversal) {
	m.spend(len(steps))
	for i, step := range steps {
		if index, ok := step.(hcl.TraverseIndex); ok && isSequence(v.Type()) {
			checkNumeral(index.Key)
		}
		if i < len(steps)-1 {
			v, _ = step.TraversalStep(v)
		}
	}
}
