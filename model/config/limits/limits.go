// Package limits bounds what parsing and evaluating a model may cost.
package limits

import (
	"bytes"
	"fmt"
	"strings"

	"github.com/hashicorp/hcl/v2"
	"github.com/hashicorp/hcl/v2/hclsyntax"
	"github.com/zclconf/go-cty/cty"

	"github.com/isonomia-mesh/isonomia/model/config/eval"
)

// Excess describes an exceeded limit, with its position and a hint.
type Excess struct {
	At            hcl.Range
	Summary, Hint string
}

func excess(at hcl.Range, hint, format string, args ...any) *Excess {
	return &Excess{At: at, Hint: hint, Summary: fmt.Sprintf(format, args...)}
}

// The HCL library parses and evaluates by recursion, and a goroutine whose stack overflows ends the process. These
// limits are checked on tokens, before the library sees them.
const (
	maxDepth     = 40  // brackets, blocks and templates inside each other
	maxOperators = 500 // operators and steps of one expression, in all brackets that are open
	maxNumber    = 40  // characters of a number

	// The library joins the lines of a string one by one, and copies all earlier ones each time.
	maxLineBytes = 5_000_000_000 // lines of a string times its bytes; a $ or % counts as two lines
)

// level is an open bracket, block or template.
type level struct {
	operators     int
	pieces, bytes int  // of a string
	lines         bool // a line end separates: in a block or an object, not in brackets or "for"
	opened        bool // nothing but line ends was seen in it
}

func tooDeep(at hcl.Range) *Excess {
	return excess(at, "Split the expression into several parts, or write it more simply.", "the nesting is too deep here: more than %d levels", maxDepth)
}

// Tokens refuses deep nesting, and numbers with enormous exponents.
func Tokens(tokens hclsyntax.Tokens) *Excess {
	levels := []level{{lines: true}}
	sum := 0
	for _, t := range tokens {
		top := &levels[len(levels)-1]
		switch t.Type {
		case hclsyntax.TokenOBrace, hclsyntax.TokenOBrack, hclsyntax.TokenOParen, hclsyntax.TokenOQuote, hclsyntax.TokenOHeredoc,
			hclsyntax.TokenTemplateInterp, hclsyntax.TokenTemplateControl:
			if t.Type != hclsyntax.TokenOQuote && t.Type != hclsyntax.TokenTemplateInterp {
				top.operators, sum = top.operators+1, sum+1
			}
			levels = append(levels, level{lines: t.Type == hclsyntax.TokenOBrace, opened: true})
		case hclsyntax.TokenCBrace, hclsyntax.TokenCBrack, hclsyntax.TokenCParen, hclsyntax.TokenCQuote, hclsyntax.TokenCHeredoc, hclsyntax.TokenTemplateSeqEnd:
			sum -= top.operators
			if levels = levels[:len(levels)-1]; len(levels) == 0 {
				levels, sum = append(levels, level{lines: true}), 0
			}
		case hclsyntax.TokenComma:
			top.operators, sum = 0, sum-top.operators
		case hclsyntax.TokenNewline, hclsyntax.TokenComment:
			if top.lines && (t.Type == hclsyntax.TokenNewline || bytes.HasSuffix(t.Bytes, []byte("\n"))) {
				top.operators, sum = 0, sum-top.operators
			}
		case hclsyntax.TokenIdent:
			if top.opened && string(t.Bytes) == "for" {
				top.lines = false
			}
			top.opened = false
		case hclsyntax.TokenNumberLit:
			if too := checkNumber(string(t.Bytes), t.Range); too != nil {
				return too
			}
		case hclsyntax.TokenQuotedLit, hclsyntax.TokenStringLit:
			if top.pieces, top.bytes = top.pieces+1, top.bytes+len(t.Bytes); int64(top.pieces)*int64(top.bytes) > maxLineBytes {
				return excess(t.Range, "Read the long string from a file with file(), or put it into a package.", "the string is too long here: its number of lines multiplied by its number of bytes is more than %d", int64(maxLineBytes))
			}
		case hclsyntax.TokenEOF:
		default:
			top.operators, sum = top.operators+1, sum+1
		}
		if len(levels)-1 > maxDepth {
			return tooDeep(t.Range)
		}
		if sum > maxOperators {
			return excess(t.Range, "Split the expression into several parts, or write it more simply.", "the expression is too long here: more than %d operators", maxOperators)
		}
	}
	return nil
}

func checkNumber(text string, at hcl.Range) *Excess {
	_, exponent, _ := strings.Cut(strings.ToLower(text), "e")
	if len(text) <= maxNumber && len(strings.TrimLeft(exponent, "+-")) <= 2 {
		return nil
	}
	return excess(at, "Write a number of ordinary size, with fewer digits or a smaller exponent.", "the number is too long: more than %d characters, or an exponent above 99", maxNumber)
}

// JSON does for the JSON form what Tokens does for the native one. Templates in its strings are checked
// when they are parsed.
func JSON(text []byte, file string) *Excess {
	pos := hcl.InitialPos
	depth, quoted, number := 0, false, 0
	for i := 0; i < len(text); i++ {
		c := text[i]
		at := hcl.Range{Filename: file, Start: pos, End: hcl.Pos{Line: pos.Line, Column: pos.Column + 1, Byte: i + 1}}
		if c >= 0x80 && c < 0xc0 {
			continue // inside a character
		}
		if pos.Column++; c == '\n' {
			pos.Line, pos.Column = pos.Line+1, 1
		}
		pos.Byte = i + 1
		switch {
		case quoted && c == '\\':
			i++
			pos.Column++
			continue
		case c == '"':
			quoted = !quoted
		case quoted:
			continue
		case c == '{' || c == '[':
			depth++
		case c == '}' || c == ']':
			depth--
		}
		if strings.IndexByte("0123456789eE+-.", c) < 0 || quoted {
			number = i + 1
		}
		if i+1 > number {
			if too := checkNumber(string(text[number:i+1]), at); too != nil {
				return too
			}
		}
		if depth > maxDepth {
			return tooDeep(at)
		}
	}
	return nil
}

// Limits on evaluation. A leader evaluates the model again and again; an expression of a few bytes must not keep it
// busy or fill its memory.
const (
	maxLoops    = 3        // "for" and [*] inside each other
	maxResult   = 16 << 20 // bytes that an expression could produce
	assumedText = 256      // bytes of a host, a port or an attribute
	assumedAll  = 256      // instances of a dependency
)

// Expression refuses an expression that could produce more than maxResult bytes.
func Expression(expr hclsyntax.Expression) *Excess {
	c := &coster{}
	if size := c.size(expr, nil); size <= maxResult && c.trouble == "" {
		return nil
	}
	if c.trouble != "" {
		return excess(expr.Range(), "Write the expression more simply.", "%s", c.trouble)
	}
	return excess(expr.Range(), "Loop over fewer elements, or let the service's program compute the value.", "the expression could produce more than %d MB", maxResult>>20)
}

// coster finds an upper bound of the bytes that evaluating an expression produces; each value counts at least one. The
// bound is a sum of products of input sizes. So a loop over pieces of a collection costs at most one over the whole,
// plus the constant part for each piece.
type coster struct {
	loops   int
	trouble string
	anon    map[*hclsyntax.AnonSymbolExpr]int
}

// locals are the variables of the loops around an expression, with their sizes.
type locals struct {
	outer *locals
	name  string
	size  int
}

func (l *locals) find(name string) (int, bool) {
	for ; l != nil; l = l.outer {
		if l.name == name {
			return l.size, true
		}
	}
	return 0, false
}

// capped keeps sums and products from overflowing.
func capped(n int) int { return min(n, 1<<30) }

func (c *coster) size(e hclsyntax.Expression, in *locals) int {
	switch e := e.(type) {
	case *hclsyntax.LiteralValueExpr:
		return literalSize(e)
	case *hclsyntax.ScopeTraversalExpr:
		return referenceSize(e.Traversal, in)
	case *hclsyntax.RelativeTraversalExpr:
		return 1 + c.size(e.Source, in)
	case *hclsyntax.FunctionCallExpr:
		return c.call(e, in)
	case *hclsyntax.ConditionalExpr:
		return c.sum(in, e.Condition, e.TrueResult, e.FalseResult)
	case *hclsyntax.IndexExpr:
		return c.sum(in, e.Collection, e.Key)
	case *hclsyntax.TupleConsExpr:
		return c.sum(in, e.Exprs...)
	case *hclsyntax.ObjectConsExpr:
		n := 1
		for _, it := range e.Items {
			n = capped(n + c.sum(in, it.KeyExpr, it.ValueExpr))
		}
		return n
	case *hclsyntax.ObjectConsKeyExpr:
		return c.size(e.Wrapped, in)
	case *hclsyntax.ForExpr:
		return c.loop(e, in)
	case *hclsyntax.SplatExpr:
		return c.splat(e, in)
	case *hclsyntax.AnonSymbolExpr:
		return 1 + c.anon[e]
	case *hclsyntax.TemplateExpr:
		return c.sum(in, e.Parts...)
	case *hclsyntax.TemplateJoinExpr:
		return c.sum(in, e.Tuple)
	case *hclsyntax.TemplateWrapExpr:
		return c.sum(in, e.Wrapped)
	case *hclsyntax.BinaryOpExpr:
		return c.sum(in, e.LHS, e.RHS) + 64
	case *hclsyntax.UnaryOpExpr:
		return c.size(e.Val, in) + 64
	case *hclsyntax.ParenthesesExpr:
		return c.size(e.Expression, in)
	}
	return 1
}

func literalSize(e *hclsyntax.LiteralValueExpr) int {
	return max(1, e.SrcRange.End.Byte-e.SrcRange.Start.Byte, Size(e.Val))
}

func (c *coster) sum(in *locals, es ...hclsyntax.Expression) int {
	n := 1
	for _, e := range es {
		n = capped(n + c.size(e, in))
	}
	return n
}

func referenceSize(t hcl.Traversal, in *locals) int {
	if n, ok := in.find(t.RootName()); ok {
		return 1 + n
	}
	if t.RootName() == "dep" && (len(t) < 3 || len(t) == 3 && isAll(t[2])) {
		return assumedAll * assumedText
	}
	return assumedText
}

// isAll reports whether a step of a reference is .all or ["all"].
func isAll(step hcl.Traverser) bool {
	switch s := step.(type) {
	case hcl.TraverseAttr:
		return s.Name == "all"
	case hcl.TraverseIndex:
		return s.Key.RawEquals(cty.StringVal("all"))
	}
	return false
}

// loop counts the body once for the whole collection and its constant part for each element.
func (c *coster) loop(e *hclsyntax.ForExpr, in *locals) int {
	coll := c.size(e.CollExpr, in)
	return c.repeat(coll, c.width(e.CollExpr, coll), func(size int) int {
		inner := &locals{outer: &locals{outer: in, name: e.KeyVar, size: size}, name: e.ValVar, size: size}
		n := c.size(e.ValExpr, inner)
		if e.KeyExpr != nil {
			n += c.size(e.KeyExpr, inner)
		}
		if e.CondExpr != nil {
			n += c.size(e.CondExpr, inner)
		}
		return n
	})
}

func (c *coster) splat(e *hclsyntax.SplatExpr, in *locals) int {
	coll := c.size(e.Source, in)
	if c.anon == nil {
		c.anon = map[*hclsyntax.AnonSymbolExpr]int{}
	}
	return c.repeat(coll, c.width(e.Source, coll), func(size int) int {
		c.anon[e.Item] = size
		return c.size(e.Each, in)
	})
}

func (c *coster) repeat(coll, width int, body func(size int) int) int {
	if c.loops++; c.loops > maxLoops {
		c.trouble = fmt.Sprintf("more than %d loops are nested inside each other", maxLoops)
		return 1
	}
	once, constant := body(coll), body(0)
	c.loops--
	return capped(coll + once + capped(width)*constant)
}

// width returns the largest possible number of elements of a collection.
func (c *coster) width(e hclsyntax.Expression, size int) int {
	switch e := e.(type) {
	case *hclsyntax.TupleConsExpr:
		return len(e.Exprs)
	case *hclsyntax.ObjectConsExpr:
		return len(e.Items)
	case *hclsyntax.ScopeTraversalExpr:
		return min(size, assumedAll)
	}
	return size
}

// call returns the cost of a function call; it knows the functions whose result is larger than their arguments.
func (c *coster) call(e *hclsyntax.FunctionCallExpr, in *locals) int {
	args := make([]int, len(e.Args))
	sum := 1
	for i, a := range e.Args {
		args[i] = c.size(a, in)
		sum = capped(sum + args[i])
	}
	switch {
	case e.Name == "replace" && len(args) == 3:
		return capped(sum + capped(args[0])*capped(args[2]))
	case e.Name == "join" && len(args) > 1:
		return capped(sum + capped(args[0])*capped(sum))
	case e.Name == "format":
		return c.format(e, sum)
	case e.Name == "jsonencode":
		return capped(8 * sum)
	case e.Name == "upper" || e.Name == "lower" || e.Name == "urlencode":
		return capped(3 * sum)
	}
	return sum
}

// format returns the cost of a call of format, which may repeat arguments and pad them. So its first argument must be a
// constant.
func (c *coster) format(e *hclsyntax.FunctionCallExpr, sum int) int {
	text, ok := literalText(e)
	if !ok {
		c.trouble = "the first argument of format() must be a literal string"
		return 1
	}
	total, digits := 0, 0
	for _, b := range []byte(text) {
		if b < '0' || b > '9' {
			digits = 0
			continue
		}
		digits = capped(digits*10 + int(b-'0'))
		total = capped(total + digits)
	}
	return capped(sum*(1+strings.Count(text, "%")) + total)
}

func literalText(e *hclsyntax.FunctionCallExpr) (string, bool) {
	if len(e.Args) == 0 {
		return "", true // an error of its own
	}
	if len(hclsyntax.Variables(e.Args[0])) > 0 {
		return "", false
	}
	t, ok := e.Args[0].(*hclsyntax.TemplateExpr)
	if !ok || !t.IsStringLiteral() {
		return "", false
	}
	v, _ := new(eval.Budget).Evaluate(t, nil)
	if v, _ = v.Unmark(); !v.IsKnown() {
		return "", false
	}
	return v.AsString(), true
}

// Size returns about how many bytes a value has.
func Size(v cty.Value) int {
	v, _ = v.Unmark()
	switch {
	case v.IsNull() || !v.IsKnown():
		return 1
	case v.Type() == cty.String:
		return max(1, len(v.AsString()))
	case v.Type().IsPrimitiveType():
		return 8
	case !v.CanIterateElements():
		return 1
	}
	n := 1
	for it := v.ElementIterator(); it.Next(); {
		k, x := it.Element()
		n = capped(n + Size(k) + Size(x))
	}
	return n
}
