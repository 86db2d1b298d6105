// Package route describes a request of the public API. The server's mux and the OpenAPI document are
// both made from these descriptions.
package route

import (
	"net/http"
	"reflect"
	"strconv"

	"github.com/isonomia-mesh/isonomia/node/access"
)

// Group is the routes of one topic. Its name is their tag in OpenAPI.
type Group struct {
	Name    string
	Summary string
	Routes  []Route
}

// Route is a request, its handler and its answer.
type Route struct {
	Pattern string // as for http.ServeMux, with a method
	Right   access.Right
	Handler http.HandlerFunc

	// OfNoSystem admits people whose role is for some systems only. The handler filters by access.MaySee.
	OfNoSystem bool

	ID      string // names the method of a generated client, so it never changes
	Summary string
	Details string // Markdown
	Params  Params
	Body    Content
	Answer  Content

	Internal bool // only nodes send it, and it needs no description
}

// ServeHTTP calls the handler. A flag reaches it as "1" or not at all, which nodes of every release understand.
func (rt Route) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	for _, p := range rt.Params {
		if p.Type != reflect.TypeFor[bool]() || !r.URL.Query().Has(p.Name) {
			continue
		}
		query := r.URL.Query()
		if isOn(query.Get(p.Name)) {
			query.Set(p.Name, "1")
		} else {
			query.Del(p.Name)
		}
		r = r.Clone(r.Context())
		r.URL.RawQuery = query.Encode()
	}
	rt.Handler(w, r)
}

// isOn takes any value as true that is neither empty nor a spelling of false.
func isOn(value string) bool {
	on, err := strconv.ParseBool(value)
	return on || err != nil && value != ""
}

// Location is where a parameter is sent.
type Location string

// Locations.
const (
	InPath         Location = "path"
	InQuery        Location = "query"
	InHeader       Location = "header"
	InAnswerHeader Location = "answer"
)

// Params are the parameters of a route.
type Params []Param

// Param is a value that is sent outside of a body.
type Param struct {
	Name        string
	In          Location
	Type        reflect.Type
	Description string
	IsRequired  bool
}

// Query describes a query parameter. With a slice for T it can be repeated.
func Query[T any](name, description string) Param {
	return Param{Name: name, In: InQuery, Type: reflect.TypeFor[T](), Description: description}
}

// Path describes a wildcard of the pattern.
func Path(name, description string) Param { return text(InPath, name, description).Required() }

// Header describes a header of the request.
func Header(name, description string) Param { return text(InHeader, name, description) }

// AnswerHeader describes a header of the answer.
func AnswerHeader(name, description string) Param { return text(InAnswerHeader, name, description) }

func text(in Location, name, description string) Param {
	return Param{Name: name, In: in, Type: reflect.TypeFor[string](), Description: description}
}

// Required returns p as a parameter that must be sent.
func (p Param) Required() Param {
	p.IsRequired = true
	return p
}

// Media types of contents with a Go type.
const (
	MediaJSON   = "application/json"
	MediaStream = "application/x-ndjson"
)

// Content is the body of a request or of an answer. The zero value is none.
type Content struct {
	Media       []string
	Type        reflect.Type // of the JSON value, or of each line of a stream
	Required    []string     // fields that a request must have
	Description string       // of a content without a Type
	MayFail     bool         // the stream may end with a line that has only "error", which Type lacks
	Upgrades    bool         // the status is 101
}

// JSON is one value. All fields of a request are optional, except the required ones.
func JSON[T any](required ...string) Content {
	return Content{Media: []string{MediaJSON}, Type: reflect.TypeFor[T](), Required: required}
}

// Empty is the answer {}.
func Empty() Content { return JSON[struct{}]() }

// Stream is one JSON value per line.
func Stream[T any]() Content {
	return Content{Media: []string{MediaStream}, Type: reflect.TypeFor[T]()}
}

// OrError returns c as a stream that may fail.
func (c Content) OrError() Content {
	c.MayFail = true
	return c
}

// Raw is bytes of one of the media types.
func Raw(description string, media ...string) Content {
	return Content{Media: media, Description: description}
}

// Upgrade is a switch to another protocol.
func Upgrade(description string) Content { return Content{Description: description, Upgrades: true} }
