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

// call prepares a function call. Wrong calls are left for the library to report.
func (m *meter) call(e hclsyntax.FunctionCallExpr, ctx *hcl.EvalContext) hcl.Expression {
	f, ok := lookUp(e.Name, ctx)
	if !ok {
		return &e
	}
	args := make([]*operand, len(e.Args))
	for i, a := range e.Args {
		args[i] = m.operand(a, ctx)
	}
	if e.ExpandFinal {
		args, ok = m.expand(args)
		e.ExpandFinal = !ok
	}
	if ok && m.convertArguments(f, args) {
		args = m.anticipate(e.Name, args)
	}
	e.Args = make([]hclsyntax.Expression, len(args))
	for i, a := range args {
		e.Args[i] = a
	}
	return &e
}

func lookUp(name string, ctx *hcl.EvalContext) (function.Function, bool) {
	for ; ctx != nil; ctx = ctx.Parent() {
		if f, ok := ctx.Functions[name]; ok {
			return f, true
		}
	}
	return function.Function{}, false
}

// expand replaces the last argument by its elements, if it is a known list.
func (m *meter) expand(args []*operand) ([]*operand, bool) {
	last := args[len(args)-1]
	list, marks := last.value.Unmark()
	if last.diags.HasErrors() || !present(list) || !isSequence(list.Type()) {
		return args, false
	}
	m.spend(list.LengthInt() * len(marks))
	args = args[:len(args)-1]
	for _, v := range list.Elements() {
		args = append(args, &operand{Expression: last.Expression, value: v.WithMarks(marks)})
	}
	return args, true
}

// convertArguments gives the arguments the types of their parameters, and reports whether f can be called with them.
func (m *meter) convertArguments(f function.Function, args []*operand) bool {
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
			m.spend(len(args) / stepPairs) // the library copies all arguments for each such one
		}
		v, err := m.convert(a.value, param.Type)
		if err == nil {
			a.value = v
		}
		ok = ok && err == nil && !a.diags.HasErrors()
	}
	return ok
}

// anticipate deals with the functions that can cost much more than the size of their arguments.
func (m *meter) anticipate(name string, args []*operand) []*operand {
	switch name {
	case "replace":
		m.spend(strings.Count(text(args[0].value), text(args[1].value)) * len(text(args[2].value)) / stepBytes)
	case "split":
		m.spend(strings.Count(text(args[1].value), text(args[0].value)))
	case "join":
		for _, a := range args[1:] {
			if list, _ := a.value.Unmark(); present(list) {
				m.spend(list.LengthInt() * len(text(args[0].value)) / stepBytes)
			}
		}
	case "format":
		m.anticipateFormat(args)
	case "tonumber":
		checkNumeral(args[0].value)
	case "lookup":
		if t := args[0].value.Type(); t.IsMapType() && present(args[2].value) {
			if v, err := m.convert(args[2].value, t.ElementType()); err == nil {
				args[2].value = v
			}
		}
	case "coalesce":
		if m.unifyOperands(args) {
			return firstNotNull(args)
		}
	case "concat":
		if !slices.ContainsFunc(args, func(a *operand) bool { return !a.value.Type().IsListType() }) && m.unifyOperands(args) {
			return m.concatenated(args)
		}
	}
	return args
}

// formatVerb captures the width, the precision, the argument's number and the letter.
var formatVerb = regexp.MustCompile(`%%|%[-+# 0]*([0-9]*)(?:\.([0-9]*))?(?:\[([0-9]+)\])?([a-zA-Z])`)

func (m *meter) anticipateFormat(args []*operand) {
	number := func(digits string) int {
		n, _ := strconv.ParseInt(digits, 10, 32) // 0 for none, and the largest for too many
		return int(n)
	}
	format, i := text(args[0].value), 0
	m.spend(strings.Count(format, "%"))
	for _, verb := range formatVerb.FindAllStringSubmatch(format, -1) {
		if verb[0] == "%%" {
			continue
		}
		if i++; verb[3] != "" {
			i = number(verb[3])
		}
		if i >= len(args) {
			return
		}
		m.spend(number(verb[1])/stepBytes + number(verb[2])/stepBytes)
		m.weigh(args[i].value)
		if !strings.Contains("vtsq", verb[4]) {
			checkNumeral(args[i].value)
		}
	}
}

// firstNotNull reduces arguments of one type to the one that coalesce chooses, with the marks of all.
func firstNotNull(args []*operand) []*operand {
	first := args[max(0, slices.IndexFunc(args, func(a *operand) bool { return !a.value.IsNull() }))]
	marks := make([]cty.ValueMarks, len(args))
	for i, a := range args {
		_, marks[i] = a.value.UnmarkDeep()
	}
	first.value = first.value.WithMarks(marks...)
	return []*operand{first}
}

// concatenated reduces known lists of one type to a single list.
func (m *meter) concatenated(args []*operand) []*operand {
	var all []cty.Value
	marks := make([]cty.ValueMarks, len(args))
	for i, a := range args {
		if !present(a.value) {
			m.spendPairs(len(args))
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
