package eval

import (
	"github.com/hashicorp/hcl/v2"
	"github.com/hashicorp/hcl/v2/hclsyntax"
	"github.com/zclconf/go-cty/cty"
)

// Evaluate is like e.Value, but charges its work to the budget and fails at a limit.
func (b *Budget) Evaluate(e hcl.Expression, ctx *hcl.EvalContext) (v cty.Value, diags hcl.Diagnostics) {
	if err := b.runMetered(func(m *stepMeter) { v, diags = m.evaluate(e, ctx) }); err != nil {
		return cty.DynamicVal, errorToDiagnostics(err, e.Range())
	}
	return v, diags
}

// meteredExpr wraps a subexpression so that its evaluation is charged to a stepMeter.
type meteredExpr struct {
	hclsyntax.Expression
	m *stepMeter
}

func (e meteredExpr) Value(ctx *hcl.EvalContext) (cty.Value, hcl.Diagnostics) {
	return e.m.evaluate(e.Expression, ctx)
}

func (m *stepMeter) wrapExpr(e hclsyntax.Expression) hclsyntax.Expression {
	if e == nil {
		return nil
	}
	return meteredExpr{e, m}
}

func (m *stepMeter) wrapExprs(list []hclsyntax.Expression) []hclsyntax.Expression {
	out := make([]hclsyntax.Expression, len(list))
	for i, e := range list {
		out[i] = m.wrapExpr(e)
	}
	return out
}

type evaluatedExpr struct {
	hclsyntax.Expression
	value cty.Value
	diags hcl.Diagnostics
}

func (e *evaluatedExpr) Value(*hcl.EvalContext) (cty.Value, hcl.Diagnostics) { return e.value, e.diags }

func (m *stepMeter) evaluateOperand(e hclsyntax.Expression, ctx *hcl.EvalContext) *evaluatedExpr {
	v, diags := m.evaluate(e, ctx)
	return &evaluatedExpr{e, v, diags}
}

// evaluateCollection evaluates the collection in an index expression without charging for its size. Only the selected element is charged.
func (m *stepMeter) evaluateCollection(e hclsyntax.Expression, ctx *hcl.EvalContext) *evaluatedExpr {
	v, diags := m.copyWithMeteredChildren(e, ctx).Value(ctx)
	return &evaluatedExpr{e, v, diags}
}

func (m *stepMeter) evaluate(e hcl.Expression, ctx *hcl.EvalContext) (cty.Value, hcl.Diagnostics) {
	v, diags := m.copyWithMeteredChildren(e, ctx).Value(ctx)
	m.chargeForValueSize(v)
	m.chargeSteps(stepsPerError * len(diags))
	return v, diags
}

// copyWithMeteredChildren returns a copy of a syntax node whose children are metered. The original tree is shared between evaluations, so it is not modified.
func (m *stepMeter) copyWithMeteredChildren(e hcl.Expression, ctx *hcl.EvalContext) hcl.Expression {
	switch e := e.(type) {
	case *hclsyntax.ParenthesesExpr:
		m.chargeSteps(1)
		return m.copyWithMeteredChildren(e.Expression, ctx)
	case *hclsyntax.TemplateWrapExpr:
		m.chargeSteps(1)
		return m.copyWithMeteredChildren(e.Wrapped, ctx)
	case *hclsyntax.TemplateExpr:
		if !e.IsStringLiteral() {
			return &hclsyntax.TemplateExpr{Parts: m.wrapExprs(e.Parts), SrcRange: e.SrcRange}
		}
	case *hclsyntax.TemplateJoinExpr:
		return &hclsyntax.TemplateJoinExpr{Tuple: m.wrapExpr(e.Tuple)}
	case *hclsyntax.TupleConsExpr:
		c := *e
		c.Exprs = m.wrapExprs(e.Exprs)
		return &c
	case *hclsyntax.ObjectConsExpr:
		c := *e
		c.Items = make([]hclsyntax.ObjectConsItem, len(e.Items))
		for i, item := range e.Items {
			c.Items[i] = hclsyntax.ObjectConsItem{KeyExpr: m.wrapExpr(item.KeyExpr), ValueExpr: m.wrapExpr(item.ValueExpr)}
		}
		return &c
	case *hclsyntax.ObjectConsKeyExpr:
		switch e.Wrapped.(type) {
		case *hclsyntax.ScopeTraversalExpr, *hclsyntax.LiteralValueExpr: // leave the key unwrapped, because it may be a bare name
		default:
			return m.copyWithMeteredChildren(e.Wrapped, ctx)
		}
	case *hclsyntax.ForExpr:
		c := *e
		c.CollExpr, c.KeyExpr, c.ValExpr, c.CondExpr = m.wrapExpr(e.CollExpr), m.wrapExpr(e.KeyExpr), m.wrapExpr(e.ValExpr), m.wrapExpr(e.CondExpr)
		return &c
	case *hclsyntax.SplatExpr:
		c := *e
		c.Source, c.Each = m.wrapExpr(e.Source), m.wrapExpr(e.Each)
		return &c
	case *hclsyntax.ScopeTraversalExpr:
		root, _ := e.Traversal[:1].TraverseAbs(ctx)
		m.checkIndexKeys(root, e.Traversal[1:])
	case *hclsyntax.RelativeTraversalExpr:
		c, source := *e, m.evaluateCollection(e.Source, ctx)
		m.checkIndexKeys(source.value, e.Traversal)
		c.Source = source
		return &c
	case *hclsyntax.IndexExpr:
		c, source, key := *e, m.evaluateCollection(e.Collection, ctx), m.evaluateOperand(e.Key, ctx)
		m.checkIndexKeys(source.value, hcl.Traversal{hcl.TraverseIndex{Key: key.value}})
		c.Collection, c.Key = source, key
		return &c
	case *hclsyntax.UnaryOpExpr:
		c := *e
		c.Val = m.evaluateOperatorOperand(e.Op, e.Val, ctx)
		return &c
	case *hclsyntax.BinaryOpExpr:
		c := *e
		c.LHS, c.RHS = m.evaluateOperatorOperand(e.Op, e.LHS, ctx), m.evaluateOperatorOperand(e.Op, e.RHS, ctx)
		return &c
	case *hclsyntax.ConditionalExpr:
		c, yes, no := *e, m.evaluateOperand(e.TrueResult, ctx), m.evaluateOperand(e.FalseResult, ctx)
		if yes.value.Type() != cty.DynamicPseudoType && no.value.Type() != cty.DynamicPseudoType {
			m.unifyOperands([]*evaluatedExpr{yes, no})
		}
		c.Condition, c.TrueResult, c.FalseResult = m.wrapExpr(e.Condition), yes, no
		return &c
	case *hclsyntax.FunctionCallExpr:
		return m.prepareFunctionCall(*e, ctx)
	}
	return e
}

func (m *stepMeter) evaluateOperatorOperand(op *hclsyntax.Operation, e hclsyntax.Expression, ctx *hcl.EvalContext) *evaluatedExpr {
	x := m.evaluateOperand(e, ctx)
	if op.Impl.Params()[0].Type == cty.Number {
		checkNumericString(x.value)
	}
	return x
}

// checkIndexKeys checks the size of the numeric strings that a traversal of v uses as list indexes.
func (m *stepMeter) checkIndexKeys(v cty.Value, steps hcl.Traversal) {
	m.chargeSteps(len(steps))
	for i, step := range steps {
		if index, ok := step.(hcl.TraverseIndex); ok && isSequence(v.Type()) {
			checkNumericString(index.Key)
		}
		if i < len(steps)-1 {
			v, _ = step.TraversalStep(v)
		}
	}
}
