// Package functions defines the functions that the expressions of a model may call.
package functions

import (
	"github.com/zclconf/go-cty/cty"
	"github.com/zclconf/go-cty/cty/function"
	"github.com/zclconf/go-cty/cty/function/stdlib"

	"github.com/isonomia-mesh/isonomia/model/config/eval"
	"github.com/isonomia-mesh/isonomia/model/config/written"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// All has the functions by name. They are pure, and their results are not much larger than their
// arguments.
var All = written.Functions(map[string]function.Function{
	"abs": stdlib.AbsoluteFunc, "ceil": stdlib.CeilFunc, "coalesce": stdlib.CoalesceFunc, "compact": stdlib.CompactFunc,
	"concat": stdlib.ConcatFunc, "contains": stdlib.ContainsFunc, "distinct": distinct, "element": stdlib.ElementFunc,
	"flatten": stdlib.FlattenFunc, "floor": stdlib.FloorFunc, "format": stdlib.FormatFunc, "hostport": hostport, "join": stdlib.JoinFunc,
	"jsonencode": stdlib.JSONEncodeFunc, "keys": stdlib.KeysFunc, "length": length, "lookup": stdlib.LookupFunc,
	"lower": stdlib.LowerFunc, "max": stdlib.MaxFunc, "merge": stdlib.MergeFunc, "min": stdlib.MinFunc,
	"replace": stdlib.ReplaceFunc, "reverse": stdlib.ReverseListFunc, "sort": stdlib.SortFunc, "split": stdlib.SplitFunc,
	"substr": stdlib.SubstrFunc, "tobool": stdlib.MakeToFunc(cty.Bool), "tonumber": stdlib.MakeToFunc(cty.Number),
	"tostring": stdlib.MakeToFunc(cty.String), "trimprefix": stdlib.TrimPrefixFunc, "trimspace": stdlib.TrimSpaceFunc,
	"trimsuffix": stdlib.TrimSuffixFunc, "upper": stdlib.UpperFunc, "urlencode": urlencode, "values": stdlib.ValuesFunc,
}, "compact", "format", "hostport", "join", "lower", "replace", "sort", "split", "substr", "tostring", "trimprefix", "trimspace", "trimsuffix", "upper", "urlencode")

var hostport = function.New(&function.Spec{
	Params: []function.Parameter{{Name: "host", Type: cty.String}, {Name: "port", Type: cty.String}},
	Type:   function.StaticReturnType(cty.String),
	Impl: func(args []cty.Value, _ cty.Type) (cty.Value, error) {
		return cty.StringVal(types.HostPort(args[0].AsString(), args[1].AsString())), nil
	},
})

var urlencode = function.New(&function.Spec{
	Params: []function.Parameter{{Name: "text", Type: cty.String}},
	Type:   function.StaticReturnType(cty.String),
	Impl: func(args []cty.Value, _ cty.Type) (cty.Value, error) {
		return cty.StringVal(state.URLText(args[0].AsString())), nil
	},
})

// distinct is the library's function in linear time.
var distinct = function.New(&function.Spec{
	Params:       stdlib.DistinctFunc.Params(),
	Type:         stdlib.DistinctFunc.ReturnTypeForValues,
	RefineResult: (*cty.RefinementBuilder).NotNull,
	Impl: func(args []cty.Value, _ cty.Type) (cty.Value, error) {
		if !args[0].IsWhollyKnown() || args[0].LengthInt() == 0 {
			return stdlib.Distinct(args[0])
		}
		var list []cty.Value
		seen := map[string]bool{}
		for _, v := range args[0].Elements() {
			if key := eval.Key(v); !seen[key] {
				list, seen[key] = append(list, v), true
			}
		}
		return cty.ListVal(list), nil
	},
})

// length also counts the characters of a text and the attributes of an object, as Terraform's does.
var length = function.New(&function.Spec{
	Params: []function.Parameter{{Name: "value", Type: cty.DynamicPseudoType, AllowDynamicType: true, AllowUnknown: true}},
	Type:   function.StaticReturnType(cty.Number),
	Impl: func(args []cty.Value, _ cty.Type) (cty.Value, error) {
		switch t := args[0].Type(); {
		case t == cty.String:
			return stdlib.Strlen(args[0])
		case t.IsObjectType():
			return cty.NumberIntVal(int64(len(t.AttributeTypes()))), nil
		}
		return stdlib.Length(args[0])
	},
})

// Usage shows how each function is called, for hints.
var Usage = map[string]string{
	"abs": "abs(NUMBER)", "ceil": "ceil(NUMBER)", "coalesce": "coalesce(VALUE, ...)", "compact": "compact(LIST)",
	"concat": "concat(LIST, ...)", "contains": "contains(LIST, VALUE)", "distinct": "distinct(LIST)", "element": "element(LIST, INDEX)",
	"flatten": "flatten(LIST)", "floor": "floor(NUMBER)", "format": `format("%s:%d", VALUE, ...)`, "join": "join(SEPARATOR, LIST)",
	"hostport": "hostport(HOST, PORT)", "jsonencode": "jsonencode(VALUE)", "keys": "keys(MAP)", "length": "length(LIST), length(MAP) or length(TEXT)", "lookup": "lookup(MAP, KEY, DEFAULT)",
	"lower": "lower(TEXT)", "max": "max(NUMBER, ...)", "merge": "merge(MAP, ...)", "min": "min(NUMBER, ...)",
	"replace": "replace(TEXT, OLD, NEW)", "reverse": "reverse(LIST)", "sort": "sort(LIST)", "split": "split(SEPARATOR, TEXT)",
	"substr": "substr(TEXT, OFFSET, LENGTH)", "tobool": "tobool(VALUE)", "tonumber": "tonumber(VALUE)",
	"tostring": "tostring(VALUE)", "trimprefix": "trimprefix(TEXT, PREFIX)", "trimspace": "trimspace(TEXT)",
	"trimsuffix": "trimsuffix(TEXT, SUFFIX)", "upper": "upper(TEXT)", "urlencode": "urlencode(TEXT)", "values": "values(MAP)",
}
