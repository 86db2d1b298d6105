package written

import (
	"iter"
	"maps"
	"strings"

	"github.com/zclconf/go-cty/cty"
)

// Elements returns the keys and elements of a known list or map. A cty function moves the marks (original number spellings) of all elements to its
// result. Each element gets back only the marks that match its numbers, or a long list would take quadratic time.
func Elements(v cty.Value) iter.Seq2[cty.Value, cty.Value] {
	bare, marks := v.Unmark()
	if len(marks) == 0 {
		return bare.Elements()
	}
	spellings := map[string]cty.ValueMarks{} // the original spellings, keyed by the number's text without its sign
	for m := range marks {
		text, _ := m.(as)
		if number, err := cty.ParseNumberVal(string(text)); err == nil {
			key := numberTextWithoutSign(number)
			if spellings[key] == nil {
				spellings[key] = cty.ValueMarks{}
			}
			spellings[key][m] = struct{}{}
		}
	}
	return func(yield func(key, element cty.Value) bool) {
		for key, element := range bare.Elements() {
			own := cty.ValueMarks{}
			for _, part := range cty.DeepValues(element) {
				maps.Copy(own, spellings[numberTextWithoutSign(part)])
			}
			if !yield(key, element.WithMarks(own)) {
				return
			}
		}
	}
}

// numberTextWithoutSign returns a number or string as text without a leading minus sign, and "" for other values.
func numberTextWithoutSign(v cty.Value) string {
	v, _ = v.Unmark()
	switch {
	case v.IsNull() || !v.IsKnown():
	case v.Type() == cty.Number:
		return strings.TrimPrefix(plain(v), "-")
	case v.Type() == cty.String:
		return strings.TrimPrefix(v.AsString(), "-")
	}
	return ""
}
