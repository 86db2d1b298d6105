// Package syntax is the only entrance to HCL's parsers. It enforces the limits of package limits before they run.
package syntax

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/hashicorp/hcl/v2"
	"github.com/hashicorp/hcl/v2/hclsyntax"
	"github.com/hashicorp/hcl/v2/hclwrite"
	hcljson "github.com/hashicorp/hcl/v2/json"
	"github.com/zclconf/go-cty/cty"

	"github.com/isonomia-mesh/isonomia/model/config/eval"
	"github.com/isonomia-mesh/isonomia/model/config/limits"
	"github.com/isonomia-mesh/isonomia/model/config/written"
)

// maxText bounds one text, in bytes.
const maxText = 4 << 20

// Parse parses a file, and marks its numbers with their spelling (see package written). If the text exceeds a limit, the file is nil.
func Parse(text []byte, name string) (*hcl.File, hcl.Diagnostics, *limits.Excess) {
	f, diags, too := File(text, name)
	if too == nil && !diags.HasErrors() {
		written.Numbers(f.Body.(*hclsyntax.Body), text)
	}
	return f, diags, too
}

// File parses a file in the native syntax. If the text exceeds a limit, the file is nil.
func File(text []byte, name string) (*hcl.File, hcl.Diagnostics, *limits.Excess) {
	return parse(text, name, hcl.InitialPos, hclsyntax.LexConfig, inBody, hclsyntax.ParseConfig)
}

// Tokens returns those of a file in the native syntax; none if it is not safe to parse.
func Tokens(text []byte) hclsyntax.Tokens {
	if !isSafe(text) {
		return nil
	}
	tokens, _ := hclsyntax.LexConfig(text, "", hcl.InitialPos) // the parser reports errors
	return tokens
}

// An EditableFile and its blocks can be changed, and written again with their comments.
type (
	EditableFile  = hclwrite.File
	EditableBlock = hclwrite.Block
)

// Editable parses a file in the native syntax for editing. It returns nil if the text is invalid, or not safe to parse.
func Editable(text []byte) *EditableFile {
	if !isSafe(text) {
		return nil
	}
	file, _ := hclwrite.ParseConfig(text, "", hcl.InitialPos) // nil after an error
	return file
}

func isSafe(text []byte) bool {
	safe, too := safePrefixToParse(text, "", hcl.InitialPos, hclsyntax.LexConfig, inBody)
	return too == nil && len(safe) == len(text)
}

// Expression is File for a single expression.
func Expression(text []byte, name string, start hcl.Pos) (hclsyntax.Expression, hcl.Diagnostics, *limits.Excess) {
	return parse(text, name, start, lexExpression, inBrackets, hclsyntax.ParseExpression)
}

// lexExpression leaves out line ends outside of all brackets. Unlike those of a file, they do not end an expression.
func lexExpression(text []byte, name string, start hcl.Pos) (hclsyntax.Tokens, hcl.Diagnostics) {
	tokens, diags := hclsyntax.LexExpression(text, name, start)
	kept, braces := tokens[:0], 0
	for _, t := range tokens {
		switch {
		case t.Type == hclsyntax.TokenOBrace:
			braces++
		case t.Type == hclsyntax.TokenCBrace:
			braces--
		case braces <= 0 && endsLine(t):
			continue
		}
		kept = append(kept, t)
	}
	return kept, diags
}

// Template is File for a text with ${...} and %{...}.
func Template(text []byte, name string, start hcl.Pos) (hclsyntax.Expression, hcl.Diagnostics, *limits.Excess) {
	return parse(text, name, start, hclsyntax.LexTemplate, inBrackets, hclsyntax.ParseTemplate)
}

func parse[T any](text []byte, name string, start hcl.Pos, lex lexer, outer bracketContext,
	parser func([]byte, string, hcl.Pos) (T, hcl.Diagnostics)) (tree T, diags hcl.Diagnostics, too *limits.Excess) {
	safe, too := safePrefixToParse(text, name, start, lex, outer)
	if too == nil {
		tree, diags = parser(safe, name, start)
	}
	return tree, withoutCut(diags, len(safe) < len(text) && too == nil, name), too
}

// JSON is File for the JSON form. The templates in its strings are left to Template.
func JSON(text []byte, name string) (*hcl.File, hcl.Diagnostics, *limits.Excess) {
	too := checkSize(text, name)
	if too == nil {
		too = limits.JSON(text, name)
	}
	if too != nil {
		return nil, nil, too
	}
	safe := text[:min(len(text), validJSONPrefixLength(text)+maxBytesParsedAfterError)]
	f, diags := hcljson.Parse(safe, name)
	return f, withoutCut(diags, len(safe) < len(text), name), nil
}

// withoutCut drops the errors that come from cutting a text short. One always remains: a part must not pass as the whole.
func withoutCut(diags hcl.Diagnostics, cut bool, name string) hcl.Diagnostics {
	if !cut {
		return diags
	}
	own := slices.DeleteFunc(slices.Clone(diags), func(d *hcl.Diagnostic) bool { return strings.HasPrefix(d.Summary, "Unclosed") })
	switch {
	case own.HasErrors():
		return own
	case diags.HasErrors():
		return diags
	}
	return hcl.Diagnostics{{Severity: hcl.DiagError, Summary: "Misplaced bracket or separator", Subject: startOf(name).Ptr()}}
}

func startOf(name string) hcl.Range {
	return hcl.Range{Filename: name, Start: hcl.InitialPos, End: hcl.InitialPos}
}

func checkSize(text []byte, name string) *limits.Excess {
	if len(text) <= maxText {
		return nil
	}
	return &limits.Excess{At: startOf(name), Hint: "Put data and programs into packages instead of the model's files.",
		Summary: fmt.Sprintf("the text has %d bytes; the limit is %d", len(text), maxText)}
}

// Format returns a file in the usual layout. A text that is not safe to parse stays as it is.
func Format(text []byte) []byte {
	if !isSafe(text) {
		return text
	}
	return hclwrite.Format(text)
}

// SetAttributes returns a valid file with other values for some attributes of one of its blocks. cty.NilVal removes an attribute.
func SetAttributes(text []byte, kind, label string, values map[string]cty.Value) []byte {
	if !isSafe(text) {
		return text
	}
	file, diags := hclwrite.ParseConfig(text, "", hcl.InitialPos)
	if diags.HasErrors() {
		return text
	}
	block := file.Body().FirstMatchingBlock(kind, []string{label})
	if block == nil {
		return text
	}
	for _, name := range slices.Sorted(maps.Keys(values)) {
		if value := values[name]; value.Type() == cty.NilType {
			block.Body().RemoveAttribute(name)
		} else {
			block.Body().SetAttributeValue(name, value)
		}
	}
	return file.Bytes()
}

// Decode reads a file of constant attributes into a struct with hcl tags. It is in the JSON form if its name ends in .json.
func Decode(text []byte, name string, into any) error {
	read := File
	if strings.HasSuffix(strings.ToLower(name), ".json") {
		read = JSON
	}
	f, diags, too := read(text, name)
	if too != nil {
		return fmt.Errorf("%s: %s", too.At, too.Summary)
	}
	if !diags.HasErrors() {
		diags = new(eval.Budget).Decode(f.Body, into)
	}
	if diags.HasErrors() {
		return diags
	}
	return nil
}

// Variables is e.Variables, but does not walk an expression that IsLiteral. The library's walk allocates for each node.
func Variables(e hcl.Expression) []hcl.Traversal {
	if IsLiteral(e) {
		return nil
	}
	return e.Variables()
}

// IsLiteral reports whether an expression is a value that is written out, or a list or object of such values. It then has no references, calls or loops.
func IsLiteral(e hcl.Expression) bool {
	switch e := e.(type) {
	case *hclsyntax.LiteralValueExpr:
		return true
	case *hclsyntax.TemplateExpr:
		return allLiteral(e.Parts)
	case *hclsyntax.TupleConsExpr:
		return allLiteral(e.Exprs)
	case *hclsyntax.ObjectConsExpr:
		return !slices.ContainsFunc(e.Items, func(it hclsyntax.ObjectConsItem) bool { return !IsLiteral(it.KeyExpr) || !IsLiteral(it.ValueExpr) })
	case *hclsyntax.ObjectConsKeyExpr:
		name, ok := e.Wrapped.(*hclsyntax.ScopeTraversalExpr)
		return ok && len(name.Traversal) == 1 && !e.ForceNonLiteral || IsLiteral(e.Wrapped)
	}
	return false
}

func allLiteral(list []hclsyntax.Expression) bool {
	return !slices.ContainsFunc(list, func(e hclsyntax.Expression) bool { return !IsLiteral(e) })
}
