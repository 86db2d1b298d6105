package openapi

import (
	"cmp"
	"encoding"
	"encoding/json"
	"fmt"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/getkin/kin-openapi/openapi3"
)

const (
	modulePathPrefix = "github.com/isonomia-mesh/isonomia/"
	// extensibleEnumKey is used instead of "enum", which would make generated clients reject the values of later releases.
	extensibleEnumKey = "x-extensible-enum"
)

// schemaBuilder derives OpenAPI schemas from Go types, as encoding/json writes them.
type schemaBuilder struct {
	Config
	components openapi3.Schemas
	types      map[string]reflect.Type   // the Go type of each component, by name
	sources    map[string]*packageSource // parsed Go packages, by import path
	errs       []error

	// inRequest makes the fields of new components optional, because the server treats an absent field as zero.
	inRequest bool
}

func newSchemas(cfg Config) *schemaBuilder {
	return &schemaBuilder{Config: cfg, components: openapi3.Schemas{}, types: map[string]reflect.Type{}, sources: map[string]*packageSource{}}
}

func (s *schemaBuilder) failf(format string, args ...any) {
	s.errs = append(s.errs, fmt.Errorf(format, args...))
}

// sourceOf returns the comments and constants of t's package. They are empty for types from other modules.
func (s *schemaBuilder) sourceOf(t reflect.Type) *packageSource {
	dir, ours := strings.CutPrefix(t.PkgPath(), modulePathPrefix)
	if !ours {
		return &packageSource{}
	}
	if s.sources[dir] == nil {
		src, err := readPackageSource(filepath.Join(s.Root, dir))
		s.sources[dir], s.errs = src, append(s.errs, err)
	}
	return s.sources[dir]
}

func (s *schemaBuilder) schemaOf(t reflect.Type) *openapi3.SchemaRef {
	switch {
	case t.Kind() == reflect.Pointer:
		return s.schemaOf(t.Elem())
	case t == reflect.TypeFor[time.Time]():
		return openapi3.NewDateTimeSchema().NewRef()
	case t == reflect.TypeFor[time.Duration]():
		return s.componentRef(t, func() *openapi3.Schema {
			schema := openapi3.NewInt64Schema()
			schema.Description = "A duration in nanoseconds."
			return schema
		})
	case t == reflect.TypeFor[json.RawMessage](), t.Kind() == reflect.Interface:
		return openapi3.NewSchema().NewRef()
	case reflect.PointerTo(t).Implements(reflect.TypeFor[json.Marshaler]()):
		s.failf("%s has its own MarshalJSON: give it a case in schemaBuilder.schemaOf", t)
		return openapi3.NewSchema().NewRef()
	case reflect.PointerTo(t).Implements(reflect.TypeFor[encoding.TextMarshaler]()):
		return openapi3.NewStringSchema().NewRef()
	case t.PkgPath() != "":
		return s.componentRef(t, func() *openapi3.Schema { return s.namedTypeSchema(t) })
	}
	return s.underlyingSchema(t).NewRef()
}

func (s *schemaBuilder) componentRef(t reflect.Type, build func() *openapi3.Schema) *openapi3.SchemaRef {
	name := t.Name()
	if other, known := s.types[name]; !known {
		s.types[name] = t // register the name before building, because t may be recursive
		s.components[name] = build().NewRef()
	} else if other != t {
		s.failf("%s and %s need different names", t, other)
	}
	return openapi3.NewSchemaRef("#/components/schemas/"+name, nil)
}

func (s *schemaBuilder) namedTypeSchema(t reflect.Type) *openapi3.Schema {
	schema, src := s.underlyingSchema(t), s.sourceOf(t)
	schema.Description = src.replaceGoNames(src.comments[t.Name()], t, "")
	if t.Kind() == reflect.String {
		addKnownEnumValues(schema, src.constantsWhere(func(c literalConstant) bool { return c.typeName == t.Name() }))
	}
	return schema
}

func addKnownEnumValues(schema *openapi3.Schema, constants []literalConstant) {
	if len(constants) == 0 {
		return
	}
	var values []string
	schema.Description = strings.TrimSpace(schema.Description+"\n\nKnown values:") + "\n"
	for _, c := range constants {
		values = append(values, c.value)
		schema.Description += strings.TrimSuffix(fmt.Sprintf("\n- `%s`: %s", c.value, c.comment), ": ")
	}
	schema.Extensions = map[string]any{extensibleEnumKey: values}
}

func (s *schemaBuilder) underlyingSchema(t reflect.Type) *openapi3.Schema {
	switch kind, zero := t.Kind(), reflect.Zero(t); {
	case kind == reflect.String:
		return openapi3.NewStringSchema()
	case kind == reflect.Bool:
		return openapi3.NewBoolSchema()
	case zero.CanInt():
		return openapi3.NewInt64Schema()
	case zero.CanUint():
		return openapi3.NewInt64Schema().WithMin(0)
	case zero.CanFloat():
		return openapi3.NewFloat64Schema().WithFormat("double")
	case kind == reflect.Slice && t.Elem().Kind() == reflect.Uint8:
		return openapi3.NewBytesSchema()
	case kind == reflect.Slice, kind == reflect.Array:
		schema := openapi3.NewArraySchema()
		schema.Items = s.elementSchema(t)
		return schema
	case kind == reflect.Map:
		schema := openapi3.NewObjectSchema()
		schema.AdditionalProperties.Schema = s.elementSchema(t)
		return schema
	case kind == reflect.Struct:
		schema := openapi3.NewObjectSchema()
		s.addFields(schema, t, !s.inRequest)
		return schema
	}
	s.failf("%s cannot be written as JSON", t)
	return openapi3.NewSchema()
}

// elementSchema returns the schema of the values in a list or map. In a request they are not nullable, because clients would then generate pointers.
func (s *schemaBuilder) elementSchema(container reflect.Type) *openapi3.SchemaRef {
	return annotateSchemaRef(s.schemaOf(container.Elem()), "", canBeNil(container.Elem()) && !s.inRequest)
}

func (s *schemaBuilder) addFields(schema *openapi3.Schema, t reflect.Type, required bool) {
	var embedded []reflect.Type
	for field := range t.Fields() {
		name, omitted := jsonTag(field)
		switch {
		case field.Anonymous && field.Tag.Get("json") == "":
			embedded = append(embedded, field.Type)
		case field.IsExported() && name != "-" && schema.Properties[name] == nil:
			schema.Properties[name] = s.buildProperty(t, field, !omitted && canBeNil(field.Type))
			if required && !omitted {
				schema.Required = append(schema.Required, name)
			}
		}
	}
	for _, inner := range embedded {
		if inner.Kind() == reflect.Pointer {
			s.addFields(schema, inner.Elem(), false)
		} else {
			s.addFields(schema, inner, required)
		}
	}
}

// enumCommentPattern matches the comment of a string field whose values are the constants with a common name prefix.
var enumCommentPattern = regexp.MustCompile(`^one of the (\w+) constants$`)

func (s *schemaBuilder) buildProperty(owner reflect.Type, field reflect.StructField, nullable bool) *openapi3.SchemaRef {
	src, key := s.sourceOf(owner), owner.Name()+"."+field.Name
	if actual := s.RawFields[key]; actual != nil {
		return annotateSchemaRef(s.schemaOf(actual), "", nullable)
	}
	if slices.Contains(strings.Split(field.Tag.Get("json"), ",")[1:], "string") {
		field.Type = reflect.TypeFor[string]()
	}
	ref := s.schemaOf(field.Type)
	if m := enumCommentPattern.FindStringSubmatch(src.comments[key]); m != nil && ref.Value != nil {
		addKnownEnumValues(ref.Value, src.constantsWhere(func(c literalConstant) bool { return strings.HasPrefix(c.name, m[1]) }))
		return ref
	}
	return annotateSchemaRef(ref, src.replaceGoNames(src.comments[key], owner, field.Name), nullable)
}

// annotateSchemaRef adds a description and nullability to one use of a schema. A $ref is wrapped in allOf, because OpenAPI 3.0 ignores its siblings.
func annotateSchemaRef(ref *openapi3.SchemaRef, description string, nullable bool) *openapi3.SchemaRef {
	if description == "" && !nullable {
		return ref
	}
	if ref.Ref != "" {
		ref = (&openapi3.Schema{AllOf: openapi3.SchemaRefs{ref}}).NewRef()
	}
	ref.Value.Description, ref.Value.Nullable = description, nullable
	return ref
}

func jsonTag(field reflect.StructField) (name string, omitted bool) {
	parts := strings.Split(field.Tag.Get("json"), ",")
	omitted = slices.Contains(parts[1:], "omitzero") || slices.Contains(parts[1:], "omitempty") && field.Type.Kind() != reflect.Struct
	return cmp.Or(parts[0], field.Name), omitted
}

func canBeNil(t reflect.Type) bool {
	return slices.Contains([]reflect.Kind{reflect.Pointer, reflect.Slice, reflect.Map, reflect.Interface}, t.Kind())
}
