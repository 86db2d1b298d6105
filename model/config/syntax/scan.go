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

// After a syntax error HCL's parsers go on, and may skip a closing bracket. Then they recurse deeper than the brackets
// say: a long list of [-] overflows the stack. So they get only margin bytes of the text after such an error.
const margin = 2 << 10

// lexer is one of the library's three.
type lexer func([]byte, string, hcl.Pos) (hclsyntax.Tokens, hcl.Diagnostics)

// scan checks the limits, and returns the part of the text that is safe to parse. Tokens take a hundred times the size
// of their text, so it tries short prefixes first.
func scan(text []byte, name string, start hcl.Pos, lex lexer, outer place) ([]byte, *limits.Excess) {
	if too := checkSize(text, name); too != nil {
		return nil, too
	}
	for _, n := range []int{len(text) / 256, len(text) / 16, len(text)} {
		sure := n // tokens near a cut may be wrong
		if n < len(text) {
			if sure -= margin; sure <= 0 {
				continue
			}
		}
		// Without an end of comment, the lexer would search the rest of the text at each /*.
		tokens, _ := lex(append(text[:n:n], "\n*/"...), name, start)
		end := slices.IndexFunc(tokens, func(t hclsyntax.Token) bool { return t.Range.Start.Byte-start.Byte >= sure })
		tokens = tokens[:max(end, 0)]
		wrong, oneLiners := firstMisplaced(tokens, outer)
		if wrong == end && end > 0 && n == len(text) && isBlockComment(tokens[end-1]) && tokens[end-1].Range.End.Byte-start.Byte > n {
			wrong = end - 1
		}
		if too := limits.Tokens(tokens[:wrong]); too != nil {
			return nil, too
		}
		for _, at := range oneLiners { // any error in such a block makes the parser skip its closing brace
			if _, diags := hclsyntax.ParseConfig(append([]byte("block"), at.SliceBytes(text)...), name, start); diags.HasErrors() {
				return text[:min(len(text), at.End.Byte+margin)], nil
			}
		}
		if wrong < len(tokens) {
			return text[:min(len(text), tokens[wrong].Range.Start.Byte-start.Byte+margin)], nil
		}
	}
	return text, nil
}

func isBlockComment(t hclsyntax.Token) bool {
	return t.Type == hclsyntax.TokenComment && bytes.HasPrefix(t.Bytes, []byte("/*"))
}

// endsLine reports whether t is a line end, or a comment that includes one.
func endsLine(t hclsyntax.Token) bool {
	return t.Type == hclsyntax.TokenNewline || t.Type == hclsyntax.TokenComment && bytes.HasSuffix(t.Bytes, []byte("\n"))
}

// place is what a bracket encloses.
type place int

const (
	inBrackets place = iota // line ends mean nothing
	inObject
	inBody
	inOneLineBody
)

type bracket struct {
	closer hclsyntax.TokenType
	place  place
	opener int // index of its token
}

var closers = map[hclsyntax.TokenType]hclsyntax.TokenType{
	hclsyntax.TokenOBrace: hclsyntax.TokenCBrace, hclsyntax.TokenOBrack: hclsyntax.TokenCBrack, hclsyntax.TokenOParen: hclsyntax.TokenCParen,
	hclsyntax.TokenOQuote: hclsyntax.TokenCQuote, hclsyntax.TokenOHeredoc: hclsyntax.TokenCHeredoc,
	hclsyntax.TokenTemplateInterp: hclsyntax.TokenTemplateSeqEnd, hclsyntax.TokenTemplateControl: hclsyntax.TokenTemplateSeqEnd,
}

// position says what the tokens so far allow next.
type position int

const (
	atItem       position = iota // an item, or the closing bracket
	atOperand                    // an operand must follow
	afterOperand                 // anything
)

// firstMisplaced returns the index of the first closing bracket or separator that cannot be where it is, or else the
// number of tokens. It also returns the bodies of the blocks before it that stand on one line.
func firstMisplaced(tokens hclsyntax.Tokens, outer place) (wrong int, oneLiners []hcl.Range) {
	open, at, last := []bracket{{hclsyntax.TokenEOF, outer, 0}}, atItem, hclsyntax.TokenNil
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
			case at == atOperand, top.place == inOneLineBody:
				return i, oneLiners
			}
			at = atItem
		case hclsyntax.TokenComma:
			if at != afterOperand || top.place >= inBody {
				return i, oneLiners
			}
			at = atItem
		case hclsyntax.TokenCBrace, hclsyntax.TokenCBrack, hclsyntax.TokenCParen, hclsyntax.TokenCQuote, hclsyntax.TokenCHeredoc, hclsyntax.TokenTemplateSeqEnd:
			if kind != top.closer || at == atOperand || top.place == inBody && at != atItem {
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
			open, at = append(open, bracket{closers[kind], inner, i}), atItem
		default:
			if last == hclsyntax.TokenOBrace && top.place == inObject && string(t.Bytes) == "for" {
				top.place = inBrackets
			}
			at = at.after(t, last, top.place)
			if closer, ok := closers[kind]; ok {
				open = append(open, bracket{closer, inBrackets, i})
			}
		}
		last = kind
	}
	return len(tokens), oneLiners
}

// after returns the position behind t, which is no separator, brace or closing bracket.
func (at position) after(t hclsyntax.Token, last hclsyntax.TokenType, in place) position {
	switch t.Type {
	case hclsyntax.TokenIdent:
		keyword := string(t.Bytes) == "in" || string(t.Bytes) == "if"
		if keyword && in == inBrackets && (at == afterOperand || last == hclsyntax.TokenTemplateControl) {
			return atOperand
		}
		if string(t.Bytes) == "for" && in == inBrackets &&
			(last == hclsyntax.TokenTemplateControl || at == atItem && (last == hclsyntax.TokenOBrack || last == hclsyntax.TokenOBrace)) {
			return atOperand
		}
		return afterOperand
	case hclsyntax.TokenNumberLit, hclsyntax.TokenQuotedLit, hclsyntax.TokenStringLit, hclsyntax.TokenEllipsis:
		return afterOperand
	case hclsyntax.TokenOQuote, hclsyntax.TokenOHeredoc:
		return atItem
	case hclsyntax.TokenStar: // a splat
		if last == hclsyntax.TokenDot || last == hclsyntax.TokenOBrack {
			return afterOperand
		}
	case hclsyntax.TokenOParen: // a call may have no arguments
		if last == hclsyntax.TokenIdent && at == afterOperand {
			return atItem
		}
	case hclsyntax.TokenOBrack: // a list may be empty, an index not
		if at != afterOperand {
			return atItem
		}
	}
	return atOperand
}

// validJSON returns the length of the text before its first syntax error.
func validJSON(text []byte) int {
	if wrong, ok := errors.AsType[*json.SyntaxError](json.Unmarshal(text, new(json.RawMessage))); ok {
		text = text[:wrong.Offset]
	}
	// HCL reads strings by grapheme clusters, so a few characters swallow the quote behind them.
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
