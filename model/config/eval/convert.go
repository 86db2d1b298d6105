package eval

import (
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/zclconf/go-cty/cty"
	"github.com/zclconf/go-cty/cty/convert"
)

// To build a list or a map, the cty library compares the type of each element with that of every other. This file converts element by element
// instead, with the same result in linear time.

// errNoCommonType means that the elements have no obvious common type. The conversion is then left to the cty library.
var errNoCommonType = errors.New("the elements have no common type")

// Convert is like cty's convert.Convert, but charges its work to the budget.
func (b *Budget) Convert(v cty.Value, want cty.Type) (out cty.Value, err error) {
	if limit := b.runMetered(func(m *stepMeter) {
		if out, err = m.convert(v, want); err == nil {
			m.chargeForValueSize(out)
		}
	}); limit != nil {
		return cty.NilVal, limit
	}
	return out, err
}

func (m *stepMeter) convert(v cty.Value, want cty.Type) (cty.Value, error) {
	out, err := m.convertElementwise(v, want)
	if err == nil {
		return out, nil
	}
	if errors.Is(err, errNoCommonType) {
		m.chargeQuadraticSteps(maxTypeWidth(v.Type()))
		return convert.Convert(v, want)
	}
	return cty.NilVal, err
}

func (m *stepMeter) convertElementwise(v cty.Value, want cty.Type) (cty.Value, error) {
	if want == cty.DynamicPseudoType || v.Type().Equals(want) {
		return v, nil
	}
	m.chargeSteps(1)
	bare, marks := v.Unmark()
	out, err := m.convertUnmarked(bare, want)
	if err != nil {
		return cty.NilVal, err
	}
	return out.WithMarks(marks), nil
}

func (m *stepMeter) convertUnmarked(v cty.Value, want cty.Type) (cty.Value, error) {
	switch t := v.Type(); {
	case want == cty.Number:
		checkNumericString(v)
	case !isKnownAndNotNull(v):
		if want.HasDynamicTypes() {
			m.chargeQuadraticSteps(maxTypeWidth(t))
		}
	case isMapping(t) && want.IsObjectType():
		return m.convertToObject(v, want)
	case t.IsTupleType() && want.IsTupleType() && t.Length() == want.Length():
		values := v.AsValueSlice()
		for i, inner := range want.TupleElementTypes() {
			var err error
			if values[i], err = m.convertElementwise(values[i], inner); err != nil {
				return cty.NilVal, fmt.Errorf("element %d: %w", i, err)
			}
		}
		return cty.TupleVal(values), nil
	case isSequence(t) && (want.IsListType() || want.IsSetType()), isMapping(t) && want.IsMapType():
		if v.Length().IsKnown() && v.LengthInt() > 0 {
			return m.convertToCollection(v, want)
		}
	}
	m.chargeSteps(countNestedTypes(want))
	return convert.Convert(v, want)
}

func (m *stepMeter) convertToObject(v cty.Value, want cty.Type) (cty.Value, error) {
	given, out := v.AsValueMap(), map[string]cty.Value{}
	for _, name := range attributeNames(want) {
		x, ok := given[name]
		if !ok && !want.AttributeOptional(name) {
			return cty.NilVal, fmt.Errorf("attribute %q is required", name)
		}
		if !ok {
			x = cty.NullVal(cty.DynamicPseudoType)
		}
		var err error
		if out[name], err = m.convertElementwise(x, want.AttributeType(name)); err != nil {
			return cty.NilVal, fmt.Errorf("attribute %q: %w", name, err)
		}
	}
	return cty.ObjectVal(out), nil
}

func (m *stepMeter) convertToCollection(v cty.Value, want cty.Type) (cty.Value, error) {
	var names []string
	var values []cty.Value
	for key, x := range v.Elements() {
		x, err := m.convertElementwise(x, want.ElementType())
		switch {
		case err != nil && want.IsMapType():
			return cty.NilVal, fmt.Errorf("element %q: %w", key.AsString(), err)
		case err != nil:
			return cty.NilVal, fmt.Errorf("element %d: %w", len(values), err)
		case want.IsMapType():
			names = append(names, key.AsString())
		}
		values = append(values, x)
	}
	if want.HasDynamicTypes() && !m.unifyValues(values) {
		return cty.NilVal, errNoCommonType
	}
	switch {
	case want.IsListType():
		return cty.ListVal(values), nil
	case want.IsSetType():
		return m.buildSet(values), nil
	}
	byName := make(map[string]cty.Value, len(values))
	for i, name := range names {
		byName[name] = values[i]
	}
	return cty.MapVal(byName), nil
}

// buildSet builds a set, and charges for hash collisions, which the library compares pairwise. The library hashes only ten digits of a number.
func (m *stepMeter) buildSet(values []cty.Value) cty.Value {
	seen, colliding := map[string]bool{}, map[int]int{}
	for _, v := range values {
		v, _ = v.UnmarkDeep()
		weight, hash := m.chargeForValueSize(v), v.Hash()
		m.chargeSteps(weight * colliding[hash])
		if key := Key(v); !seen[key] {
			seen[key] = true
			colliding[hash]++
		}
	}
	return cty.SetVal(values)
}

// maxCheapUnifyTypes is the number of types that the library can unify at negligible cost.
const maxCheapUnifyTypes = 32

// unifyOperands converts large operands to their common type, and reports whether it did. Otherwise the library converts them later.
func (m *stepMeter) unifyOperands(operands []*evaluatedExpr) bool {
	values := make([]cty.Value, len(operands))
	for i, x := range operands {
		values[i] = x.value
	}
	width := maxTypeWidth(cty.TupleVal(values).Type())
	if width <= maxCheapUnifyTypes || !m.unifyValues(values) {
		m.chargeQuadraticSteps(width)
		return false
	}
	for i, x := range operands {
		x.value = values[i]
	}
	return true
}

// unifyValues converts the values to their common type, and reports whether it found one.
func (m *stepMeter) unifyValues(values []cty.Value) bool {
	common, ok := m.unifyTypes(cty.TupleVal(values).Type().TupleElementTypes())
	for i := 0; ok && i < len(values); i++ {
		var err error
		values[i], err = m.convertElementwise(values[i], common)
		ok = err == nil && values[i].Type().Equals(common)
	}
	return ok
}

// unifyTypes returns the type that convert.UnifyUnsafe finds, if the types are all primitive, all lists or all maps.
func (m *stepMeter) unifyTypes(types []cty.Type) (cty.Type, bool) {
	if len(types) == 0 {
		return cty.NilType, false
	}
	m.chargeSteps(len(types))
	first := types[0]
	all := func(is func(cty.Type) bool) bool {
		return !slices.ContainsFunc(types, func(t cty.Type) bool { return !is(t) })
	}
	switch {
	case all(first.Equals):
		return first, true
	case all(func(t cty.Type) bool { return t.IsPrimitiveType() || t == cty.DynamicPseudoType }):
		occurring := slices.DeleteFunc([]cty.Type{cty.String, cty.Number, cty.Bool, cty.DynamicPseudoType},
			func(t cty.Type) bool { return !slices.Contains(types, t) })
		common, _ := convert.UnifyUnsafe(occurring)
		return common, common.IsPrimitiveType()
	case all(func(t cty.Type) bool { return t.IsTupleType() && t.Length() == first.Length() }):
		columns, ok := m.unifyTypesByPosition(types)
		return cty.Tuple(columns), ok
	case all(func(t cty.Type) bool {
		return t.IsObjectType() && slices.Equal(attributeNames(t), attributeNames(first))
	}):
		columns, ok := m.unifyTypesByPosition(types)
		attributes := map[string]cty.Type{}
		for i, name := range attributeNames(first) {
			attributes[name] = columns[i]
		}
		return cty.Object(attributes), ok
	case all(func(t cty.Type) bool { return t.IsTupleType() || t.IsListType() }):
		element, ok := m.unifyTypes(elementTypes(types...))
		return cty.List(element), ok
	case all(isMapping):
		element, ok := m.unifyTypes(elementTypes(types...))
		return cty.Map(element), ok
	}
	return cty.NilType, false
}

// unifyTypesByPosition unifies the first elements of tuples or objects of one shape, then the second ones, and so on.
func (m *stepMeter) unifyTypesByPosition(types []cty.Type) (common []cty.Type, ok bool) {
	cells := elementTypes(types...)
	common, column := make([]cty.Type, len(cells)/len(types)), make([]cty.Type, len(types))
	for i := range common {
		for row := range column {
			column[row] = cells[row*len(common)+i]
		}
		if common[i], ok = m.unifyTypes(column); !ok {
			return common, false
		}
	}
	return common, true
}

// maxTypeWidth returns the largest number of types at any one depth of t, which bounds how many types the library compares with each other.
func maxTypeWidth(t cty.Type) (n int) {
	for level := elementTypes(t); len(level) > 0; level = elementTypes(level...) {
		n = max(n, len(level))
	}
	return n
}

// elementTypes returns the types nested directly inside the given types. An object's attribute types are sorted by name.
func elementTypes(types ...cty.Type) (inner []cty.Type) {
	for _, t := range types {
		switch {
		case t.IsCollectionType():
			inner = append(inner, t.ElementType())
		case t.IsTupleType():
			inner = append(inner, t.TupleElementTypes()...)
		case t.IsObjectType():
			for _, name := range attributeNames(t) {
				inner = append(inner, t.AttributeType(name))
			}
		}
	}
	return inner
}

func attributeNames(t cty.Type) []string { return slices.Sorted(maps.Keys(t.AttributeTypes())) }

func isSequence(t cty.Type) bool { return t.IsTupleType() || t.IsListType() || t.IsSetType() }

func isMapping(t cty.Type) bool { return t.IsObjectType() || t.IsMapType() }
