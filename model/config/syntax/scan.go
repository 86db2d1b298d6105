package syntax

import (
	"bytes"
	"encoding/json"
	"errors"
	"slices"
	"unicode/utf8"

	"github.com/hashicorp/hcl/v2"
	"github.com/hashicorp/hcl/v2/hclsyntax"
	hcljson "github.com/hashicorp/hcl/v2/json"

	"github.com/isonomia-mesh/isonomia/model/config/limits"
)

// maxBytesParsedAfterError is how much text the parser gets after a syntax error. HCL's parsers continue after an error and may skip a closing bracket,
// so they recurse deeper than the brackets suggest: a long list of [-] overflows the stack.
const maxBytesParsedAfterError = 2 << 10

// lexer is one of the HCL library's lexers: for files, expressions or templates.
type lexer func([]byte, string, hcl.Pos) (hclsyntax.Tokens, hcl.Diagnostics)

// safePrefixToParse checks the size and nesting limits, and returns the part of text that is safe to parse. Tokens take a hundred times the memory of
// their text, so it tries short prefixes first.
func safePrefixToParse(text []byte, name string, start hcl.Pos, lex lexer, outer bracketContext) ([]byte, *limits.Excess) {
	if too := checkSize(text, name); too != nil {
		return nil, too
	}
	for _, n := range []int{len(text) / 256, len(text) / 16, len(text)} {
		sure := n // tokens near the end of a truncated prefix may be wrong
		if n < len(text) {
			if sure -= maxBytesParsedAfterError; sure <= 0 {
				continue
			}
		}
		// Append "*/", or the lexer would search the rest of the text for the end of each unclosed "/*" comment.
		tokens, _ := lex(append(text[:n:n], "\n*/"...), name, start)
		end := slices.IndexFunc(tokens, func(t hclsyntax.Token) bool { return t.Range.Start.Byte-start.Byte >= sure })
		tokens = tokens[:max(end, 0)]
		wrong, oneLiners := findMisplacedToken(tokens, outer)
		if wrong == end && end > 0 && n == len(text) && isBlockComment(tokens[end-1]) && tokens[end-1].Range.End.Byte-start.Byte > n {
			wrong = end - 1
		}
		if too := limits.Tokens(tokens[:wrong]); too != nil {
			return nil, too
		}
		for _, at := range oneLiners { // any error in a one-line block makes the parser skip its closing brace
			if _, diags := hclsyntax.ParseConfig(append([]byte("block"), at.SliceBytes(text)...), name, start); diags.HasErrors() {
				return text[:min(len(text), at.End.Byte+maxBytesParsedAfterError)], nil
			}
		}
		if wrong < len(tokens) {
			return text[:min(len(text), tokens[wrong].Range.Start.Byte-start.Byte+maxBytesParsedAfterError)], nil
		}
	}
	return text, nil
}

func isBlockComment(t hclsyntax.Token) bool {
	return t.Type == hclsyntax.TokenComment && bytes.HasPrefix(t.Bytes, []byte("/*"))
}

func endsLine(t hclsyntax.Token) bool {
	return t.Type == hclsyntax.TokenNewline || t.Type == hclsyntax.TokenComment && bytes.HasSuffix(t.Bytes, []byte("\n"))
}

// bracketContext is the kind of content inside a bracket, which decides what a line end means there.
type bracketContext int

const (
	inBrackets bracketContext = iota // a place where HCL ignores line ends, such as inside ( ) or [ ]
	inObject
	inBody
	inOneLineBody
)

type openBracket struct {
	closer hclsyntax.TokenType
	place  bracketContext
	opener int // index of the opening bracket's token
}

var closingTokenFor = map[hclsyntax.TokenType]hclsyntax.TokenType{
	hclsyntax.TokenOBrace: hclsyntax.TokenCBrace, hclsyntax.TokenOBrack: hclsyntax.TokenCBrack, hclsyntax.TokenOParen: hclsyntax.TokenCParen,
	hclsyntax.TokenOQuote: hclsyntax.TokenCQuote, hclsyntax.TokenOHeredoc: hclsyntax.TokenCHeredoc,
	hclsyntax.TokenTemplateInterp: hclsyntax.TokenTemplateSeqEnd, hclsyntax.TokenTemplateControl: hclsyntax.TokenTemplateSeqEnd,
}

// parseState says which tokens may follow the tokens read so far.
type parseState int

const (
	expectItem parseState = iota // the next token must begin an item, or be the closing bracket
	expectOperand
	afterOperand // an operand is complete, so any token may follow
)

// findMisplacedToken returns the index of the first closing bracket or separator that is a syntax error, or else len(tokens). It also returns the
// bodies of the one-line blocks before that index.
func findMisplacedToken(tokens hclsyntax.Tokens, outer bracketContext) (wrong int, oneLiners []hcl.Range) {
	open, at, last := []openBracket{{hclsyntax.TokenEOF, outer, 0}}, expectItem, hclsyntax.TokenNil
	for i, t := range tokens {
		top, kind := &open[len(open)-1], t.Type
		if endsLine(t) {
			kind = hclsyntax.TokenNewline
		}
		switch kind {
		case hclsyntax.TokenComment:
			continue
		case hclsyntax.TokenNewline:
			switch {
			case top.place == inOneLineBody && last == hclsyntax.TokenOBrace:
				top.place = inBody
			case top.place == inBrackets, last == hclsyntax.TokenOBrace:
				continue
			case at == expectOperand, top.place == inOneLineBody:
				return i, oneLiners
			}
			at = expectItem
		case hclsyntax.TokenComma:
			if at != afterOperand || top.place >= inBody {
				return i, oneLiners
			}
			at = expectItem
		case hclsyntax.TokenCBrace, hclsyntax.TokenCBrack, hclsyntax.TokenCParen, hclsyntax.TokenCQuote, hclsyntax.TokenCHeredoc, hclsyntax.TokenTemplateSeqEnd:
			if kind != top.closer || at == expectOperand || top.place == inBody && at != expectItem {
				return i, oneLiners
			}
			if top.place == inOneLineBody {
				oneLiners = append(oneLiners, hcl.RangeBetween(tokens[top.opener].Range, t.Range))
			}
			open, at = open[:len(open)-1], afterOperand
		case hclsyntax.TokenOBrace:
			inner := inObject
			if top.place == inBody && at == afterOperand {
				inner = inOneLineBody
			}
			open, at = append(open, openBracket{closingTokenFor[kind], inner, i}), expectItem
		default:
			if last == hclsyntax.TokenOBrace && top.place == inObject && string(t.Bytes) == "for" {
				top.place = inBrackets
			}
			at = at.stateAfterToken(t, last, top.place)
			if closer, ok := closingTokenFor[kind]; ok {
				open = append(open, openBracket{closer, inBrackets, i})
			}
		}
		last = kind
	}
	return len(tokens), oneLiners
}

// stateAfterToken returns the state after t, which must not be a separator, a brace or a closing bracket.
func (at parseState) stateAfterToken(t hclsyntax.Token, last hclsyntax.TokenType, in bracketContext) parseState {
	switch t.Type {
	case hclsyntax.TokenIdent:
		keyword := string(t.Bytes) == "in" || string(t.Bytes) == "if"
		if keyword && in == inBrackets && (at == afterOperand || last == hclsyntax.TokenTemplateControl) {
			return expectOperand
		}
		if string(t.Bytes) == "for" && in == inBrackets &&
			(last == hclsyntax.TokenTemplateControl || at == expectItem && (last == hclsyntax.TokenOBrack || last == hclsyntax.TokenOBrace)) {
			return expectOperand
		}
		return afterOperand
	case hclsyntax.TokenNumberLit, hclsyntax.TokenQuotedLit, hclsyntax.TokenStringLit, hclsyntax.TokenEllipsis:
		return afterOperand
	case hclsyntax.TokenOQuote, hclsyntax.TokenOHeredoc:
		return expectItem
	case hclsyntax.TokenStar: // after "." or "[", the star is a splat operator, not a multiplication
		if last == hclsyntax.TokenDot || last == hclsyntax.TokenOBrack {
			return afterOperand
		}
	case hclsyntax.TokenOParen: // a function call may have no arguments, so ")" may follow at once
		if last == hclsyntax.TokenIdent && at == afterOperand {
			return expectItem
		}
	case hclsyntax.TokenOBrack: // a list may be empty, but an index may not
		if at != afterOperand {
			return expectItem
		}
	}
	return expectOperand
}

func validJSONPrefixLength(text []byte) int {
	if wrong, ok := errors.AsType[*json.SyntaxError](json.Unmarshal(text, new(json.RawMessage))); ok {
		text = text[:wrong.Offset]
	}
	// HCL reads strings by grapheme clusters, so a few Unicode characters swallow the closing quote that follows them.
	harmless := map[rune]bool{}
	for i, r := range string(text) {
		if r < utf8.RuneSelf || r == utf8.RuneError || harmless[r] || !bytes.HasPrefix(bytes.TrimLeft(text[i+utf8.RuneLen(r):], `\`), []byte(`"`)) {
			continue
		}
		if _, diags := hcljson.ParseExpression([]byte(`["`+string(r)+`"]`), ""); diags.HasErrors() {
			return i
		}
		harmless[r] = true
	}
	return len(text)
}
