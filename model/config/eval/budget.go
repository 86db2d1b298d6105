// Package eval wraps HCL's evaluator, and all evaluation goes through it. It counts the work of each evaluation and aborts at a limit. Where the
// library would take quadratic time, it precomputes the operands so that the library has nothing left to do.
package eval

import (
	"fmt"
	"math/big"

	"github.com/hashicorp/hcl/v2"
	"github.com/zclconf/go-cty/cty"
)

// Work is counted in steps rather than time, so that all nodes get the same result. A step is one value that a subexpression yields, or
// stringBytesPerStep bytes of a string.
const (
	maxSteps      = 2_000_000  // step limit for one evaluation
	maxTotalSteps = 20_000_000 // step limit for all evaluations that share one Budget
	maxValueDepth = 100        // deepest nesting of lists and maps, which a chain of local values can build up
	maxDigits     = 1000       // most digits of a computed number before the decimal point, or leading zeros after it

	// maxStepsForDeployedModel replaces maxSteps for an already deployed model. It exceeds what any release could evaluate within a deploy's timeout.
	maxStepsForDeployedModel = 100 * maxSteps

	stringBytesPerStep       = 32
	typePairsPerStep         = 50 // how many pairs of types the cty library compares in the time of one evaluation step
	stepsPerFractionalNumber = 16 // fractions cost extra evaluation steps, because the cty library compares them as decimal text
	stepsPerError            = 4  // errors cost extra evaluation steps, because they are copied at each level of the expression
	setCostFactor            = 16 // sets cost extra evaluation steps, because the cty library sorts a set whenever it reads it
)

// Budget counts the steps of all evaluations of one model or one plan. The zero value is ready for use.
type Budget struct {
	// Unlimited removes the limit on the total, and raises the limit per evaluation to maxStepsForDeployedModel. It is for models that are already deployed.
	Unlimited bool
	spent     int
}

// Spend counts work that is done outside the evaluator.
func (b *Budget) Spend(steps int) { b.spent += steps }

// SpendOn charges the budget for one more use of the value v, according to its size.
func (b *Budget) SpendOn(v cty.Value) error {
	return b.runMetered(func(m *stepMeter) { m.chargeForValueSize(v) })
}

// Err returns an error once the budget is used up.
func (b *Budget) Err() error {
	if b.spent > maxTotalSteps && !b.Unlimited {
		return newLimitError("evaluating the model's expressions takes more than %d steps in total", maxTotalSteps)
	}
	return nil
}

// LimitError describes a limit that an evaluation exceeded. It is also stored in the Extra field of the HCL diagnostic.
type LimitError struct{ text string }

func (e *LimitError) Error() string { return e.text }

func newLimitError(format string, limit int) *LimitError {
	return &LimitError{fmt.Sprintf(format, limit)}
}

// stepMeter counts the steps of one evaluation. At the limit it panics with a *LimitError, because the library's loops continue after errors.
type stepMeter struct{ steps, limit int }

func (b *Budget) runMetered(work func(*stepMeter)) (err error) {
	if err := b.Err(); err != nil {
		return err
	}
	m := &stepMeter{limit: maxSteps}
	if b.Unlimited {
		m.limit = maxStepsForDeployedModel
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

func errorToDiagnostics(err error, at hcl.Range) hcl.Diagnostics {
	return hcl.Diagnostics{{Severity: hcl.DiagError, Summary: err.Error(), Subject: &at, Extra: err}}
}

func (m *stepMeter) chargeSteps(steps int) {
	if m.steps += steps; m.steps > m.limit {
		panic(newLimitError("the expression takes more than %d steps", m.limit))
	}
}

// chargeQuadraticSteps charges in advance for a library call that compares each of n items with all the others.
func (m *stepMeter) chargeQuadraticSteps(n int) { m.chargeSteps(n * n / typePairsPerStep) }

// chargeForValueSize charges for the size of a value, checks its depth and its numbers, and returns the steps charged.
func (m *stepMeter) chargeForValueSize(v cty.Value) int {
	before := m.steps
	m.chargeForNestedValue(v, 0, 1)
	return m.steps - before
}

func (m *stepMeter) chargeForNestedValue(v cty.Value, depth, factor int) {
	v, marks := v.Unmark()
	m.chargeSteps(factor + len(marks))
	switch t := v.Type(); {
	case v.IsNull() || !v.IsKnown():
		m.chargeSteps(countNestedTypes(t) - 1)
	case t == cty.String:
		m.chargeSteps(len(v.AsString()) / stringBytesPerStep)
	case t == cty.Number:
		f := v.AsBigFloat()
		if checkNumberSize(f); !f.IsInt() {
			m.chargeSteps(stepsPerFractionalNumber)
		}
	case t == cty.Bool:
	case depth == maxValueDepth:
		panic(newLimitError("the value has more than %d lists and maps inside each other", maxValueDepth))
	case v.LengthInt() == 0:
		m.chargeSteps(countNestedTypes(t) - 1)
	default:
		if t.IsSetType() {
			factor *= setCostFactor
		}
		for key, element := range v.Elements() {
			if isMapping(t) {
				m.chargeSteps(len(key.AsString()) / stringBytesPerStep)
			}
			m.chargeForNestedValue(element, depth+1, factor)
		}
	}
}

func countNestedTypes(t cty.Type) int {
	n := 1
	for _, inner := range elementTypes(t) {
		n += countNestedTypes(inner)
	}
	return n
}

var (
	errTooManyDigits = newLimitError("the number is too large or too small: it has more than %d digits", maxDigits)
	maxExponent      = new(big.Int).Exp(big.NewInt(10), big.NewInt(maxDigits), nil).BitLen()
)

// checkNumberSize rejects a number such as 1e99999999: adding 1 to it takes 40 MB, and printing it takes hours.
func checkNumberSize(f *big.Float) {
	if exponent := f.MantExp(nil); max(exponent, -exponent) > maxExponent {
		panic(errTooManyDigits)
	}
}

// checkNumericString applies checkNumberSize to a string that the library is about to convert to a number.
func checkNumericString(v cty.Value) {
	s := stringOrEmpty(v)
	if len(s) > maxDigits {
		panic(errTooManyDigits)
	}
	if n, err := cty.ParseNumberVal(s); err == nil {
		checkNumberSize(n.AsBigFloat())
	}
}

// stringOrEmpty returns the value of a known string, and "" for any other value.
func stringOrEmpty(v cty.Value) string {
	if v.Type() != cty.String || !isKnownAndNotNull(v) {
		return ""
	}
	v, _ = v.Unmark()
	return v.AsString()
}

func isKnownAndNotNull(v cty.Value) bool { return v.IsKnown() && !v.IsNull() }
