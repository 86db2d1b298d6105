package server

import (
	"bytes"
	"context"
	"encoding/json"
	"io"
	"net/http"
	"slices"
	"strings"

	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/api/message"
	"github.com/isonomia-mesh/isonomia/node/cluster"
	"github.com/isonomia-mesh/isonomia/node/security/access"
	"github.com/isonomia-mesh/isonomia/node/view"
)

// A request may name services and volumes as the Compose file does, and its error uses those names. Handlers know only the names of the model.

var (
	// pathsOfData begin the routes in which a volume goes before a service of the same name that has no data.
	pathsOfData = []string{"/v1/snapshots", "/v1/copies", "/v1/restore", "/v1/promote", "/v1/drills"}
	// pathsOfNewModels begin the routes that may name a service that is not deployed yet, and that has the name of a deployed volume.
	pathsOfNewModels = []string{"/v1/objects", "/v1/builds", "/v1/run", "/v1/mounts", "/v1/volumes"}
)

// namedInRequest has the fields in which requests name their system and services.
type namedInRequest struct {
	System   string     `json:"system,omitempty"`
	Service  string     `json:"service,omitempty"`
	Services []string   `json:"services,omitempty"`
	With     api.Stores `json:"with,omitempty"`
}

type audienceKey struct{}

// audience is what a request's context has for preparing its answer.
type audience struct {
	state  func() *state.State
	system string
}

// withComposeNames gives a request the names of the model. It runs before the guard, which must judge the same bytes as the handler reads.
func (n *Server) withComposeNames(h http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		system := resolveNames(n.cluster.State(), r)
		h(w, r.WithContext(context.WithValue(r.Context(), audienceKey{}, audience{n.cluster.State, system})))
	}
}

// resolveNames replaces the Compose names in a request's query or body, and returns the system that it names. A request about the cluster names none.
func resolveNames(s *state.State, r *http.Request) (system string) {
	if r.Method != http.MethodPost {
		query := r.URL.Query()
		system = query.Get("system")
		if names := strings.Split(query.Get("service"), ","); resolveEach(s, system, r.URL.Path, pointersTo(names)) {
			query.Set("service", strings.Join(names, ","))
			r.URL.RawQuery = query.Encode()
		}
		return system
	}
	body, _ := io.ReadAll(io.LimitReader(r.Body, api.MaxRequest+1)) // the handler reports a body that is incomplete or wrong
	var named namedInRequest
	isValid := json.Unmarshal(body, &named) == nil
	system = named.System
	names := append(pointersTo(named.Services), &named.Service)
	for i := range named.With {
		names = append(names, &named.With[i].Service)
	}
	var fields map[string]json.RawMessage
	if isValid && resolveEach(s, system, r.URL.Path, names) && json.Unmarshal(body, &fields) == nil && json.Unmarshal(mustJSON(named), &fields) == nil {
		body = mustJSON(fields)
		r.ContentLength = int64(len(body))
	}
	r.Body = io.NopCloser(bytes.NewReader(body))
	return system
}

func pointersTo(names []string) (pointers []*string) {
	for i := range names {
		pointers = append(pointers, &names[i])
	}
	return pointers
}

// resolveEach replaces the names that a request to path has, and reports whether one has changed.
func resolveEach(s *state.State, system, path string, names []*string) (changed bool) {
	if !slices.ContainsFunc(names, func(name *string) bool { return *name != "" }) {
		return false
	}
	system = cluster.SystemOf(system)
	begins := func(prefix string) bool { return strings.HasPrefix(path, prefix) }
	labels := view.Labels(s, system)
	resolve := labels.Resolve
	if slices.ContainsFunc(pathsOfData, begins) {
		resolve = labels.ResolveData
	}
	for _, name := range names {
		if state.ValidName(*name) && (labels.Find(*name) == "" || slices.ContainsFunc(pathsOfNewModels, begins)) {
			continue
		}
		resolved := resolve(*name, func(service string) bool { return view.KnownServices(s, system)[service] })
		*name, changed = resolved, changed || resolved != *name
	}
	return changed
}

// prepared returns an answer as the sender of a request sees it.
func prepared(ctx context.Context, answer any) any {
	if to, isPublic := ctx.Value(audienceKey{}).(audience); isPublic {
		return view.PrepareAnswer(to.state(), to.system, answer)
	}
	return answer
}

// explain returns an error as the sender of a request sees it.
func explain(ctx context.Context, err error) *api.Error {
	to, isPublic := ctx.Value(audienceKey{}).(audience)
	if !isPublic {
		return cluster.AsError(err)
	}
	r := view.Reader(to.state(), to.system)
	e := message.PrepareError(cluster.AsError(err), r.Prepare, message.Plain)
	if access.Node(ctx) == "" { // another node compares it with the name in its request
		e.Where = r.Labels.Name(e.Where)
	}
	return e
}
