package config

import (
	"github.com/hashicorp/hcl/v2"
	"github.com/zclconf/go-cty/cty"

	"github.com/isonomia-mesh/isonomia/model/config/internal/eval"
)

// Budget bounds the work of all expressions of one plan together. The zero value is ready for use.
type Budget = eval.Budget

const limitHint = "The model computes too much. Write the result into a local value or a file, or let the service's program compute it."

// bailout is the panic with which a Reporter ends work that cannot succeed. Each further problem could cost a search
// for a similar name, and each further expression as much as the one that exceeded a limit.
type bailout struct{}

// guard runs work until it ends or r gives up.
func (r *Reporter) guard(work func()) {
	r.guarded = true
	defer func() {
		r.guarded = false
		if cause := recover(); cause != nil && cause != (bailout{}) {
			panic(cause)
		}
	}()
	work()
}

func (r *Reporter) giveUp() {
	if r.guarded {
		panic(bailout{})
	}
}

// steps returns the budget of all evaluations that report to r.
func (r *Reporter) steps() *Budget {
	if r.budget == nil {
		r.budget = &Budget{}
	}
	return r.budget
}

// exceeded reports an exceeded limit, unless it is nil, and gives up.
func (r *Reporter) exceeded(at hcl.Range, limit error) {
	if limit != nil {
		r.fail(at, limitHint, "%v", limit)
		r.giveUp()
	}
}

// spend counts work on an expression other than its evaluation.
func (r *Reporter) spend(at hcl.Range, steps int) {
	r.steps().Spend(steps)
	r.exceeded(at, r.steps().Err())
}

// evaluate returns the value and the errors of an expression. It reports only an exceeded limit.
func (r *Reporter) evaluate(e hcl.Expression, ctx *hcl.EvalContext) (cty.Value, hcl.Diagnostics) {
	v, diags := r.steps().Evaluate(e, ctx)
	if len(diags) > 0 {
		if limit, ok := diags[0].Extra.(*eval.LimitError); ok {
			r.exceeded(e.Range(), limit)
		}
	}
	return v, diags
}
