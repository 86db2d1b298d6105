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

// An Edition is a version of the rules by which a model is interpreted. A stored model keeps the edition that it was deployed with.
type Edition int

// Values of Edition, the version of the rules by which a model is interpreted.
const (
	CurrentEdition Edition = iota // the rules for models since release 85000fe
	FirstEdition                  // the rules for models of release 1ccab31
)

// Parse parses src by the rules of the edition. The parser knows only the current rules, so an older source is translated first.
func (e Edition) Parse(parse Parser, src state.Source) (*Model, Diagnostics) {
	if e == CurrentEdition {
		return parse(src)
	}
	m, diags := parse(translateFirstEdition(src))
	if m == nil {
		return nil, diags
	}
	first := *m // copy the model, because parse may have cached it
	first.Edition = e
	return &first, diags
}

// translateFirstEdition rewrites src so that it means today what it meant in the first edition. In that edition, numbers were normalized, multi-line
// strings kept their carriage returns, and every *.hcl file was part of the model.
func translateFirstEdition(src state.Source) state.Source {
	files := make(map[string][]byte, len(src.Files))
	for name, text := range src.Files {
		suffix := ""
		switch {
		case len(text) > MaxSourceBytes: // an oversized file is left unchanged, because the parser rejects it
		case strings.HasSuffix(name, ".hcl"):
			suffix, text = ".hcl", normalizeNumbers(text, findHCLNumbers(text))
			text = bytes.ReplaceAll(text, []byte("\r\n"), []byte("\r\r\n")) // double the CR, because normalizing the line ends later removes one
		case strings.HasSuffix(name, ".hcl.json"):
			suffix, text = ".hcl.json", normalizeNumbers(text, findJSONNumbers(text))
		}
		if suffix != "" && !IsModelFile(name) {
			name = strings.ReplaceAll(name, "/", "_") + suffix
		}
		files[name] = text
	}
	return state.Source{Files: files, Format: src.Format}
}

type numberSpan struct{ start, end int }

// normalizeNumbers rewrites the given number literals as plain decimals: 1e3 becomes 1000, and 02.0 becomes 2.
func normalizeNumbers(text []byte, numbers []numberSpan) []byte {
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

// findHCLNumbers returns the positions of the number literals in HCL text, or none if the text exceeds the parser's limits.
func findHCLNumbers(text []byte) (numbers []numberSpan) {
	for _, t := range syntax.Tokens(text) {
		if t.Type == hclsyntax.TokenNumberLit {
			numbers = append(numbers, numberSpan{t.Range.Start.Byte, t.Range.End.Byte})
		}
	}
	return numbers
}

// findJSONNumbers returns the positions of the number literals in JSON text, or none if the text exceeds the parser's limits.
func findJSONNumbers(text []byte) (numbers []numberSpan) {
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
