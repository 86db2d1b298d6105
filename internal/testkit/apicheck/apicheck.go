// Package apicheck validates the HTTP traffic of tests against an OpenAPI document.
//
// The document leaves room for later releases; the check does not. A field, a query parameter, a value of a named
// string or an Isonomia header of an answer fails unless it is declared.
package apicheck

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"github.com/getkin/kin-openapi/openapi3"
)

const (
	mediaJSON   = "application/json"
	mediaStream = "application/x-ndjson"
)

// Document is a loaded OpenAPI document. It is safe for concurrent use.
type Document struct {
	mux        *http.ServeMux // used only to match a request to its route pattern
	operations map[string]*openapi3.Operation
	failure    *openapi3.Response
}

// Load reads an OpenAPI document, and makes its schemas reject everything that they do not declare.
func Load(path string) (*Document, error) {
	doc, err := openapi3.NewLoader().LoadFromFile(path)
	if err != nil {
		return nil, err
	}
	for _, schema := range doc.Components.Schemas {
		forbidUndeclared(schema)
	}
	d := &Document{mux: http.NewServeMux(), operations: map[string]*openapi3.Operation{}, failure: doc.Components.Responses["Failure"].Value}
	for path, item := range doc.Paths.Map() {
		for method, op := range item.Operations() {
			d.mux.Handle(method+" "+path, http.NotFoundHandler())
			d.operations[method+" "+path] = op
			for _, response := range op.Responses.Map() {
				for _, media := range response.Value.Content {
					forbidUndeclared(media.Schema)
				}
			}
		}
	}
	return d, nil
}

// forbidUndeclared makes a schema refuse what it does not declare. It does not follow references.
func forbidUndeclared(ref *openapi3.SchemaRef) {
	if ref == nil || ref.Ref != "" {
		return
	}
	schema := ref.Value
	if schema.Type.Is(openapi3.TypeObject) && schema.AdditionalProperties.Schema == nil {
		schema.WithoutAdditionalProperties()
	}
	if values, ok := schema.Extensions["x-extensible-enum"].([]any); ok {
		schema.Enum = append([]any{""}, values...)
	}
	forbidUndeclared(schema.Items)
	forbidUndeclared(schema.AdditionalProperties.Schema)
	for _, property := range schema.Properties {
		forbidUndeclared(property)
	}
}

// Check validates the exchanges of a recording. It returns the operations, as "METHOD /path", of which it has seen no
// valid successful answer.
func (d *Document) Check(r *Recorder) (unseen []string, err error) {
	left := maps.Clone(d.operations)
	for _, e := range r.parseExchanges() {
		_, pattern := d.mux.Handler(e.request)
		if problem := d.checkExchange(d.operations[pattern], e); problem != nil {
			err = errors.Join(err, fmt.Errorf("%s %s: %w", e.request.Method, e.request.URL, problem))
		} else if status := e.answer.StatusCode; status == http.StatusSwitchingProtocols || status == http.StatusOK && len(e.answerBody) > 0 {
			delete(left, pattern)
		}
	}
	return slices.Sorted(maps.Keys(left)), err
}

func (d *Document) checkExchange(op *openapi3.Operation, e httpExchange) error {
	switch status := e.answer.StatusCode; {
	case status >= http.StatusBadRequest: // check only the error response, because a test may send a wrong request on purpose
		return checkResponse(d.failure, e)
	case op == nil:
		return errors.New("undeclared route")
	case op.Responses.Status(status) == nil:
		return fmt.Errorf("undeclared status %d", status)
	default:
		return errors.Join(checkParameters(op.Parameters, e.request), checkRequestBody(op.RequestBody, e), checkResponse(op.Responses.Status(status).Value, e))
	}
}

func checkParameters(declared openapi3.Parameters, r *http.Request) error {
	for name, values := range r.URL.Query() {
		p := declared.GetByInAndName(openapi3.ParameterInQuery, name)
		if p == nil {
			return fmt.Errorf("undeclared parameter %s", name)
		}
		for _, text := range values {
			if err := checkTextAgainstSchema(cmp.Or(p.Schema.Value.Items, p.Schema).Value, text); err != nil {
				return fmt.Errorf("parameter %s: %w", name, err)
			}
		}
	}
	for _, ref := range declared {
		if p := ref.Value; p.Required && p.In != openapi3.ParameterInPath && !r.URL.Query().Has(p.Name) && r.Header.Get(p.Name) == "" {
			return fmt.Errorf("it succeeded without the required parameter %s", p.Name)
		}
	}
	return nil
}

func checkTextAgainstSchema(schema *openapi3.Schema, text string) error {
	switch {
	case schema.Type.Is(openapi3.TypeString):
		return schema.VisitJSON(text)
	case schema.Type.Is(openapi3.TypeBoolean):
		_, err := strconv.ParseBool(text)
		return err
	}
	return checkJSON(schema, []byte(text))
}

func checkRequestBody(declared *openapi3.RequestBodyRef, e httpExchange) error {
	if declared != nil {
		return checkBody("request", declared.Value.Content, e.request.Header, e.requestBody)
	}
	if len(e.requestBody) > 0 && string(e.requestBody) != "{}" {
		return errors.New("undeclared request body")
	}
	return nil
}

func checkResponse(declared *openapi3.Response, e httpExchange) error {
	for name := range e.answer.Header {
		if strings.HasPrefix(name, "Isonomia-") && declared.Headers[name] == nil {
			return fmt.Errorf("undeclared header %s", name)
		}
	}
	if len(e.answerBody) == 0 && (e.truncated || declared.Content == nil) {
		return nil
	}
	return checkBody("answer", declared.Content, e.answer.Header, e.answerBody)
}

func checkBody(what string, declared openapi3.Content, header http.Header, body []byte) error {
	var values [][]byte
	media := mediaType(header)
	switch {
	case declared[media] == nil:
		return fmt.Errorf("%s: undeclared media type %s", what, media)
	case media == mediaJSON:
		values = [][]byte{body}
	case media == mediaStream:
		values = bytes.FieldsFunc(body, func(r rune) bool { return r == '\n' })
	}
	for _, value := range values {
		if err := checkJSON(declared[media].Schema.Value, value); err != nil {
			return fmt.Errorf("%s %.200s: %w", what, bytes.TrimSpace(value), err)
		}
	}
	return nil
}

func mediaType(header http.Header) string {
	media, _, _ := strings.Cut(header.Get("Content-Type"), ";")
	return cmp.Or(media, mediaJSON)
}

func checkJSON(schema *openapi3.Schema, text []byte) error {
	var value any
	if err := json.Unmarshal(text, &value); err != nil {
		return err
	}
	return schema.VisitJSON(value, openapi3.SetSchemaErrorMessageCustomizer(errorWithoutSchema))
}

// errorWithoutSchema formats a validation error. The default format would print the whole schema.
func errorWithoutSchema(err *openapi3.SchemaError) string {
	text := "/" + strings.Join(err.JSONPointer(), "/") + ": " + err.Reason
	if err.Origin != nil {
		text += ": " + err.Origin.Error()
	}
	return text
}
