package apicheck

import (
	"cmp"
	"fmt"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
)

func TestCheck(t *testing.T) {
	t.Parallel()
	doc, err := Load("../../../node/server/openapi.json")
	testkit.Check(t, err)
	const (
		stream = "Content-Type: " + mediaStream
		node   = `{"id": "1", "name": "n1"}`
		event  = `{"at": "2026-01-02T03:04:05Z", "node": "n1", "kind": "up", "message": ""}` + "\n"
	)
	for name, c := range map[string]struct {
		request, body, header, answer string
		status, unread                int
		want                          string
		seen                          bool
	}{
		"valid":              {request: "POST /v1/drain", body: `{"node": "n1"}`, answer: node, seen: true},
		"stream that is cut": {request: "GET /v1/events?follow=1&tail=3", header: stream, answer: event + `{"at`, unread: 9, seen: true},
		"value that is cut":  {request: "GET /v1/ports", answer: `[{"sys`, unread: 9},
		"empty stream":       {request: "GET /v1/events", header: stream},
		"refused request":    {request: "POST /v1/drain?x=1", body: `[`, status: 422, answer: `{"code": "usage", "message": ""}`},

		"extra field":         {request: "POST /v1/drain", body: `{"node": "n1"}`, answer: `{"id": "1", "name": "n1", "age": 3}`, want: `"age"`},
		"missing field":       {request: "POST /v1/drain", body: `{"node": "n1"}`, answer: `{"id": "1"}`, want: `"name"`},
		"wrong type":          {request: "POST /v1/drain", body: `{"node": "n1"}`, answer: `{"id": 1, "name": "n1"}`, want: "/id"},
		"extra request field": {request: "POST /v1/drain", body: `{"node": "n1", "soon": true}`, answer: node, want: `"soon"`},
		"not empty":           {request: "DELETE /v1/people/ann", answer: node, want: "unsupported"},
		"null list":           {request: "GET /v1/ports", answer: "null", want: "nullable"},
		"no answer":           {request: "GET /v1/ports", want: "end of JSON"},
		"later line":          {request: "GET /v1/events", header: stream, answer: event + strings.Replace(event, "T03", " 03", 1), want: "/at"},
		"unknown value":       {request: "GET /v1/ports", status: 500, answer: `{"code": "oops", "message": ""}`, want: "/code"},
		"extra parameter":     {request: "GET /v1/ports?all=1", answer: "[]", want: "undeclared parameter all"},
		"wrong parameter":     {request: "GET /v1/events?tail=-1", header: stream, want: "parameter tail"},
		"missing parameter":   {request: "GET /v1/snapshots/archive", header: "Content-Type: application/x-tar", want: "required parameter service"},
		"body":                {request: "POST /v1/objects/done", body: node, answer: "{}", want: "undeclared request body"},
		"header":              {request: "GET /v1/ports", header: "Isonomia-Age: 3", answer: "[]", want: "undeclared header"},
		"media type":          {request: "GET /v1/ports", header: stream, answer: "[]", want: "undeclared media type"},
		"status":              {request: "GET /v1/ports", status: 201, answer: "[]", want: "undeclared status"},
		"route":               {request: "PUT /v1/ports", answer: "[]", want: "undeclared route"},
	} {
		unseen, err := doc.Check(&Recorder{conns: []*recordedConn{{
			sent: fmt.Appendf(nil, "%s HTTP/1.1\r\nContent-Length: %d\r\n\r\n%s", c.request, len(c.body), c.body),
			received: fmt.Appendf(nil, "HTTP/1.1 %d\r\n%s\r\nContent-Length: %d\r\n\r\n%s",
				cmp.Or(c.status, 200), cmp.Or(c.header, "Content-Type: "+mediaJSON), len(c.answer)+c.unread, c.answer),
		}}})
		seen := len(unseen) < len(doc.operations)
		if (err == nil) != (c.want == "") || !strings.Contains(fmt.Sprint(err), c.want) || seen != c.seen {
			t.Errorf("%s: seen %v, error %v; want %v, %q", name, seen, err, c.seen, c.want)
		}
	}
}
