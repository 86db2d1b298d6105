package config

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/hashicorp/hcl/v2"
	"github.com/hashicorp/hcl/v2/hclsyntax"

	"github.com/isonomia-mesh/isonomia/internal/text/suggest"
	"github.com/isonomia-mesh/isonomia/model/config/functions"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// schema says what may be in a body.
type schema struct {
	what   string            // for messages: `service "web"`
	attrs  []string          // attributes
	blocks map[string]string // blocks, with what their label is called; "" for those without
	open   bool              // any attribute
}

// content is what a body has.
type content struct {
	what   string
	attrs  map[string]*attribute
	blocks []block
}

// attribute is NAME = VALUE.
type attribute struct {
	name   string
	nameAt hcl.Range
	expr   hclsyntax.Expression
}

// block is KIND "NAME" { ... }.
type block struct {
	kind string
	name located // its label, where it has one
	body hcl.Body
	at   hcl.Range // its header
}

// located is a text with its position.
type located struct {
	text string
	at   hcl.Range
}

// reader reads bodies and the constants in them. It reports each problem with its place and a hint.
type reader struct {
	src   state.Source
	rep   *Reporter
	names *named                            // nil until the variables and locals are known
	text  func(name string) ([]byte, error) // as in Known
	// verbatim has the warnings of noteVerbatim. In the Reporter they would count as problems, and many would refuse a stored model.
	verbatim Diagnostics
}

// content reads a body, and reports everything that does not belong there.
func (r *reader) content(body hcl.Body, s schema) content {
	if native, ok := body.(*hclsyntax.Body); ok {
		return r.nativeContent(native, s)
	}
	return r.jsonContent(body, s)
}

func (r *reader) nativeContent(body *hclsyntax.Body, s schema) content {
	c := content{what: s.what, attrs: map[string]*attribute{}}
	for _, name := range state.SortedKeys(body.Attributes) {
		a := body.Attributes[name]
		if s.open || slices.Contains(s.attrs, name) {
			c.attrs[name] = &attribute{name: name, nameAt: a.NameRange, expr: r.named(a.Expr)}
			continue
		}
		r.stray(s, name, a.NameRange, false)
	}
	for _, b := range body.Blocks {
		label, known := s.blocks[b.Type]
		switch {
		case !known:
			r.stray(s, b.Type, b.TypeRange, true)
		case label == "" && len(b.Labels) > 0:
			r.rep.fail(b.LabelRanges[0], fmt.Sprintf("Write %s { ... }.", b.Type), "block %s cannot have a name", b.Type)
		case label != "" && len(b.Labels) != 1:
			r.rep.fail(b.DefRange(), fmt.Sprintf("Write %s %q { ... }.", b.Type, label), "block %s needs one name, and has %d", b.Type, len(b.Labels))
		default:
			x := block{kind: b.Type, body: b.Body, at: b.DefRange()}
			if label != "" {
				x.name = located{b.Labels[0], b.LabelRanges[0]}
			}
			c.blocks = append(c.blocks, x)
		}
	}
	return c
}

func (r *reader) jsonContent(body hcl.Body, s schema) content {
	if s.open {
		return r.jsonAttributes(body, s)
	}
	var hs hcl.BodySchema
	for _, name := range s.attrs {
		hs.Attributes = append(hs.Attributes, hcl.AttributeSchema{Name: name})
	}
	for _, name := range state.SortedKeys(s.blocks) {
		h := hcl.BlockHeaderSchema{Type: name}
		if s.blocks[name] != "" {
			h.LabelNames = []string{s.blocks[name]}
		}
		hs.Blocks = append(hs.Blocks, h)
	}
	found, diags := body.Content(&hs)
	for _, d := range diags {
		if d.Summary == "Extraneous JSON object property" {
			r.stray(s, r.quoted(*d.Subject), *d.Subject, false)
			continue
		}
		r.rep.add(fromHCL(d))
	}
	c := content{what: s.what, attrs: map[string]*attribute{}}
	for _, name := range state.SortedKeys(found.Attributes) {
		a := found.Attributes[name]
		c.attrs[name] = &attribute{name: name, nameAt: a.NameRange, expr: r.named(r.nativeExpr(a.Expr))}
	}
	for _, b := range found.Blocks {
		x := block{kind: b.Type, body: b.Body, at: b.TypeRange}
		if len(b.Labels) > 0 {
			x.name, x.at = located{b.Labels[0], b.LabelRanges[0]}, b.LabelRanges[0]
		}
		c.blocks = append(c.blocks, x)
	}
	return c
}

// jsonAttributes reads a body with attributes of any name, and nothing else.
func (r *reader) jsonAttributes(body hcl.Body, s schema) content {
	c := content{what: s.what, attrs: map[string]*attribute{}}
	found, diags := body.JustAttributes()
	r.rep.addHCL(diags)
	for _, name := range state.SortedKeys(found) {
		a := found[name]
		c.attrs[name] = &attribute{name: name, nameAt: a.NameRange, expr: r.named(r.nativeExpr(a.Expr))}
	}
	return c
}

// quoted returns the text between the quotes at a place.
func (r *reader) quoted(at hcl.Range) string {
	return strings.Trim(string(at.SliceBytes(r.src.Files[at.Filename])), `"`)
}

// stray reports a name that does not belong into a body.
func (r *reader) stray(s schema, name string, at hcl.Range, isBlock bool) {
	label, blockKnown := s.blocks[name]
	kind := "attribute"
	if isBlock {
		kind = "block"
	}
	switch {
	case r.rep.full():
		r.rep.dropped++
	case isBlock && slices.Contains(s.attrs, name):
		r.rep.fail(at, fmt.Sprintf("Write %s = ...", name), "%s is an attribute, not a block", name)
	case s.what == "state" && slices.Contains(postgreSQLOnlyAttributes, name):
		r.rep.fail(at, `Move this setting to the service block, beside type = "postgresql". To store snapshots on other nodes, write copies.`, "state has no %s %q", kind, name)
	case blockKnown && label != "":
		r.rep.fail(at, fmt.Sprintf("Write %s %q { ... }.", name, label), "%s is a block, not an attribute", name)
	case blockKnown:
		r.rep.fail(at, fmt.Sprintf("Write %s { ... }.", name), "%s is a block, not an attribute", name)
	default:
		known := slices.Concat(s.attrs, state.SortedKeys(s.blocks))
		r.rep.fail(at, suggest.WayOut(name, known, "Remove this item: only lines of the form NAME = VALUE are allowed here."), "%s has no %s %q", s.what, kind, name)
	}
}

// fromHCL converts a diagnostic of the HCL library, and adds a hint.
func fromHCL(d *hcl.Diagnostic) Diagnostic {
	out := Diagnostic{Severity: SeverityError, Summary: lowerFirst(d.Summary), Detail: d.Detail}
	if d.Severity == hcl.DiagWarning {
		out.Severity = SeverityWarning
	}
	if d.Subject != nil {
		out.Subject = toRange(*d.Subject)
	}
	if i := strings.LastIndex(out.Detail, "Did you mean"); i >= 0 {
		out.Detail, out.Hint = strings.TrimSpace(out.Detail[:i]), out.Detail[i:]
	}
	if at := redefined.FindStringSubmatch(out.Detail); at != nil {
		line, _ := strconv.Atoi(at[3])
		column, _ := strconv.Atoi(at[4])
		out.Summary, out.Detail = fmt.Sprintf("%s is set twice", at[1]), ""
		out.Related = []Range{{File: at[2], Line: line, Column: column, EndColumn: column + utf8.RuneCountInString(at[1]), Note: "the first"}}
	}
	if call, ok := hcl.DiagnosticExtra[hclsyntax.FunctionCallDiagExtra](d); ok && functions.Usage[call.CalledFunctionName()] != "" {
		out.Hint = "Write " + functions.Usage[call.CalledFunctionName()] + "."
	}
	switch {
	case out.Hint != "":
	case strings.HasSuffix(out.Subject.File, ".json"):
		out.Hint = "Correct the JSON here: put names and strings in double quotes, and a comma between members but not after the last member."
	default:
		out.Hint = hclHint(d.Summary)
	}
	return out
}

// redefined matches HCL's message about an attribute that is set twice.
var redefined = regexp.MustCompile(`^The argument "([^"]*)" was already set at (.+):([0-9]+),([0-9]+)-`)

func lowerFirst(s string) string {
	if len(s) > 1 && strings.ToUpper(s[1:2]) == s[1:2] {
		return s // an abbreviation
	}
	return strings.ToLower(s[:min(1, len(s))]) + s[min(1, len(s)):]
}

// hclHint returns a hint for the library's usual errors, by words of their summaries.
func hclHint(summary string) string {
	for _, h := range []struct{ word, hint string }{
		{"redefined", "Remove one of the two definitions."},
		{"Duplicate", "Remove one of the two definitions."},
		{"Unclosed configuration", "Add the missing closing brace: }."},
		{"Unclosed template", "Close the interpolation with }, or write $${ for the literal characters ${."},
		{"Unterminated template", `Add the closing quote: ".`},
		{"Invalid multi-line string", `Add the closing quote: ". Text of several lines is written as <<EOT ... EOT.`},
		{"Unterminated", "Add the closing quote or bracket for what is opened here."},
		{"Missing newline", "Begin a new line here."},
		{"Missing item separator", "Put a comma here: [a, b]."},
		{"Missing attribute separator", "Put a comma or a new line here: { a = 1, b = 2 }."},
		{"Invalid character encoding", "Save the file as UTF-8."},
		{"Invalid escape", `Write \\ for a literal backslash.`},
		{"Invalid block definition", `Write KIND "NAME" { ... } with the brace on the same line, or NAME = VALUE.`},
		{"rgument or block definition required", `Write NAME = VALUE or KIND "NAME" { ... }.`},
		{"Invalid argument name", "Write the name without quotes: NAME = VALUE."},
		{"Unsupported attribute", "Use an attribute that the object has."},
		{"index", "Use an index or key that exists in the list or map."},
		{"function", "Write FUNCTION(ARGUMENT, ...)."},
		{"conditional", "Make both results of the conditional expression the same type."},
		{"condition", "Give a condition that is true or false."},
		{"Iteration", "A for expression can loop only over a list or a map."},
		{"template interpolation", "Convert the value to a string first, for example with join(...) or jsonencode(...)."},
		{"operand", "Use operands of a type that the operator accepts."},
	} {
		if strings.Contains(summary, h.word) {
			return h.hint
		}
	}
	return `Correct the syntax here: NAME = VALUE, KIND "NAME" { ... }, strings in double quotes, lists in brackets.`
}
