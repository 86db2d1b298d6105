// Package openapi generates the OpenAPI document. It reads doc comments from the
// source tree, so only tests use it; the program embeds the result.
//
// The document is OpenAPI 3.0, which more generators read than 3.1.
package openapi

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	"net/http"
	"reflect"
	"slices"
	"strings"

	"github.com/getkin/kin-openapi/openapi3"

	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/security/access"
	"github.com/isonomia-mesh/isonomia/node/server/route"
)

// Config is the input from which the OpenAPI document is generated.
type Config struct {
	Root      string // root directory of the Go module
	Groups    []route.Group
	StatusOf  func(code string) int   // returns the HTTP status for the code of an api.Error
	RawFields map[string]reflect.Type // the actual type in each json.RawMessage field, by "Type.Field"
}

// StreamError is the last line of a stream that has failed.
type StreamError struct {
	Error api.Error `json:"error"`
}

const apiIntroduction = `Deploy services with their state, and operate the cluster that runs them.

Every agent serves this API on the Unix socket api.sock in its data directory, which needs no token. Over TCP, send a bearer token.
Each operation names the least role that it needs: an admin is also a deployer, and a deployer is also a reader.

Later releases add operations, fields and values, and rename none. Ignore those that you do not know.
An absent field means zero, false or empty, unless it says otherwise. A list that is null is empty.`

const bearerScheme = "token"

var minimumRoleByRight = map[access.Right]string{
	access.Look: state.RoleReader, access.See: state.RoleReader, access.Deploy: state.RoleDeployer, access.Operate: state.RoleAdmin,
}

// Document returns the OpenAPI document. It fails if a route is not fully described.
func Document(ctx context.Context, cfg Config) ([]byte, error) {
	s := newSchemas(cfg)
	doc := s.newDocument()
	// Describe the responses first, so that a type that also occurs in a request keeps its required fields.
	responses := map[string]*openapi3.Responses{}
	for _, rt := range publicRoutes(cfg.Groups...) {
		if responses[rt.Pattern] != nil {
			s.failf("%s is there twice", rt.Pattern)
		}
		responses[rt.Pattern] = s.buildResponses(rt)
	}
	s.inRequest = true
	for tag, rt := range publicRoutes(cfg.Groups...) {
		op := s.buildOperation(rt)
		op.Tags, op.Responses = []string{tag}, responses[rt.Pattern]
		method, path, _ := strings.Cut(rt.Pattern, " ")
		doc.AddOperation(path, method, op)
	}
	text, err := json.MarshalIndent(doc, "", " ")
	if err = errors.Join(append(s.errs, err)...); err != nil {
		return nil, err
	}
	loaded, err := openapi3.NewLoader().LoadFromData(text)
	if err != nil {
		return nil, err
	}
	return append(text, '\n'), loaded.Validate(ctx)
}

func publicRoutes(groups ...route.Group) iter.Seq2[string, route.Route] {
	return func(yield func(string, route.Route) bool) {
		for _, group := range groups {
			for _, rt := range group.Routes {
				if !rt.Internal && !yield(group.Name, rt) {
					return
				}
			}
		}
	}
}

func (s *schemaBuilder) newDocument() *openapi3.T {
	bearer := &openapi3.SecurityScheme{Type: "http", Scheme: "bearer", Description: "An API token, or the token in the URL that `isonomia ui` prints."}
	doc := &openapi3.T{
		OpenAPI:  "3.0.3",
		Info:     &openapi3.Info{Title: "Isonomia", Version: "1", Description: apiIntroduction},
		Servers:  openapi3.Servers{{URL: "/", Description: "The node that serves this document."}},
		Security: openapi3.SecurityRequirements{{bearerScheme: {}}},
		Components: &openapi3.Components{
			Schemas:         s.components,
			Responses:       openapi3.ResponseBodies{"Failure": {Value: s.errorResponse()}},
			SecuritySchemes: openapi3.SecuritySchemes{bearerScheme: {Value: bearer}},
		},
	}
	for _, group := range s.Groups {
		doc.Tags = append(doc.Tags, &openapi3.Tag{Name: group.Name, Description: group.Summary})
	}
	return doc
}

func (s *schemaBuilder) errorResponse() *openapi3.Response {
	t := reflect.TypeFor[api.Error]()
	text := "The request failed. The status is 401 if the token is missing or not valid, and otherwise follows from the `code`:\n"
	for _, c := range s.sourceOf(t).constants {
		if status := s.StatusOf(c.value); strings.HasPrefix(c.name, "Code") && status != http.StatusInternalServerError {
			text += fmt.Sprintf("\n- `%s`: %d", c.value, status)
		}
	}
	return openapi3.NewResponse().WithDescription(text + "\n- any other: 500").WithJSONSchemaRef(s.schemaOf(t))
}

func (s *schemaBuilder) buildOperation(rt route.Route) *openapi3.Operation {
	role := minimumRoleByRight[rt.Right]
	if role == "" || rt.ID == "" || rt.Summary == "" || rt.Answer.Media == nil && !rt.Answer.Upgrades {
		s.failf("%s needs a Right, an ID, a Summary and an Answer", rt.Pattern)
	}
	op := &openapi3.Operation{OperationID: rt.ID, Summary: rt.Summary, Extensions: map[string]any{"x-role": role},
		Description: strings.TrimSpace(rt.Details + "\n\nNeeds the role `" + role + "`.")}
	for _, p := range rt.Params {
		if p.In != route.InAnswerHeader {
			op.AddParameter(&openapi3.Parameter{Name: p.Name, In: string(p.In), Description: p.Description, Required: p.IsRequired, Schema: s.schemaOf(p.Type)})
		}
	}
	if rt.Body.Media != nil {
		op.RequestBody = &openapi3.RequestBodyRef{Value: &openapi3.RequestBody{Required: true, Description: rt.Body.Description, Content: s.buildContent(rt.Body)}}
		s.markRequiredFields(rt.Body)
	}
	return op
}

// markRequiredFields marks a request body's required fields in its schema, which all routes with that body type share.
func (s *schemaBuilder) markRequiredFields(body route.Content) {
	for _, name := range body.Required {
		schema := s.components[body.Type.Name()].Value
		if schema.Properties[name] == nil {
			s.failf("%s has no field %q", body.Type, name)
		} else if !slices.Contains(schema.Required, name) {
			schema.Required = append(schema.Required, name)
		}
	}
}

func (s *schemaBuilder) buildResponses(rt route.Route) *openapi3.Responses {
	status, description := http.StatusOK, "Success."
	if rt.Answer.Upgrades {
		status = http.StatusSwitchingProtocols
	}
	if rt.Answer.Description != "" {
		description = "Success: " + rt.Answer.Description + "."
	} else if slices.Contains(rt.Answer.Media, route.MediaStream) {
		description = "A stream with one JSON object per line. The schema describes a line."
	}
	success := &openapi3.Response{Description: &description, Content: s.buildContent(rt.Answer), Headers: openapi3.Headers{}}
	for _, p := range rt.Params {
		if p.In == route.InAnswerHeader {
			success.Headers[p.Name] = &openapi3.HeaderRef{Value: &openapi3.Header{Description: p.Description, Schema: s.schemaOf(p.Type)}}
		}
	}
	all := openapi3.NewResponses(openapi3.WithStatus(status, &openapi3.ResponseRef{Value: success}))
	for _, statuses := range []string{"4XX", "5XX"} { // not a "default" response, with which oapi-codegen would decode a stream as an error
		all.Set(statuses, &openapi3.ResponseRef{Ref: "#/components/responses/Failure"})
	}
	return all
}

func (s *schemaBuilder) buildContent(c route.Content) openapi3.Content {
	if c.Media == nil {
		return nil
	}
	schema := openapi3.NewStringSchema().WithFormat("binary").NewRef()
	if c.Type != nil {
		schema = s.schemaOf(c.Type)
	}
	if c.MayFail {
		schema = (&openapi3.Schema{OneOf: openapi3.SchemaRefs{schema, s.schemaOf(reflect.TypeFor[StreamError]())}}).NewRef()
	}
	return openapi3.NewContentWithSchemaRef(schema, c.Media)
}
