package config

import (
	"github.com/hashicorp/hcl/v2"
	"github.com/zclconf/go-cty/cty"

	"github.com/isonomia-mesh/isonomia/model/config/eval"
)

// Budget limits the total evaluation work of all expressions in one plan. The zero value is ready for use.
type Budget = eval.Budget

const evalLimitHint = "The model computes too much. Write the result into a local value or a file, or let the service's program compute it."

// abortPanic is the panic value with which a Reporter stops work that can no longer succeed. Continuing would be costly: each further error may
// search for a similar name, and each further expression may be as expensive as the one that exceeded a limit.
type abortPanic struct{}

// runAbortable runs work, and returns early if r calls abortEvaluation.
func (r *Reporter) runAbortable(work func()) {
	r.guarded = true
	defer func() {
		r.guarded = false
		if cause := recover(); cause != nil && cause != (abortPanic{}) {
			panic(cause)
		}
	}()
	work()
}

func (r *Reporter) abortEvaluation() {
	if r.guarded {
		panic(abortPanic{})
	}
}

func (r *Reporter) evalBudget() *Budget {
	if r.budget == nil {
		r.budget = &Budget{}
	}
	return r.budget
}

// abortIfLimitExceeded reports limit as an error and aborts the current work, unless limit is nil.
func (r *Reporter) abortIfLimitExceeded(at hcl.Range, limit error) {
	if limit != nil {
		r.fail(at, evalLimitHint, "%v", limit)
		r.abortEvaluation()
	}
}

// chargeEvalSteps counts work on an expression, other than evaluating it, against the budget.
func (r *Reporter) chargeEvalSteps(at hcl.Range, steps int) {
	r.evalBudget().Spend(steps)
	r.abortIfLimitExceeded(at, r.evalBudget().Err())
}

// evaluate returns an expression's value and diagnostics. Only an exceeded limit is reported to r; the caller handles other errors.
func (r *Reporter) evaluate(e hcl.Expression, ctx *hcl.EvalContext) (cty.Value, hcl.Diagnostics) {
	v, diags := r.evalBudget().Evaluate(e, ctx)
	if len(diags) > 0 {
		if limit, ok := diags[0].Extra.(*eval.LimitError); ok {
			r.abortIfLimitExceeded(e.Range(), limit)
		}
	}
	return v, diags
}
