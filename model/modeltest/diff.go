package modeltest

import (
	"reflect"
	"strings"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// DiffStates compares every table, the indexes too.
func DiffStates(a, b *state.State) string {
	return cmp.Diff(flat(a), flat(b), cmpopts.EquateEmpty())
}

// flat turns the tables of a State into maps.
func flat(s *state.State) map[string]any {
	out := map[string]any{}
	v := reflect.ValueOf(*s)
	for i := range v.NumField() {
		f := v.Type().Field(i)
		if !f.IsExported() { // what a reader remembers is not a part of State
			continue
		}
		if !strings.HasPrefix(f.Type.Name(), "Table[") {
			out[f.Name] = v.Field(i).Interface()
			continue
		}
		rows := map[string]any{}
		for k, val := range v.Field(i).MethodByName("All").Call(nil)[0].Seq2() {
			rows[k.String()] = val.Interface()
		}
		out[f.Name] = rows
	}
	return out
}
