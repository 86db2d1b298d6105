package inventory

import (
	"fmt"
	"slices"
	"strings"

	"github.com/hashicorp/hcl/v2"
	"github.com/zclconf/go-cty/cty"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/quantity"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// ConstraintViolation returns why a node does not satisfy a constraint; "" if it does. A node without the attribute satisfies none but
// != and is_not_set.
func ConstraintViolation(k *config.Constraint, n NodeInfo, budget *config.Budget) string {
	if k.Expr != nil {
		return checkConstraintExpression(k, n, budget)
	}
	v, has := n.Attributes[k.Attribute]
	switch k.Attribute { // these come from the cluster, not from what the node announces
	case "name":
		v, has = Value{Text: n.Name}, true
	case state.AttrRole:
		v, has = Value{Text: n.Role}, true
	}
	if k.Operator == config.OpNotSet || !has && k.Operator == config.OpNotEqual {
		if !has {
			return ""
		}
		return formatConstraintViolation(k, fmt.Sprintf("the node's %s is %q", k.Attribute, v.Text))
	}
	if !has {
		return formatConstraintViolation(k, "the node has no "+k.Attribute)
	}
	ok, why := true, fmt.Sprintf("the node's %s is %q", strings.TrimPrefix(k.Attribute, "node."), v.Text)
	switch k.Operator {
	case config.OpEqual, config.OpIn:
		ok = slices.Contains(k.Values, v.Text)
	case config.OpNotEqual:
		ok = !slices.Contains(k.Values, v.Text)
	case config.OpContains:
		list := strings.Split(v.Text, ",")
		for i := range list {
			list[i] = strings.TrimSpace(list[i])
		}
		ok = !slices.ContainsFunc(k.Values, func(want string) bool { return !slices.Contains(list, want) })
	case config.OpLess, config.OpAtMost, config.OpMore, config.OpAtLeast:
		ok, why = checkNumericConstraint(k, v.Text, why)
	}
	if ok {
		return ""
	}
	return formatConstraintViolation(k, why)
}

func formatConstraintViolation(k *config.Constraint, why string) string {
	return fmt.Sprintf("constraint %s: %s", k.Text, why)
}

func checkNumericConstraint(k *config.Constraint, text, why string) (bool, string) {
	have, err := quantity.Parse(text)
	if err != nil {
		return false, why + ", which is not a number"
	}
	want, _ := quantity.Parse(k.Values[0]) // cannot fail: the number was validated when the model was parsed
	switch k.Operator {
	case config.OpLess:
		return have < want, why
	case config.OpAtMost:
		return have <= want, why
	case config.OpMore:
		return have > want, why
	}
	return have >= want, why
}

func checkConstraintExpression(k *config.Constraint, n NodeInfo, budget *config.Budget) string {
	holds, known := false, false
	scope := config.Scope{Node: n.Name, NodeAttrs: PlainValues(n.Attributes), Budget: budget}
	diags := config.Evaluate(k.Expr, scope, func(ctx *hcl.EvalContext, rep *config.Reporter) {
		if v, ok := config.ValueOf(k.Expr, ctx, rep); ok && !v.IsNull() && v.IsKnown() && v.Type() == cty.Bool {
			holds, known = v.True(), true
		}
	})
	switch {
	case diags.HasErrors():
		return formatConstraintViolation(k, diags[0].Summary)
	case !known:
		return formatConstraintViolation(k, "the expression is neither true nor false on this node")
	case !holds:
		return formatConstraintViolation(k, "the expression is false on this node")
	}
	return ""
}
