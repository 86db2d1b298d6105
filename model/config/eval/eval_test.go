package eval_test

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/hashicorp/hcl/v2"
	"github.com/zclconf/go-cty/cty"
	"github.com/zclconf/go-cty/cty/convert"
	"github.com/zclconf/go-cty/cty/function/stdlib"
	"pgregory.net/rapid"

	"github.com/isonomia-mesh/isonomia/model/config/eval"
	"github.com/isonomia-mesh/isonomia/model/config/functions"
	"github.com/isonomia-mesh/isonomia/model/config/syntax"
	"github.com/isonomia-mesh/isonomia/model/config/written"
)

// drawValue returns an expression that mostly has the shape: lists (l) and maps (m) around primitives.
func drawValue(t *rapid.T, shape string) string {
	if shape == "" || rapid.IntRange(0, 30).Draw(t, "odd") == 17 {
		return rapid.SampledFrom([]string{`"1"`, `2`, `"a"`, `1.10`, `007`, `true`, `null`, `text`, `unknown`}).Draw(t, "leaf")
	}
	items := make([]string, rapid.IntRange(0, 3).Draw(t, "length"))
	for i := range items {
		if items[i] = drawValue(t, shape[1:]); shape[0] == 'm' {
			items[i] = fmt.Sprintf("%c = %s", 'a'+i, items[i])
		}
	}
	if shape[0] == 'm' {
		return "{" + strings.Join(items, ",") + "}"
	}
	form := rapid.SampledFrom([]string{"[%s]", "[%s]", "distinct([%s])"}).Draw(t, "form")
	return fmt.Sprintf(form, strings.Join(items, ","))
}

func drawType(t *rapid.T, shape string) cty.Type {
	if shape == "" || rapid.IntRange(0, 4).Draw(t, "any") == 3 {
		return rapid.SampledFrom([]cty.Type{cty.DynamicPseudoType, cty.String, cty.Number}).Draw(t, "leaf")
	}
	inner := drawType(t, shape[1:])
	if shape[0] == 'm' {
		return rapid.SampledFrom([]cty.Type{cty.Map(inner), cty.ObjectWithOptionalAttrs(map[string]cty.Type{"a": inner, "b": inner}, []string{"b"})}).Draw(t, "map")
	}
	return rapid.SampledFrom([]cty.Type{cty.List(inner), cty.Set(inner), cty.Tuple([]cty.Type{inner, inner})}).Draw(t, "list")
}

var unknowns = map[string]cty.Value{"text": cty.UnknownVal(cty.String), "unknown": cty.DynamicVal}

// library returns the result of a call into the library. That panics on some mixtures of types.
func library(call func() (cty.Value, bool)) (v cty.Value, ok bool) {
	defer func() { _ = recover() }()
	return call()
}

// evaluate returns what the library makes of a text, and fails if Evaluate makes something else of it.
func evaluate(t rapid.TB, text string) (cty.Value, bool) {
	e, diags, too := syntax.Expression([]byte(text), "", hcl.InitialPos)
	if too != nil || diags.HasErrors() {
		t.Fatalf("%s: %v %v", text, too, diags)
	}
	written.Numbers(e, []byte(text))
	theirs := maps.Clone(functions.All)
	theirs["distinct"] = stdlib.DistinctFunc
	want, ok := library(func() (cty.Value, bool) {
		v, diags := e.Value(&hcl.EvalContext{Variables: unknowns, Functions: theirs})
		return v, !diags.HasErrors()
	})
	if ok {
		got, diags := new(eval.Budget).Evaluate(e, &hcl.EvalContext{Variables: unknowns, Functions: functions.All})
		if diags.HasErrors() || want.IsWhollyKnown() && !got.RawEquals(want) && !lacksAttributes(want, got) {
			t.Fatalf("%s is %#v %v, want %#v", text, got, diags, want)
		}
	}
	return want, ok && want.IsWhollyKnown()
}

// lacksAttributes reports whether theirs is ours with objects for its maps. To unify lists of different objects with tuples, the
// library may take the type of the smallest object, and drop the other attributes.
func lacksAttributes(theirs, ours cty.Value) bool {
	theirElement, ourElement := theirs.Type(), ours.Type()
	for theirElement.IsListType() && ourElement.IsListType() {
		theirElement, ourElement = theirElement.ElementType(), ourElement.ElementType()
	}
	cut, ok := library(func() (cty.Value, bool) {
		v, err := convert.Convert(ours, theirs.Type())
		return v, err == nil
	})
	return ok && cut.RawEquals(theirs) && theirElement.IsObjectType() && ourElement.IsMapType()
}

func TestUnifyingDropsNoAttribute(t *testing.T) {
	t.Parallel()
	text := "true ? [" + strings.Repeat(`distinct([{a = "1"}]), distinct([{}]),`, 17) + "] : [" + strings.Repeat("[],", 36) + "]"
	evaluate(t, text)
	e, _, _ := syntax.Expression([]byte("("+text+")[0][0].a"), "", hcl.InitialPos)
	if got, diags := new(eval.Budget).Evaluate(e, &hcl.EvalContext{Functions: functions.All}); !got.RawEquals(cty.StringVal("1")) {
		t.Errorf("%#v %v", got, diags)
	}
}

func TestValuesAreThoseOfTheLibrary(t *testing.T) {
	t.Parallel()
	for _, form := range []string{"true ? A : B", "false ? A : B", "coalesce(A, B)", "coalesce(A...)", "concat(A...)", "distinct(A)", `join(",", A)`,
		`{ for k, v in A : "k${k}" => [v][*] if v != null }`, `{ null = A[0], (1) = -2, a = format("%[2]v%%%[1]d", "1", B) }`} {
		rapid.Check(t, func(t *rapid.T) {
			shape := rapid.StringMatching("[lm]{0,2}").Draw(t, "shape")
			long := func() string {
				items := []string{drawValue(t, shape), drawValue(t, shape)}
				return "[" + strings.Join(slices.Repeat(items, rapid.IntRange(17, 18).Draw(t, "times")), ",") + "]"
			}
			evaluate(t, strings.NewReplacer("A", long(), "B", long()).Replace(form))
		})
	}
}

func TestConversionsAreThoseOfTheLibrary(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		shape := rapid.StringMatching("[lm]{1,3}").Draw(t, "shape")
		v, known := evaluate(t, drawValue(t, shape))
		for i := 0; known && i < 10; i++ {
			typ := drawType(t, shape)
			want, ok := library(func() (cty.Value, bool) {
				v, err := convert.Convert(v, typ)
				return v, err == nil
			})
			if !ok {
				continue
			}
			if got, err := new(eval.Budget).Convert(v, typ); err != nil || !got.RawEquals(want) {
				t.Fatalf("%#v as %#v is %#v %v, want %#v", v, typ, got, err, want)
			}
		}
	})
}
