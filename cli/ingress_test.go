package cli

import (
	"testing"

	"github.com/isonomia-mesh/isonomia/node/api"
)

func TestAccessLineEscapesTheClientsTexts(t *testing.T) {
	t.Parallel()
	e := api.AccessEntry{Node: "n1", Client: "::1", Status: 404, Method: "GET", Host: "a.org", Path: "/\x1b[2J\n n2\u202e", ResponseBytes: 9, Seconds: 0.002}
	if got, want := formatAccessLogLine(e, painter{}), `n1 ::1 404 GET a.org/\x1b[2J\n\x20n2\u202e in=0 out=9 2.0ms`; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
