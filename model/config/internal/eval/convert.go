package eval

import (
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/zclconf/go-cty/cty"
	"github.com/zclconf/go-cty/cty/convert"
)

// To make a list or a map, cty compares the type of each element with that of every other one. This file converts
// element by element instead, with the same result.

// errIrregular means that the elements have no obvious common type. The library then decides.
var errIrregular = errors.New("the elements have no common type")

// Convert is convert.Convert within the limits.
func (b *Budget) Convert(v cty.Value, want cty.Type) (out cty.Value, err error) {
	if limit := b.run(func(m *meter) {
		if out, err = m.convert(v, want); err == nil {
			m.weigh(out)
		}
	}); limit != nil {
		return cty.NilVal, limit
	}
	return out, err
}

func (m *meter) convert(v cty.Value, want cty.Type) (cty.Value, error) {
	out, err := m.convertEach(v, want)
	if err == nil {
		return out, nil
	}
	if errors.Is(err, errIrregular) {
		m.spendPairs(widest(v.Type()))
		return convert.Convert(v, want)
	}
	return cty.NilVal, err
}

func (m *meter) convertEach(v cty.Value, want cty.Type) (cty.Value, error) {
	if want == cty.DynamicPseudoType || v.Type().Equals(want) {
		return v, nil
	}
	m.spend(1)
	bare, marks := v.Unmark()
	out, err := m.convertBare(bare, want)
	if err != nil {
		return cty.NilVal, err
	}
	return out.WithMarks(marks), nil
}

func (m *meter) convertBare(v cty.Value, want cty.Type) (cty.Value, error) {
	switch t := v.Type(); {
	case want == cty.Number:
		checkNumeral(v)
	case !present(v):
		if want.HasDynamicTypes() {
			m.spendPairs(widest(t))
		}
	case isMapping(t) && want.IsObjectType():
		return m.toObject(v, want)
	case t.IsTupleType() && want.IsTupleType() && t.Length() == want.Length():
		values := v.AsValueSlice()
		for i, inner := range want.TupleElementTypes() {
			var err error
			if values[i], err = m.convertEach(values[i], inner); err != nil {
				return cty.NilVal, fmt.Errorf("element %d: %w", i, err)
			}
		}
		return cty.TupleVal(values), nil
	case isSequence(t) && (want.IsListType() || want.IsSetType()), isMapping(t) && want.IsMapType():
		if v.Length().IsKnown() && v.LengthInt() > 0 {
			return m.toCollection(v, want)
		}
	}
	m.spend(typeSize(want))
	return convert.Convert(v, want)
}

func (m *meter) toObject(v cty.Value, want cty.Type) (cty.Value, error) {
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
		if out[name], err = m.convertEach(x, want.AttributeType(name)); err != nil {
			return cty.NilVal, fmt.Errorf("attribute %q: %w", name, err)
		}
	}
	return cty.ObjectVal(out), nil
}

func (m *meter) toCollection(v cty.Value, want cty.Type) (cty.Value, error) {
	var names []string
	var values []cty.Value
	for key, x := range v.Elements() {
		x, err := m.convertEach(x, want.ElementType())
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
		return cty.NilVal, errIrregular
	}
	switch {
	case want.IsListType():
		return cty.ListVal(values), nil
	case want.IsSetType():
		return m.toSet(values), nil
	}
	byName := make(map[string]cty.Value, len(values))
	for i, name := range names {
		byName[name] = values[i]
	}
	return cty.MapVal(byName), nil
}

// toSet pays for elements with the same hash, which the library compares in pairs. It hashes ten digits of a number.
func (m *meter) toSet(values []cty.Value) cty.Value {
	seen, colliding := map[string]bool{}, map[int]int{}
	for _, v := range values {
		v, _ = v.UnmarkDeep()
		weight, hash := m.weigh(v), v.Hash()
		m.spend(weight * colliding[hash])
		if key := Key(v); !seen[key] {
			seen[key] = true
			colliding[hash]++
		}
	}
	return cty.SetVal(values)
}

// fewTypes is how many types the library unifies in no time.
const fewTypes = 32

// unifyOperands gives large operands their common type, and reports whether it did. If not, the library will.
func (m *meter) unifyOperands(operands []*operand) bool {
	values := make([]cty.Value, len(operands))
	for i, x := range operands {
		values[i] = x.value
	}
	width := widest(cty.TupleVal(values).Type())
	if width <= fewTypes || !m.unifyValues(values) {
		m.spendPairs(width)
		return false
	}
	for i, x := range operands {
		x.value = values[i]
	}
	return true
}

// unifyValues converts the values to their common type, and reports whether it found one.
func (m *meter) unifyValues(values []cty.Value) bool {
	common, ok := m.unify(cty.TupleVal(values).Type().TupleElementTypes())
	for i := 0; ok && i < len(values); i++ {
		var err error
		values[i], err = m.convertEach(values[i], common)
		ok = err == nil && values[i].Type().Equals(common)
	}
	return ok
}

// unify returns the type that convert.UnifyUnsafe finds, if the types are all primitive, all lists or all maps.
func (m *meter) unify(types []cty.Type) (cty.Type, bool) {
	if len(types) == 0 {
		return cty.NilType, false
	}
	m.spend(len(types))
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
		columns, ok := m.unifyColumns(types)
		return cty.Tuple(columns), ok
	case all(func(t cty.Type) bool {
		return t.IsObjectType() && slices.Equal(attributeNames(t), attributeNames(first))
	}):
		columns, ok := m.unifyColumns(types)
		attributes := map[string]cty.Type{}
		for i, name := range attributeNames(first) {
			attributes[name] = columns[i]
		}
		return cty.Object(attributes), ok
	case all(func(t cty.Type) bool { return t.IsTupleType() || t.IsListType() }):
		element, ok := m.unify(elementTypes(types...))
		return cty.List(element), ok
	case all(isMapping):
		element, ok := m.unify(elementTypes(types...))
		return cty.Map(element), ok
	}
	return cty.NilType, false
}

// unifyColumns unifies the first elements of tuples or objects of one shape, then the second ones, and so on.
func (m *meter) unifyColumns(types []cty.Type) (common []cty.Type, ok bool) {
	cells := elementTypes(types...)
	common, column := make([]cty.Type, len(cells)/len(types)), make([]cty.Type, len(types))
	for i := range common {
		for row := range column {
			column[row] = cells[row*len(common)+i]
		}
		if common[i], ok = m.unify(column); !ok {
			return common, false
		}
	}
	return common, true
}

// widest returns the largest number of types at one depth of t: the most that the library may compare with each other.
func widest(t cty.Type) (n int) {
	for level := elementTypes(t); len(level) > 0; level = elementTypes(level...) {
		n = max(n, len(level))
	}
	return n
}

// elementTypes returns the types directly inside the given ones; those of an object by name.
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
