// Package kind classifies the values of expressions as users see them: tuples and sets count as lists, and objects as maps.
package kind

import "github.com/zclconf/go-cty/cty"

// StringHint says how to make a string of a list or a map.
func StringHint(v cty.Value) string {
	if IsList(v) {
		return `Convert the list to one string, for example with join(",", ...).`
	}
	return `Use one of the values in the map, or write the map as a string.`
}

// Of returns the name of a value's type as users of the language know it.
func Of(v cty.Value) string {
	t := v.Type()
	switch {
	case v.IsNull():
		return "null"
	case t == cty.String:
		return "a string"
	case t == cty.Number:
		return "a number"
	case t == cty.Bool:
		return "a boolean"
	case IsList(v):
		return "a list"
	case t.IsObjectType() || t.IsMapType():
		return "a map"
	}
	return "a value that is not known yet"
}

// IsList reports whether a value is a list, a tuple or a set.
func IsList(v cty.Value) bool {
	t := v.Type()
	return t.IsTupleType() || t.IsListType() || t.IsSetType()
}

// List returns a list if all values have one type, which the checks before placement assume, else a tuple.
func List(vals []cty.Value) cty.Value {
	for _, v := range vals[1:] {
		if !v.Type().Equals(vals[0].Type()) {
			return cty.TupleVal(vals)
		}
	}
	return cty.ListVal(vals)
}
