package eval

import (
	"strconv"

	"github.com/zclconf/go-cty/cty"
)

// Key returns a string that two known, unmarked values of one type share only if they are equal.
func Key(v cty.Value) string { return string(appendEqualityKey(nil, v)) }

func appendEqualityKey(key []byte, v cty.Value) []byte {
	switch t := v.Type(); {
	case !isKnownAndNotNull(v):
		return append(key, '~')
	case t == cty.String:
		return strconv.AppendQuote(key, v.AsString())
	case t == cty.Bool:
		return strconv.AppendBool(key, v.True())
	case t == cty.Number:
		f := v.AsBigFloat()
		if !f.IsInt() {
			return f.Append(key, 'f', -1)
		}
		whole, _ := f.Int(nil)
		return whole.Append(key, 10)
	}
	key = append(key, '[')
	for name, element := range v.Elements() {
		if v.Type().IsMapType() {
			key = appendEqualityKey(key, name)
		}
		key = append(appendEqualityKey(key, element), ',')
	}
	return append(key, ']')
}
