package cli

import (
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/node/api"
)

func composeStatus() api.Status {
	status := api.Status{System: "wiki", Compose: true, Labels: map[string]string{"volume-db": "volume db", "volume-cache": "volume cache",
		"volume-old-data": "volume old_data", "dir-images": "mount ./images", "volume-logs": "volume logs"}, Names: map[string]string{"volume-logs": "logs"}}
	for _, service := range []string{"cache", "db", "dir-images", "my-app", "volume-cache", "volume-db"} {
		status.Instances = append(status.Instances, api.Instance{Service: service, Label: status.Labels[service], Node: "n1",
			Managed: service == "cache" || status.Labels[service] != ""})
	}
	return status
}

func TestServiceForComposeName(t *testing.T) {
	for _, c := range []struct{ command, typed, service string }{
		{"restore", "db", "volume-db"},
		{"undeploy", "db", "db"},
		{"undeploy", "old_data", "old_data"},
		{"undeploy", "volume db", "volume-db"},
		{"undeploy", "volume:db", "volume-db"},
		{"undeploy", "logs", "volume-logs"}, // no service has ever had this name
		{"restore", "cache", "cache"},       // it has data of its own, and meant that before volumes had labels
		{"restore", "volume-cache", "volume-cache"},
		{"snapshots", "old_data", "volume-old-data"},
		{"snapshot", "./images", "dir-images"},
		{"exec", "my_app", "my-app"},
		{"exec", "./db", "./db"},
		{"logs", "no_such", "no_such"},
	} {
		if got := serviceArgumentsByCommand[c.command].resolveService(c.typed, composeStatus()); got != c.service {
			t.Errorf("%s %s is for %q, not for %q", c.command, c.typed, got, c.service)
		}
	}
}

func TestScreensOfComposeProject(t *testing.T) {
	status := composeStatus()
	status.Instances[3].Ports = map[string]int{"p80": 8080, "p443": 8443}
	status.Instances[3].ContainerPorts = map[string]int{"p80": 80, "p443": 443}
	wantContains(t, renderInstances(status, time.Time{}, painter{}, 0), "8443:443 8080:80", "mount ./images", "volume db ", "in commands: volume:cache")

	port := api.Reservation{Resource: "ports", Service: "my-app", Name: "p80", Number: 8080, ContainerPort: 80}
	plan := api.Plan{System: "wiki", Changes: []api.Change{{Action: "start", Service: "volume-db", Label: "volume db"}},
		Ports: []api.Reservation{port}, Public: []api.Reservation{port}, FailureCost: &api.FailureCost{Message: "If n1 dies"}}
	changed := renderPlan(plan, painter{}, 0)
	wantContains(t, changed, "start  volume db", "my-app  port 80", "Public ports: 8080 (my-app:80).", "If n1 dies")
	plan.SameFailureCost = true
	if same := renderPlan(plan, painter{}, 0); same+"If n1 dies\n" != changed {
		t.Errorf("a plan that keeps the protection:\n%s", same)
	}
}
