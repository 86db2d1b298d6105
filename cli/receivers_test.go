package cli

import (
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
	"github.com/isonomia-mesh/isonomia/node/api"
)

func TestReceiverURLsAsSaved(t *testing.T) {
	t.Parallel()
	for how, text := range testkit.AsSaved("http://a.example.org \n\nhttp://b.example.org\n") {
		file, req := filepath.Join(t.TempDir(), "urls"), api.ReceiverRequest{Kind: "alertmanager"}
		os.WriteFile(file, text, 0o600)
		if err := (alertReceiverFiles{url: file}).read(&console{}, &req); err != nil || !slices.Equal(req.Endpoint.URLs, []string{"http://a.example.org", "http://b.example.org"}) {
			t.Errorf("%s: %q, %v", how, req.Endpoint.URLs, err)
		}
	}
}

func TestMisplacedReceiverURLsAreNotRepeated(t *testing.T) {
	t.Parallel()
	n := newFakeNode(t)
	for _, line := range []string{"ops slack URL", "ops URL", "URL slack", "ops slack --url-file URL", "ops mail smtp://me:canary@example.org"} {
		got := invoke(t, n, strings.Fields("alerts receiver add --json "+strings.ReplaceAll(line, "URL", "https://example.org/canary")))
		if !json.Valid([]byte(got.out)) || !strings.Contains(got.out, `"`+api.CodeUsage+`"`) || strings.Contains(got.out+got.err, "canary") {
			t.Errorf("%s: %s%s", line, got.out, got.err)
		}
	}
}

func TestEndedAlertsAreListedApart(t *testing.T) {
	t.Parallel()
	n := newFakeNode(t)
	n.answer("GET /v1/alerts", api.Alerts{Alerts: []api.Alert{
		{ID: "a", Status: api.AlertClearing, Code: "node_down", Node: "n2", Message: "n2 is down", Hint: "isonomia restore --take-over"},
		{ID: "b", Status: api.AlertResolved, Code: "site_slow", System: "shop", Service: "web", Owed: []string{"ops"}},
	}})
	want := "No open alerts.\n\nEnded:\na  node_down n2: clearing\nb  site_slow shop web: resolved; not yet told: ops\n\n"
	if got := invoke(t, n, []string{"alerts"}).out; !strings.HasPrefix(got, want) {
		t.Errorf("got %q", got)
	}
}
