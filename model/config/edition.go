package config

import (
	"bytes"
	"encoding/json"
	"strings"

	"github.com/hashicorp/hcl/v2/hclsyntax"
	"github.com/zclconf/go-cty/cty"

	"github.com/isonomia-mesh/isonomia/model/config/limits"
	"github.com/isonomia-mesh/isonomia/model/config/syntax"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// An Edition is a set of rules by which a model becomes instances. A stored model keeps the edition that it was deployed with.
type Edition int

// Editions.
const (
	CurrentEdition Edition = iota // since release 85000fe
	FirstEdition                  // release 1ccab31
)

// Parse reads a source by the rules of the edition. The parser knows only the current rules, so it gets a translation.
func (e Edition) Parse(parse Parser, src state.Source) (*Model, Diagnostics) {
	if e == CurrentEdition {
		return parse(src)
	}
	m, diags := parse(fromFirstEdition(src))
	if m == nil {
		return nil, diags
	}
	first := *m // parse may have a cache
	first.Edition = e
	return &first, diags
}

// fromFirstEdition returns a source that means today what src meant in the first edition. There, a number lost its
// spelling, a multi-line string kept its carriage returns, and every *.hcl file was part of the model.
func fromFirstEdition(src state.Source) state.Source {
	files := make(map[string][]byte, len(src.Files))
	for name, text := range src.Files {
		suffix := ""
		switch {
		case len(text) > MaxSourceBytes: // the parser refuses it
		case strings.HasSuffix(name, ".hcl"):
			suffix, text = ".hcl", respell(text, nativeNumbers(text))
			text = bytes.ReplaceAll(text, []byte("\r\n"), []byte("\r\r\n")) // unixLines takes one away
		case strings.HasSuffix(name, ".hcl.json"):
			suffix, text = ".hcl.json", respell(text, jsonNumbers(text))
		}
		if suffix != "" && !IsModelFile(name) {
			name = strings.ReplaceAll(name, "/", "_") + suffix
		}
		files[name] = text
	}
	return state.Source{Files: files}
}

// numberSpan is where a number stands in a text, in bytes.
type numberSpan struct{ start, end int }

// respell writes the numbers of a text as decimals without needless zeros: 1e3 becomes 1000, and 02.0 becomes 2.
func respell(text []byte, numbers []numberSpan) []byte {
	var out []byte
	done := 0
	for _, at := range numbers {
		v, err := cty.ParseNumberVal(string(text[at.start:at.end]))
		if err != nil {
			continue
		}
		if decimal := v.AsBigFloat().Append(nil, 'f', -1); limits.JSON(decimal, "") == nil {
			out, done = append(append(out, text[done:at.start]...), decimal...), at.end
		}
	}
	return append(out, text[done:]...)
}

// nativeNumbers returns the numbers of a text; none if it is beyond the limits.
func nativeNumbers(text []byte) (numbers []numberSpan) {
	for _, t := range syntax.Tokens(text) {
		if t.Type == hclsyntax.TokenNumberLit {
			numbers = append(numbers, numberSpan{t.Range.Start.Byte, t.Range.End.Byte})
		}
	}
	return numbers
}

// jsonNumbers is nativeNumbers for the JSON syntax.
func jsonNumbers(text []byte) (numbers []numberSpan) {
	if limits.JSON(text, "") != nil {
		return nil
	}
	dec := json.NewDecoder(bytes.NewReader(text))
	dec.UseNumber()
	for {
		token, err := dec.Token()
		if err != nil {
			return numbers
		}
		if n, ok := token.(json.Number); ok {
			end := int(dec.InputOffset())
			numbers = append(numbers, numberSpan{end - len(n), end})
		}
	}
}
