package eval

import (
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/hashicorp/hcl/v2"
	"github.com/hashicorp/hcl/v2/hclsyntax"
	"github.com/zclconf/go-cty/cty"
	"github.com/zclconf/go-cty/cty/function"
)

// prepareFunctionCall evaluates, converts and charges for the arguments of a function call. It leaves invalid calls for the library to report.
func (m *stepMeter) prepareFunctionCall(e hclsyntax.FunctionCallExpr, ctx *hcl.EvalContext) hcl.Expression {
	f, ok := lookUpFunction(e.Name, ctx)
	if !ok {
		return &e
	}
	args := make([]*evaluatedExpr, len(e.Args))
	for i, a := range e.Args {
		args[i] = m.evaluateOperand(a, ctx)
	}
	if e.ExpandFinal {
		args, ok = m.expandFinalArgument(args)
		e.ExpandFinal = !ok
	}
	if ok && m.convertArguments(f, args) {
		args = m.chargeCostlyFunction(e.Name, args)
	}
	e.Args = make([]hclsyntax.Expression, len(args))
	for i, a := range args {
		e.Args[i] = a
	}
	return &e
}

func lookUpFunction(name string, ctx *hcl.EvalContext) (function.Function, bool) {
	for ; ctx != nil; ctx = ctx.Parent() {
		if f, ok := ctx.Functions[name]; ok {
			return f, true
		}
	}
	return function.Function{}, false
}

// expandFinalArgument replaces the last argument with its elements, as in f(list...), if it is a known list.
func (m *stepMeter) expandFinalArgument(args []*evaluatedExpr) ([]*evaluatedExpr, bool) {
	last := args[len(args)-1]
	list, marks := last.value.Unmark()
	if last.diags.HasErrors() || !isKnownAndNotNull(list) || !isSequence(list.Type()) {
		return args, false
	}
	m.chargeSteps(list.LengthInt() * len(marks))
	args = args[:len(args)-1]
	for _, v := range list.Elements() {
		args = append(args, &evaluatedExpr{Expression: last.Expression, value: v.WithMarks(marks)})
	}
	return args, true
}

// convertArguments converts the arguments to the types of f's parameters, and reports whether f can be called with them.
func (m *stepMeter) convertArguments(f function.Function, args []*evaluatedExpr) bool {
	params, rest := f.Params(), f.VarParam()
	if len(args) < len(params) || len(args) > len(params) && rest == nil {
		return false
	}
	ok := true
	for i, a := range args {
		param := rest
		if i < len(params) {
			param = &params[i]
		}
		if !param.AllowMarked && a.value.ContainsMarked() {
			m.chargeSteps(len(args) / typePairsPerStep) // the cty library copies all arguments once for each argument that has a cty mark
		}
		v, err := m.convert(a.value, param.Type)
		if err == nil {
			a.value = v
		}
		ok = ok && err == nil && !a.diags.HasErrors()
	}
	return ok
}

// chargeCostlyFunction charges in advance for, or precomputes, the functions that can cost much more than the size of their arguments.
func (m *stepMeter) chargeCostlyFunction(name string, args []*evaluatedExpr) []*evaluatedExpr {
	switch name {
	case "replace":
		m.chargeSteps(strings.Count(stringOrEmpty(args[0].value), stringOrEmpty(args[1].value)) * len(stringOrEmpty(args[2].value)) / stringBytesPerStep)
	case "split":
		m.chargeSteps(strings.Count(stringOrEmpty(args[1].value), stringOrEmpty(args[0].value)))
	case "join":
		for _, a := range args[1:] {
			if list, _ := a.value.Unmark(); isKnownAndNotNull(list) {
				m.chargeSteps(list.LengthInt() * len(stringOrEmpty(args[0].value)) / stringBytesPerStep)
			}
		}
	case "format":
		m.chargeFormatCall(args)
	case "tonumber":
		checkNumericString(args[0].value)
	case "lookup":
		if t := args[0].value.Type(); t.IsMapType() && isKnownAndNotNull(args[2].value) {
			if v, err := m.convert(args[2].value, t.ElementType()); err == nil {
				args[2].value = v
			}
		}
	case "coalesce":
		if m.unifyOperands(args) {
			return firstNotNull(args)
		}
	case "concat":
		if !slices.ContainsFunc(args, func(a *evaluatedExpr) bool { return !a.value.Type().IsListType() }) && m.unifyOperands(args) {
			return m.concatenateLists(args)
		}
	}
	return args
}

// formatVerbPattern matches a verb of format(), and captures its width, precision, argument number and letter.
var formatVerbPattern = regexp.MustCompile(`%%|%[-+# 0]*([0-9]*)(?:\.([0-9]*))?(?:\[([0-9]+)\])?([a-zA-Z])`)

func (m *stepMeter) chargeFormatCall(args []*evaluatedExpr) {
	number := func(digits string) int {
		n, _ := strconv.ParseInt(digits, 10, 32) // ParseInt yields 0 for an empty string, and the maximum on overflow
		return int(n)
	}
	format, i := stringOrEmpty(args[0].value), 0
	m.chargeSteps(strings.Count(format, "%"))
	for _, verb := range formatVerbPattern.FindAllStringSubmatch(format, -1) {
		if verb[0] == "%%" {
			continue
		}
		if i++; verb[3] != "" {
			i = number(verb[3])
		}
		if i >= len(args) {
			return
		}
		m.chargeSteps(number(verb[1])/stringBytesPerStep + number(verb[2])/stringBytesPerStep)
		m.chargeForValueSize(args[i].value)
		if !strings.Contains("vtsq", verb[4]) {
			checkNumericString(args[i].value)
		}
	}
}

// firstNotNull reduces arguments of one type to the one that coalesce would choose.
func firstNotNull(args []*evaluatedExpr) []*evaluatedExpr {
	first := args[max(0, slices.IndexFunc(args, func(a *evaluatedExpr) bool { return !a.value.IsNull() }))]
	return []*evaluatedExpr{first}
}

// concatenateLists reduces known lists of one type to a single list.
func (m *stepMeter) concatenateLists(args []*evaluatedExpr) []*evaluatedExpr {
	var all []cty.Value
	marks := make([]cty.ValueMarks, len(args))
	for i, a := range args {
		if !isKnownAndNotNull(a.value) {
			m.chargeQuadraticSteps(len(args))
			return args
		}
		var list cty.Value
		list, marks[i] = a.value.Unmark()
		all = append(all, list.AsValueSlice()...)
	}
	if len(all) > 0 {
		args[0].value = cty.ListVal(all)
	}
	args[0].value = args[0].value.WithMarks(marks...)
	return args[:1]
}
