package config

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/hashicorp/hcl/v2"
	"github.com/hashicorp/hcl/v2/ext/typeexpr"
	"github.com/hashicorp/hcl/v2/hclsyntax"
	"github.com/zclconf/go-cty/cty"

	"github.com/isonomia-mesh/isonomia/internal/text/suggest"
	"github.com/isonomia-mesh/isonomia/model/config/limits"
	"github.com/isonomia-mesh/isonomia/model/config/syntax"
	"github.com/isonomia-mesh/isonomia/model/config/written"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// Values of variables come from these places: the default, the environment, the files *.auto.vars.hcl by name, then --var and
// --var-file in their order. A later one wins, as in Terraform.

// GivenFile is the file in a Source with the values from the command line and the environment, as the JSON form of Given.
const GivenFile = "given.vars.json"

// VariablePrefix begins the names of environment variables that give values: $ISONOMIA_VAR_NAME.
const VariablePrefix = "ISONOMIA_VAR_"

// Given has the values that an operator gave beside the files of a model.
type Given struct {
	Environment map[string]string `json:"environment,omitempty"` // by name of the variable
	Arguments   []Argument        `json:"arguments,omitempty"`   // in their order
}

// Argument is one --var or --var-file.
type Argument struct {
	File  string `json:"file,omitempty"` // a file of the Source; "": Name and Value count
	Name  string `json:"name,omitempty"`
	Value string `json:"value,omitempty"`
}

// IsVarsFile reports whether a file has values of variables, and is no part of the model itself.
func IsVarsFile(name string) bool {
	return strings.HasSuffix(name, ".vars.hcl") || strings.HasSuffix(name, ".vars.hcl.json")
}

// IsAutoVarsFile reports whether a file with values of variables is loaded automatically.
func IsAutoVarsFile(name string) bool {
	return strings.HasSuffix(name, ".auto.vars.hcl") || strings.HasSuffix(name, ".auto.vars.hcl.json")
}

// VariableNames returns the names of the variables that a model declares, in order. Mistakes are for Parse to find.
func VariableNames(src state.Source) []string {
	var out []string
	for name, text := range src.Files {
		if IsVarsFile(name) || !strings.Contains(string(text), "variable") {
			continue
		}
		for _, f := range readFiles(state.Source{Files: map[string][]byte{name: text}}, &Reporter{}) {
			if f == nil || f.Body == nil {
				continue
			}
			found, _, _ := f.Body.PartialContent(&hcl.BodySchema{Blocks: []hcl.BlockHeaderSchema{{Type: "variable", LabelNames: []string{"NAME"}}}})
			for _, b := range found.Blocks {
				out = append(out, b.Labels[0])
			}
		}
	}
	slices.Sort(out)
	return slices.Compact(out)
}

// variable is a declared one with its value.
type variable struct {
	name        string
	description string
	at          hcl.Range // of its header
	typ         cty.Type
	defaults    *typeexpr.Defaults // of optional attributes in its type
	nullable    bool
	sensitive   bool       // no message shows its value
	fallback    *attribute // nil: a value must be given
	validations []content
	given       *givenValue
	value       cty.Value
	bad         bool // it has an error that was already reported
}

// givenValue is a value as it was given.
type givenValue struct {
	expr hclsyntax.Expression // in a file
	text string               // or as a text
	from string               // where: "--var", or the name of the environment variable
	at   hcl.Range            // of expr
}

// variables reads the variable blocks and what was given for them.
func (p *parser) variables(blocks []block) map[string]*variable {
	out := map[string]*variable{}
	for _, b := range blocks {
		if b.kind != "variable" {
			continue
		}
		v := p.variable(b)
		if p.first(b, fmt.Sprintf("variable %q", v.name)) {
			out[v.name] = v
		}
	}
	p.readGiven(out)
	for _, name := range state.SortedKeys(out) {
		out[name].settle(p.read)
	}
	return out
}

func (p *parser) variable(b block) *variable {
	v := &variable{name: b.name.text, at: b.at, typ: cty.DynamicPseudoType}
	if !hclsyntax.ValidIdentifier(v.name) || v.name == "system" {
		p.rep.fail(b.name.at, `Use letters, digits, hyphens and underscores. The name "system" is reserved for the name of the system.`, "%q cannot be the name of a variable", v.name)
		v.bad = true
	}
	c := p.read.content(b.body, shape("variable", fmt.Sprintf("variable %q", v.name)))
	if a := c.has("type"); a != nil {
		v.readType(a, p.rep)
	}
	v.fallback = c.has("default")
	v.description, _ = p.read.stringOf(c.has("description"), "how many web servers run")
	v.nullable, v.sensitive = p.read.boolOf(c.has("nullable"), true), p.read.boolOf(c.has("sensitive"), false)
	for _, x := range c.blocks {
		rule := p.read.content(x.body, shape("validation", "validation"))
		if rule.has("condition") == nil || rule.has("error_message") == nil {
			p.rep.fail(x.at, fmt.Sprintf(`Write condition = var.%s != "" and error_message = "It must not be empty.".`, v.name), "validation needs both a condition and an error_message")
			continue
		}
		v.validations = append(v.validations, rule)
	}
	return v
}

const typeHint = `Write string, number, bool, any, list(string), map(string), object({ NAME = string }) or the like, without quotes.`

// readType reads a type constraint, in the JSON form from a text.
func (v *variable) readType(a *attribute, rep *Reporter) {
	e, failed := a.expr, hcl.Diagnostics(nil)
	if t, ok := e.(*hclsyntax.TemplateExpr); ok && t.IsStringLiteral() {
		text, _ := rep.evaluate(t, nil)
		var too *limits.Excess
		if e, failed, too = syntax.Expression([]byte(text.AsString()), t.Range().Filename, t.Range().Start); !rep.within(too) {
			v.bad = true
			return
		}
	}
	if !failed.HasErrors() {
		v.typ, v.defaults, failed = rep.evalBudget().Type(e)
	}
	if failed.HasErrors() {
		v.typ, v.bad = cty.DynamicPseudoType, true
		rep.add(Diagnostic{Summary: fmt.Sprintf("variable %q has no valid type", v.name), Detail: cmp.Or(failed[0].Detail, failed[0].Summary), Hint: typeHint, Subject: toRange(a.expr.Range())})
	}
}

// readGiven finds the value that counts for each variable.
func (p *parser) readGiven(declared map[string]*variable) {
	var given Given
	if raw, ok := p.src.Files[GivenFile]; ok {
		if err := json.Unmarshal(raw, &given); err != nil {
			p.rep.fail(NoRange, "Deploy with an isonomia program of the same version as the node.", "the values of variables cannot be read: %v", err)
			return
		}
	}
	for name, text := range given.Environment {
		if v := declared[name]; v != nil {
			v.given = &givenValue{text: text, from: "$" + VariablePrefix + name}
		}
	}
	for _, name := range state.SortedKeys(p.src.Files) {
		if IsAutoVarsFile(name) {
			p.varsFile(name, declared)
		}
	}
	for _, a := range given.Arguments {
		switch v := declared[a.Name]; {
		case a.File != "":
			p.varsFile(a.File, declared)
		case v != nil:
			v.given = &givenValue{text: a.Value, from: "--var"}
		case a.Name == "system":
			p.rep.fail(NoRange, fmt.Sprintf("Write --system %s.", a.Value), "--var cannot set the name of the system")
		default:
			p.rep.fail(NoRange, suggest.WayOut(a.Name, state.SortedKeys(declared), fmt.Sprintf("Declare the variable in the model: variable %q {}.", a.Name)), "--var %s=...: the model has no variable %q", a.Name, a.Name)
		}
	}
}

// varsFile reads NAME = VALUE lines. A value for which there is no variable is only warned about: a file may serve several models.
func (p *parser) varsFile(name string, declared map[string]*variable) {
	p.rep.chargeEvalSteps(NoRange, len(p.src.Files[name])) // a request can name one file many times
	before := p.rep.count()
	f := readFile(p.src, p.rep, name)
	if p.rep.count() > before { // a tree with errors may be deeper than the limits
		return
	}
	c := p.read.content(f.Body, schema{what: "a file with values of variables", open: true})
	for _, key := range state.SortedKeys(c.attrs) {
		a := c.attrs[key]
		switch v := declared[key]; {
		case key == "system":
			p.systemGiven = a
		case v != nil:
			v.given = &givenValue{expr: a.expr, at: a.expr.Range()}
		default:
			p.rep.add(Diagnostic{Severity: SeverityWarning, Summary: fmt.Sprintf("the model has no variable %q", key), Subject: toRange(a.nameAt),
				Hint: suggest.WayOut(key, state.SortedKeys(declared), fmt.Sprintf("Declare the variable in the model: variable %q {}.", key))})
		}
	}
}

// settle gives the variable its value.
func (v *variable) settle(r *reader) {
	if v.bad {
		return
	}
	v.bad = true
	val, at, ok := v.chosen(r)
	if !ok {
		return
	}
	converted, err := v.convert(val, r.rep.evalBudget())
	if v.sensitive {
		r.rep.hide(val)
		at = v.at
	}
	switch {
	case err != nil:
		said := ""
		if v.given != nil && v.given.expr == nil {
			said = fmt.Sprintf("The value was given by %s.", v.given.from)
		}
		r.rep.add(Diagnostic{Summary: fmt.Sprintf("variable %q cannot have this value: %v", v.name, err), Detail: said, Subject: toRange(at),
			Hint: fmt.Sprintf("The variable's type is %s.", typeexpr.TypeString(v.typ))})
	case converted.IsNull() && !v.nullable:
		r.rep.fail(at, "Give the variable a value, or remove nullable = false.", "variable %q cannot be null", v.name)
	case limits.Size(converted) > maxNamedValue:
		r.rep.fail(at, "Put large data into a package instead of the model.", "variable %q has more than %d KB", v.name, maxNamedValue>>10)
	default:
		if v.given != nil && v.given.expr == nil && converted.Type() == cty.Number && !converted.IsNull() {
			converted = written.Mark(converted, v.given.text) // 24.10 stays what it is
		}
		v.value, v.bad = converted, false
	}
}

// chosen returns the value before it is converted, and the place to name if it is wrong.
func (v *variable) chosen(r *reader) (cty.Value, hcl.Range, bool) {
	g := v.given
	if g == nil && v.fallback == nil {
		r.rep.add(Diagnostic{Summary: fmt.Sprintf("variable %q has no value", v.name), Detail: v.description, Subject: toRange(v.at),
			Hint: fmt.Sprintf("Give a value with --var %s=VALUE, with %s = VALUE in a file NAME.auto.vars.hcl beside the model or in a --var-file, or with $%s%s. Or add a default to the variable.",
				v.name, v.name, VariablePrefix, v.name)})
		return cty.NilVal, v.at, false
	}
	at, e := v.at, hclsyntax.Expression(nil)
	switch {
	case g == nil:
		e = v.fallback.expr
	case g.expr != nil:
		e = g.expr
	case v.typ == cty.DynamicPseudoType && v.fallback != nil:
		return likeDefault(cty.StringVal(g.text), v.fallback.expr, r.rep), at, true
	case v.typ == cty.DynamicPseudoType || v.typ.IsPrimitiveType():
		return cty.StringVal(g.text), at, true
	default: // a list or a map: written as in the model
		parsed, failed, too := syntax.Expression([]byte(g.text), g.from, hcl.InitialPos)
		if too == nil && !failed.HasErrors() {
			too = limits.Expression(parsed)
		}
		if too != nil {
			r.rep.fail(at, too.Hint, "the value that %s gives to variable %q cannot be read: %s", g.from, v.name, too.Summary)
			return cty.NilVal, at, false
		}
		if failed.HasErrors() || len(parsed.Variables()) > 0 {
			r.rep.fail(at, fmt.Sprintf(`Write the value in HCL syntax, in single quotes for the shell: '%s=["a", "b"]'. The variable's type is %s.`, v.name, typeexpr.TypeString(v.typ)),
				"the value that %s gives to variable %q cannot be read", g.from, v.name)
			return cty.NilVal, at, false
		}
		e = parsed
		val, ok := evaluated(e, newContext(nil), r.rep)
		return val, at, ok
	}
	ctx, ok := r.constant(e, nil)
	if !ok {
		return cty.NilVal, e.Range(), false
	}
	val, ok := evaluated(e, ctx, r.rep)
	return val, e.Range(), ok
}

// likeDefault makes a number or a boolean of a text where the default is one, and the text can be read as such.
func likeDefault(text cty.Value, fallback hclsyntax.Expression, rep *Reporter) cty.Value {
	usual, failed := rep.evaluate(fallback, nil)
	usual, _ = usual.Unmark()
	if failed.HasErrors() || usual.IsNull() || usual.Type() != cty.Number && usual.Type() != cty.Bool {
		return text
	}
	if v, err := rep.evalBudget().Convert(text, usual.Type()); err == nil {
		return v
	}
	return text
}

// convert gives a value the variable's type. Numbers become texts as they are written.
func (v *variable) convert(val cty.Value, budget *Budget) (cty.Value, error) {
	plain, _ := val.Unmark()
	if v.typ == cty.String {
		val = written.Text(val)
	}
	if v.defaults != nil && !plain.IsNull() {
		val, _ = val.UnmarkDeep()
		var err error
		if val, err = budget.WithDefaults(val, v.defaults); err != nil {
			return cty.NilVal, err
		}
	}
	out, err := budget.Convert(val, v.typ)
	return written.Texts(out), err
}

// checkVariables checks the values against the validation blocks, which may refer to other variables.
func (p *parser) checkVariables(declared map[string]*variable) {
	for _, name := range state.SortedKeys(declared) {
		v := declared[name]
		for _, rule := range v.validations {
			if !v.bad {
				p.checkRule(v, rule)
			}
		}
	}
}

func (p *parser) checkRule(v *variable, rule content) {
	condition, message := rule.has("condition"), rule.has("error_message")
	condition.expr, message.expr = p.read.named(condition.expr), p.read.named(message.expr)
	holds, ok := p.read.value(condition)
	if !ok {
		return
	}
	if holds.IsNull() || !holds.IsKnown() || holds.Type() != cty.Bool {
		p.read.wrong(condition, holds, "true or false", fmt.Sprintf(`var.%s != ""`, v.name))
		return
	}
	text, ok := p.read.stringOf(message, "It must not be empty.")
	if !ok || holds.True() {
		return
	}
	at, detail := v.at, v.description
	switch {
	case v.sensitive:
	case v.given != nil && v.given.expr != nil:
		at = v.given.at
	case v.given != nil:
		detail = strings.TrimSpace(fmt.Sprintf("The value is given by %s. %s", v.given.from, detail))
	case v.fallback != nil:
		at = v.fallback.expr.Range()
	}
	p.rep.add(Diagnostic{Summary: fmt.Sprintf("variable %q: %s", v.name, strings.TrimSuffix(text, ".")), Detail: detail, Hint: "Give the variable another value.",
		Subject: toRange(at), Related: []Range{Noted(condition.expr.Range(), "what must hold")}})
}
