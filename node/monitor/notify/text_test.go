package notify

import (
	"testing"

	"github.com/isonomia-mesh/isonomia/node/api"
)

func TestCauseComesFirst(t *testing.T) {
	t.Parallel()
	dead := api.Alert{ID: "a", Status: api.AlertFiring, Code: "node_down", Severity: api.SeverityWarning, Node: "n3", Message: "n3 is down", Hint: "isonomia doctor"}
	out := api.Alert{ID: "b", Status: api.AlertFiring, Code: "service_unavailable", Severity: api.SeverityCritical, System: "shop", Message: "db is out", Cause: &dead.Problem}
	over := api.Alert{ID: "c", Status: api.AlertResolved, Code: "node_sick", Node: "n2", Message: "n2 is full"}
	const since, follows = "  since 0001-01-01 00:00 UTC, id ", "  isonomia doctor\ncauses CRITICAL shop: db is out\n"
	for _, c := range []struct {
		alerts      []api.Alert
		title, body string
	}{
		{[]api.Alert{out, dead}, "CRITICAL: node_down n3 and 1 more", "CRITICAL: n3 is down\n" + since + "a\n" + follows + since + "b\n"},
		{[]api.Alert{out}, "CRITICAL: node_down n3 and 1 more", "CRITICAL: n3 is down\n" + follows + since + "b\n"},
		{[]api.Alert{dead, over}, "WARNING: node_down n3 and 1 more", "WARNING: n3 is down\n" + since + "a\n  isonomia doctor\n\n" +
			"RESOLVED: n2 is full\n  from 0001-01-01 00:00 UTC to 0001-01-01 00:00 UTC, id c\n"},
	} {
		n := api.Notification{Alerts: c.alerts}
		if head, text := formatTitle("prod", n), formatBody(n, maxNtfyBytes, noEscape); head != "[prod] "+c.title || text != c.body {
			t.Errorf("%s\n%s", head, text)
		}
	}
}
