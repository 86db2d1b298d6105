// Package syntax parses the native syntax of HCL, and enforces the limits of package limits.
package syntax

import (
	"bytes"
	"slices"

	"github.com/hashicorp/hcl/v2"
	"github.com/hashicorp/hcl/v2/hclsyntax"

	"github.com/isonomia-mesh/isonomia/model/config/limits"
	"github.com/isonomia-mesh/isonomia/model/config/written"
)

// Each calls do for 0 to n-1, perhaps concurrently, and returns when all calls have returned. A nil Each calls them in sequence.
type Each func(n int, do func(i int))

func (each Each) run(n int, do func(i int)) {
	if each != nil {
		each(n, do)
		return
	}
	for i := range n {
		do(i)
	}
}

// Parse parses a file, and marks its numbers with their spelling (see package written). If the text exceeds a limit, the file is nil.
func Parse(text []byte, name string, each Each) (*hcl.File, hcl.Diagnostics, *limits.Excess) {
	if body := inPieces(text, name, each); body != nil {
		return &hcl.File{Body: body, Bytes: text}, nil, nil
	}
	return parse(text, name, piece{hcl.InitialPos, len(text)})
}

// piece is a part of a text.
type piece struct {
	start hcl.Pos
	end   int
}

func parse(text []byte, name string, p piece) (*hcl.File, hcl.Diagnostics, *limits.Excess) {
	part := text[p.start.Byte:p.end]
	if too := limits.Text(part, name, p.start); too != nil {
		return nil, nil, too
	}
	f, diags := hclsyntax.ParseConfig(part, name, p.start)
	if !diags.HasErrors() {
		written.Numbers(f.Body.(*hclsyntax.Body), text)
	}
	return f, diags, nil
}

// cut splits a text after each line with only a closing brace. A wrong cut, inside a string, comment or block, gives a piece with errors.
func cut(text []byte) (pieces []piece) {
	const blockEnd = "\n}\n"
	for at := hcl.InitialPos; at.Byte < len(text); {
		end := len(text)
		if i := bytes.Index(text[at.Byte:], []byte(blockEnd)); i >= 0 {
			end = at.Byte + i + len(blockEnd)
		}
		pieces = append(pieces, piece{at, end})
		at = hcl.Pos{Line: at.Line + bytes.Count(text[at.Byte:end], []byte("\n")), Column: 1, Byte: end}
	}
	return pieces
}

// inPieces parses a text piece by piece. HCL's tokens take a hundred times the size of their text, and those of one piece
// fit into the CPU cache. It returns nil if any piece has a diagnostic: only the whole text gives the right message.
func inPieces(text []byte, name string, each Each) *hclsyntax.Body {
	pieces := cut(text)
	if len(pieces) < 2 || bytes.Contains(text, []byte("\ufeff")) { // the library skips a byte order mark at the start of each piece
		return nil
	}
	bodies := make([]*hclsyntax.Body, len(pieces))
	each.run(len(pieces), func(i int) {
		defer func() { _ = recover() }() // the whole text panics again, where the caller can recover
		if f, diags, too := parse(text, name, pieces[i]); too == nil && len(diags) == 0 {
			bodies[i] = f.Body.(*hclsyntax.Body)
		}
	})
	whole := &hclsyntax.Body{Attributes: hclsyntax.Attributes{}, Blocks: hclsyntax.Blocks{}}
	for i, b := range bodies {
		if b == nil {
			return nil
		}
		for name, a := range b.Attributes {
			if whole.Attributes[name] != nil {
				return nil
			}
			whole.Attributes[name] = a
		}
		if i == 0 {
			whole.SrcRange = b.SrcRange
		}
		whole.Blocks, whole.SrcRange.End, whole.EndRange = append(whole.Blocks, b.Blocks...), b.SrcRange.End, b.EndRange
	}
	return whole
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
