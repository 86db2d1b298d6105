// Package eval is the only entrance to HCL's evaluator. It counts the work of each evaluation and ends it at a limit.
// Where the library would take quadratic time, it prepares the operands so that the library has nothing left to do.
package eval

import (
	"fmt"
	"math/big"

	"github.com/hashicorp/hcl/v2"
	"github.com/zclconf/go-cty/cty"
)

// Work is counted in steps and not in time, so that all nodes reach the same verdict. A step is one value that a part
// of an expression yields, or stepBytes of a string.
const (
	maxSteps      = 2_000_000  // of one evaluation
	maxTotalSteps = 20_000_000 // of one Budget
	maxValueDepth = 100        // lists and maps inside each other; locals can stack them
	maxDigits     = 1000       // of a computed number, before its point or as zeros after it

	// maxDeployedSteps replaces maxSteps for a stored model. It is more than any release had time for in a deploy.
	maxDeployedSteps = 100 * maxSteps

	stepBytes     = 32
	stepPairs     = 50 // pairs of types that the library compares in the time of a step
	fractionSteps = 16 // the library compares fractions by their decimal texts
	errorSteps    = 4  // an error is copied at each level of its expression
	setFactor     = 16 // the library sorts a set whenever it reads it
)

// Budget counts the steps of all evaluations of one model or one plan. The zero value is ready for use.
type Budget struct {
	// Unlimited leaves only the limits of each single evaluation, with maxDeployedSteps. It is for what was deployed already.
	Unlimited bool
	spent     int
}

// Spend counts work that is done outside the evaluator.
func (b *Budget) Spend(steps int) { b.spent += steps }

// SpendOn counts one more use of a value.
func (b *Budget) SpendOn(v cty.Value) error { return b.run(func(m *meter) { m.weigh(v) }) }

// Err returns an error once the budget is used up.
func (b *Budget) Err() error {
	if b.spent > maxTotalSteps && !b.Unlimited {
		return exceeded("evaluating the model's expressions takes more than %d steps in total", maxTotalSteps)
	}
	return nil
}

// LimitError names a limit that an evaluation exceeded. It is also the Extra of the diagnostic.
type LimitError struct{ text string }

func (e *LimitError) Error() string { return e.text }

func exceeded(format string, limit int) *LimitError {
	return &LimitError{fmt.Sprintf(format, limit)}
}

// meter counts the steps of one evaluation. It panics with a *LimitError, because the library's loops go on after errors.
type meter struct{ steps, limit int }

// run calls work with a new meter, and returns the limit that it exceeded.
func (b *Budget) run(work func(*meter)) (err error) {
	if err := b.Err(); err != nil {
		return err
	}
	m := &meter{limit: maxSteps}
	if b.Unlimited {
		m.limit = maxDeployedSteps
	}
	defer func() {
		b.Spend(min(m.steps, maxSteps))
		switch cause := recover().(type) {
		case nil:
			err = b.Err()
		case *LimitError:
			err = cause
		default:
			panic(cause)
		}
	}()
	work(m)
	return nil
}

func diagnose(err error, at hcl.Range) hcl.Diagnostics {
	return hcl.Diagnostics{{Severity: hcl.DiagError, Summary: err.Error(), Subject: &at, Extra: err}}
}

func (m *meter) spend(steps int) {
	if m.steps += steps; m.steps > m.limit {
		panic(exceeded("the expression takes more than %d steps", m.limit))
	}
}

// spendPairs pays in advance for a library call that compares each of n things with all others.
func (m *meter) spendPairs(n int) { m.spend(n * n / stepPairs) }

// weigh pays for a value, checks its depth and its numbers, and returns the steps that it cost.
func (m *meter) weigh(v cty.Value) int {
	before := m.steps
	m.weighAt(v, 0, 1)
	return m.steps - before
}

func (m *meter) weighAt(v cty.Value, depth, factor int) {
	v, marks := v.Unmark()
	m.spend(factor + len(marks))
	switch t := v.Type(); {
	case v.IsNull() || !v.IsKnown():
		m.spend(typeSize(t) - 1)
	case t == cty.String:
		m.spend(len(v.AsString()) / stepBytes)
	case t == cty.Number:
		f := v.AsBigFloat()
		if checkNumber(f); !f.IsInt() {
			m.spend(fractionSteps)
		}
	case t == cty.Bool:
	case depth == maxValueDepth:
		panic(exceeded("the value has more than %d lists and maps inside each other", maxValueDepth))
	case v.LengthInt() == 0:
		m.spend(typeSize(t) - 1)
	default:
		if t.IsSetType() {
			factor *= setFactor
		}
		for key, element := range v.Elements() {
			if isMapping(t) {
				m.spend(len(key.AsString()) / stepBytes)
			}
			m.weighAt(element, depth+1, factor)
		}
	}
}

// typeSize counts the types in t, including itself.
func typeSize(t cty.Type) int {
	n := 1
	for _, inner := range elementTypes(t) {
		n += typeSize(inner)
	}
	return n
}

var (
	errDigits   = exceeded("the number is too large or too small: it has more than %d digits", maxDigits)
	maxExponent = new(big.Int).Exp(big.NewInt(10), big.NewInt(maxDigits), nil).BitLen()
)

// checkNumber refuses a number such as 1e99999999: adding 1 to it takes 40 MB, and printing it takes hours.
func checkNumber(f *big.Float) {
	if exponent := f.MantExp(nil); max(exponent, -exponent) > maxExponent {
		panic(errDigits)
	}
}

// checkNumeral is checkNumber for a value that the library is about to convert to a number.
func checkNumeral(v cty.Value) {
	s := text(v)
	if len(s) > maxDigits {
		panic(errDigits)
	}
	if n, err := cty.ParseNumberVal(s); err == nil {
		checkNumber(n.AsBigFloat())
	}
}

// text returns a known string, and "" for any other value.
func text(v cty.Value) string {
	if v.Type() != cty.String || !present(v) {
		return ""
	}
	v, _ = v.Unmark()
	return v.AsString()
}

func present(v cty.Value) bool { return v.IsKnown() && !v.IsNull() }
