package view

import (
	"reflect"
	"sync"

	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api/message"
)

// textTag marks the fields of the API's types that PrepareAnswer fills in. Its value is "message" for a text or a list of texts, and "label" for the
// label of the field Service.
const textTag = "text"

// PrepareAnswer returns a copy of an answer whose marked fields are prepared. They are about the system that the nearest field System names, or else
// about the given one.
func PrepareAnswer(s *state.State, system string, answer any) any {
	if answer == nil {
		return nil
	}
	readers := map[string]message.Reader{}
	readerOf := func(system string) message.Reader {
		if _, known := readers[system]; !known {
			readers[system] = Reader(s, system)
		}
		return readers[system]
	}
	return withPreparedTexts(reflect.ValueOf(answer), system, readerOf).Interface()
}

func withPreparedTexts(v reflect.Value, system string, readerOf func(system string) message.Reader) reflect.Value {
	if v.IsZero() || !hasMarkedFields(v.Type()) {
		return v
	}
	switch v.Kind() {
	case reflect.Pointer:
		out := reflect.New(v.Type().Elem())
		out.Elem().Set(withPreparedTexts(v.Elem(), system, readerOf))
		return out
	case reflect.Slice:
		out := reflect.MakeSlice(v.Type(), v.Len(), v.Len())
		for i := range v.Len() {
			out.Index(i).Set(withPreparedTexts(v.Index(i), system, readerOf))
		}
		return out
	}
	out := reflect.New(v.Type()).Elem()
	out.Set(v)
	if own := v.FieldByName("System"); own.Kind() == reflect.String && own.String() != "" {
		system = own.String()
	}
	for field, value := range out.Fields() {
		switch mark := field.Tag.Get(textTag); {
		case mark == "label":
			value.SetString(readerOf(system).Labels.Services[v.FieldByName("Service").String()])
		case mark != "" && value.Kind() == reflect.String:
			value.SetString(readerOf(system).Prepare(value.String()))
		case mark != "":
			value.Set(reflect.ValueOf(readerOf(system).PrepareAll(value.Interface().([]string))))
		case field.IsExported():
			value.Set(withPreparedTexts(value, system, readerOf))
		}
	}
	return out
}

var markedTypes sync.Map // the results of hasMarkedFields, by type

func hasMarkedFields(t reflect.Type) bool {
	has, known := markedTypes.Load(t)
	if !known {
		has = searchMarkedFields(t, map[reflect.Type]bool{})
		markedTypes.Store(t, has)
	}
	return has.(bool)
}

func searchMarkedFields(t reflect.Type, seen map[reflect.Type]bool) bool {
	if t.Kind() == reflect.Pointer || t.Kind() == reflect.Slice {
		return searchMarkedFields(t.Elem(), seen)
	}
	if t.Kind() != reflect.Struct || seen[t] {
		return false
	}
	seen[t] = true
	for field := range t.Fields() {
		if field.Tag.Get(textTag) != "" || field.IsExported() && searchMarkedFields(field.Type, seen) {
			return true
		}
	}
	return false
}
