// Package route describes the endpoints of the public API. Both the server's mux and the OpenAPI document are generated from these descriptions.
package route

import (
	"net/http"
	"reflect"
	"strconv"

	"github.com/isonomia-mesh/isonomia/node/security/access"
)

// Group holds the routes of one topic. Its name is their tag in the OpenAPI document.
type Group struct {
	Name    string
	Summary string
	Routes  []Route
}

// Route describes one API endpoint: its request, handler and response.
type Route struct {
	Pattern string // an http.ServeMux pattern, including the method
	Right   access.Right
	Handler http.HandlerFunc

	// OfNoSystem marks a route that users whose role covers only some systems may call. The handler must filter its response with access.MaySee.
	OfNoSystem bool

	ID      string // the OpenAPI operation id; it names a method in generated clients, so it must never change
	Summary string
	Details string // a longer description, in Markdown
	Params  Params
	Body    Content
	Answer  Content

	Internal bool // only nodes call this route, so it is left out of the OpenAPI document
}

// ServeHTTP calls the handler. It first normalises each boolean query parameter to "1" or absent, which nodes of every release understand.
func (rt Route) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	for _, p := range rt.Params {
		if p.Type != reflect.TypeFor[bool]() || !r.URL.Query().Has(p.Name) {
			continue
		}
		query := r.URL.Query()
		if isTruthy(query.Get(p.Name)) {
			query.Set(p.Name, "1")
		} else {
			query.Del(p.Name)
		}
		r = r.Clone(r.Context())
		r.URL.RawQuery = query.Encode()
	}
	rt.Handler(w, r)
}

func isTruthy(value string) bool {
	on, err := strconv.ParseBool(value)
	return on || err != nil && value != ""
}

// Location says in which part of a request or response a parameter is sent.
type Location string

// The possible Locations of a parameter.
const (
	InPath         Location = "path"
	InQuery        Location = "query"
	InHeader       Location = "header"
	InAnswerHeader Location = "answer"
)

// Params are the parameters of a route.
type Params []Param

// Param describes a path, query or header parameter.
type Param struct {
	Name        string
	In          Location
	Type        reflect.Type
	Description string
	IsRequired  bool
}

// Query describes a query parameter. If T is a slice, the parameter may be repeated.
func Query[T any](name, description string) Param {
	return Param{Name: name, In: InQuery, Type: reflect.TypeFor[T](), Description: description}
}

// Path describes a path parameter, which is a wildcard in the route's pattern.
func Path(name, description string) Param { return stringParam(InPath, name, description).Required() }

// Header describes a header of the request.
func Header(name, description string) Param { return stringParam(InHeader, name, description) }

// AnswerHeader describes a header of the response.
func AnswerHeader(name, description string) Param {
	return stringParam(InAnswerHeader, name, description)
}

func stringParam(in Location, name, description string) Param {
	return Param{Name: name, In: in, Type: reflect.TypeFor[string](), Description: description}
}

// Required returns a copy of p that is marked as required.
func (p Param) Required() Param {
	p.IsRequired = true
	return p
}

// The media types of bodies that are described by a Go type.
const (
	MediaJSON   = "application/json"
	MediaStream = "application/x-ndjson"
)

// Content describes the body of a request or response. The zero value means no body.
type Content struct {
	Media       []string
	Type        reflect.Type // the Go type of the JSON value, or of each line of a stream
	Required    []string     // names of the fields that a request must have
	Description string       // describes a body that has no Type
	MayFail     bool         // the stream may end with a line whose only field is "error", which is not part of Type
	Upgrades    bool         // the response switches protocols, with status 101
}

// JSON describes a body with one JSON value of type T. In a request, only the fields listed in required are mandatory.
func JSON[T any](required ...string) Content {
	return Content{Media: []string{MediaJSON}, Type: reflect.TypeFor[T](), Required: required}
}

// Empty describes a response that is the empty JSON object.
func Empty() Content { return JSON[struct{}]() }

// Stream describes a body with one JSON value of type T per line.
func Stream[T any]() Content {
	return Content{Media: []string{MediaStream}, Type: reflect.TypeFor[T]()}
}

// OrError returns a copy of c that describes a stream that may end with an error line.
func (c Content) OrError() Content {
	c.MayFail = true
	return c
}

// Raw describes a body of opaque bytes, in one of the given media types.
func Raw(description string, media ...string) Content {
	return Content{Media: media, Description: description}
}

// Upgrade describes a response that switches the connection to another protocol.
func Upgrade(description string) Content { return Content{Description: description, Upgrades: true} }
