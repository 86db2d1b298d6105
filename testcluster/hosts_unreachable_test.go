package testcluster

import (
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/node/api"
)

// TestHostUnreachable_Long: DNS names the leader and a node whose port 80 is taken. The site moves to HTTPS while the CA is away, and then
// the leader loses first its agent and then its power.
func TestHostUnreachable_Long(t *testing.T) {
	needs(t, "/usr/bin/curl", "/usr/bin/python3")
	c := real(t, 3)
	c.AwaitVoters(3)
	ca := useACME(t, c)
	ca.Intercept(func(w http.ResponseWriter, _ *http.Request, _ http.Handler) {
		w.WriteHeader(http.StatusServiceUnavailable)
	})
	entry := c.WaitLeader()
	busy, home := c.Node((entry.index+1)%3), c.Node((entry.index+2)%3)
	ca.SetHost(certifiedHost, entry.Address(), busy.Address())
	defer listenOn(t, busy, ":80").Close()
	deploy := func(tls string) Result {
		return home.DeployDir(writeModel(t, map[string]string{"services.hcl": fmt.Sprintf(publishedService, "web", `expose = "cluster"`) +
			fmt.Sprintf("distribution { pin = { web = [%q] } }\ningress %q {\nservice = \"web\"\ntls = %q\n}", home.Name, certifiedHost, tls)}, nil))
	}
	awaitProblem := func(severity, says string) {
		t.Helper()
		Await(t, says, smokeTimeout, func() error {
			var status api.Status
			err := home.Query(t.Context(), &status, "status")
			if !slices.ContainsFunc(status.Problems, func(p api.Problem) bool {
				return p.Code == "host_unreachable" && string(p.Severity) == severity && strings.Contains(p.Message, says)
			}) {
				return errors.Join(err, fmt.Errorf("%+v", status.Problems))
			}
			return nil
		})
	}

	says(t, deploy("off"), 0, "on "+busy.Name+", port 80 (HTTP) is taken", "may not be served at "+busy.Name)
	says(t, deploy("auto"), 0, "no valid certificate yet for "+certifiedHost, "stay on plain HTTP")
	awaitSite(t, entry, "http://"+certifiedHost, "I am web.status 200")
	awaitProblem("warning", busy.Name+" cannot listen on port 80")
	says(t, cli(t, home, "whatif", "down", entry.Name), 0, "clients could no longer reach "+certifiedHost)

	entry.KillAgent()
	Await(t, "a node that is down and serves", smokeTimeout, func() error {
		all, err := home.API().Ingresses(t.Context(), "")
		if text := fmt.Sprintf("%+v", all); !strings.Contains(text, "Fault:it is down") || !strings.Contains(text, "serves only some") {
			return errors.Join(err, errors.New(text))
		}
		return nil
	})
	entry.PowerOff()
	awaitProblem("critical", entry.Name+" is down")
}
