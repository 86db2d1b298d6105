package config

import (
	"bytes"
	"fmt"
	"path"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/hashicorp/hcl/v2"
	"github.com/hashicorp/hcl/v2/hclsyntax"
	"github.com/zclconf/go-cty/cty"

	"github.com/isonomia-mesh/isonomia/model/config/kind"
	"github.com/isonomia-mesh/isonomia/model/config/syntax"
	"github.com/isonomia-mesh/isonomia/model/config/written"
)

// file("NAME") is the text of a file beside the model. template("NAME") is its text too, in which ${...} and %{...} have the
// values that they would have in the place of the call. Both are replaced when the model is read, as variables are. So a
// leader that composes the model later needs nothing but the Source.

const (
	maxTextDepth = 10      // templates inside each other
	maxFilled    = 1 << 20 // bytes of a template that calls others, with each call counted
)

var textFunctions = []string{"file", "template"}

func isTextFunction(name string) bool { return slices.Contains(textFunctions, name) }

func callsText(e hclsyntax.Expression) (found bool) {
	_ = hclsyntax.VisitAll(e, func(x hclsyntax.Node) hcl.Diagnostics {
		call, ok := x.(*hclsyntax.FunctionCallExpr)
		found = found || ok && isTextFunction(call.Name)
		return nil
	})
	return found
}

// text returns the expression that replaces a call of file or template. After an error, which it reports, that is an empty string.
func (n *named) text(call *hclsyntax.FunctionCallExpr) hclsyntax.Expression {
	nothing := &hclsyntax.LiteralValueExpr{Val: cty.StringVal(""), SrcRange: call.Range()}
	name, content, ok := n.content(call)
	if !ok {
		n.read.rep.again()
		return nothing
	}
	if call.Name == "file" {
		n.read.noteVerbatim(content, call.Range())
		return n.literal(cty.StringVal(string(content)), call.Range())
	}
	if slices.Contains(n.filling, name) || len(n.filling) == maxTextDepth {
		n.read.rep.fail(call.Range(), "Remove one of the nested template() calls, and write its text directly.", "templates include each other in a cycle, or are nested too deep (more than %d): %s", maxTextDepth, strings.Join(append(slices.Clone(n.filling), name), " -> "))
		return nothing
	}
	t := n.template(name, content)
	if t.expr == nil {
		n.read.rep.again()
		return nothing
	}
	if len(n.filling) == 0 {
		n.filled = 0
	}
	if n.filled += len(content) + len(name); len(n.filling) > 0 && n.filled > maxFilled {
		n.read.rep.abortIfLimitExceeded(call.Range(), fmt.Errorf("the template is larger than %d MiB together with the templates that it includes", maxFilled>>20))
	}
	n.read.rep.abortIfLimitExceeded(call.Range(), n.read.rep.evalBudget().SpendOn(t.text))
	n.filling = append(n.filling, name)
	filled := n.in(t.expr)
	n.filling = n.filling[:len(n.filling)-1]
	return filled
}

// parsedTemplate is the file of a template. Its expr is nil after an error.
type parsedTemplate struct {
	expr hclsyntax.Expression
	text cty.Value
}

// template parses a file once, however many services use it.
func (n *named) template(name string, content []byte) parsedTemplate {
	t, known := n.parsed[name]
	if known {
		return t
	}
	content = unixLines(content)
	e, diags, too := syntax.Template(content, name, hcl.InitialPos)
	if n.read.rep.addHCL(firstSyntaxError(diags)); n.read.rep.within(too) && !diags.HasErrors() {
		written.Numbers(e, content)
		t = parsedTemplate{e, cty.StringVal(string(content))}
	}
	n.parsed[name] = t
	return t
}

// noteVerbatim warns of a text in which the function file passes on bytes that an editor does not show.
func (r *reader) noteVerbatim(content []byte, at hcl.Range) {
	what := "a byte order mark"
	if !bytes.HasPrefix(content, []byte("\ufeff")) {
		if what = "CRLF line ends"; !bytes.Contains(content, []byte("\r\n")) {
			return
		}
	}
	if len(r.verbatim) < maxDiagnostics {
		r.verbatim = append(r.verbatim, Diagnostic{Severity: SeverityWarning, Summary: "the file has " + what + ", which file() passes on unchanged", Subject: toRange(at),
			Hint: "If that is not intended, save the file as UTF-8 without a byte order mark and with LF line endings, or use template()."})
	}
}

// content returns the file that a call names.
func (n *named) content(call *hclsyntax.FunctionCallExpr) (name string, content []byte, ok bool) {
	r, example := n.read, call.Name+`("conf/web.conf")`
	if len(call.Args) != 1 {
		r.rep.fail(call.Range(), "Write "+example+".", "%s needs the name of one file", call.Name)
		return "", nil, false
	}
	arg := call.Args[0]
	ctx, ok := r.constant(arg, nil)
	if !ok {
		return "", nil, false
	}
	v, ok := ValueOf(arg, ctx, r.rep)
	if !ok {
		return "", nil, false
	}
	if v.IsNull() || !v.IsKnown() || v.Type() != cty.String {
		r.rep.fail(arg.Range(), "Write "+example+".", "%s needs the name of a file, not %s", call.Name, kind.Of(v))
		return "", nil, false
	}
	name = path.Clean(v.AsString())
	if !localPath(name) {
		r.rep.fail(arg.Range(), "Name a file inside the model's directory, with slashes: "+example+".", "%q is not a file in the model's directory", v.AsString())
		return "", nil, false
	}
	content, there := r.src.Files[name]
	if !there && r.text != nil {
		var err error
		if content, err = r.text(name); err != nil {
			r.rep.fail(arg.Range(), "File names are relative to the directory of the model.", "%v", err)
			return "", nil, false
		}
		r.src.Files[name], there = content, true
	}
	switch {
	case !there:
		r.rep.fail(arg.Range(), "Deploy with the isonomia command, which sends this file together with the model.", "the file %q was not sent with the model", name)
	case !utf8.Valid(content) || bytes.IndexByte(content, 0) >= 0:
		r.rep.fail(arg.Range(), "Put binary files into a package.", "the file %q is not a text file", name)
	default:
		return name, content, true
	}
	return "", nil, false
}

// localPath reports whether a clean path with slashes names something below the directory where it begins.
func localPath(clean string) bool {
	return clean != "." && clean != ".." && !path.IsAbs(clean) && !strings.HasPrefix(clean, "../") && !strings.ContainsAny(clean, "\\\x00")
}

// MaxFiles bounds the texts of all files that an instance is given.
const MaxFiles = 64 << 10 // bytes

// ValidFile reports whether name is valid for one of an instance's files: a clean relative path that stays inside its directory.
func ValidFile(name string) bool {
	return name == path.Clean(name) && localPath(name) && len(name) <= 255
}
