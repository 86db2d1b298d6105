package client

import (
	"fmt"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/node/api"
)

func TestSecretIsInUseWhenNoInstanceHasTheOldValue(t *testing.T) {
	t.Parallel()
	old, ready := []string{"KEY.web"}, api.Instance{Phase: api.PhaseActive, Ready: true}
	replaced := api.Instance{Phase: api.PhaseActive, Obsolete: true, OldSecrets: old}
	for name, row := range map[string]struct {
		instances []api.Instance
		want      string
	}{
		"restarted":             {[]api.Instance{ready}, "running [web] idle []"},
		"not replanned yet":     {[]api.Instance{{Phase: api.PhaseActive, Ready: true, OldSecrets: old}}, "still has the old value"},
		"another secret is old": {[]api.Instance{{Phase: api.PhaseActive, Ready: true, OldSecrets: []string{"OTHER"}}}, "running [web]"},
		"the old one drains":    {[]api.Instance{ready, replaced}, "still has the old value"},
		"on trial":              {[]api.Instance{{Phase: api.PhaseActive, Ready: true, OnTrial: true}}, "is not ready"},
		"on a lost node":        {[]api.Instance{ready, {Phase: api.PhaseLost, Obsolete: true, OldSecrets: old}}, "its node is down"},
		"failed beside the old": {[]api.Instance{replaced, {Phase: api.PhaseFailed}}, "keeps running with the old one"},
		"crashes":               {[]api.Instance{{Phase: api.PhaseActive, Restarts: 1}}, "fails with the new value"},
		"stays down":            {[]api.Instance{{Phase: api.PhaseActive, StaysDown: true}}, "does not run"},
		"the old one crashes":   {[]api.Instance{{Phase: api.PhaseFailed, OldSecrets: old}}, "still has the old value"},
		"stopped":               {[]api.Instance{{Phase: api.PhaseStopped, StoppedBy: "ann"}}, "running [] idle [web]"},
		"scheduled":             {[]api.Instance{{Phase: api.PhaseSleeping, Job: true}}, "running [] idle [web]"},
	} {
		for i := range row.instances {
			row.instances[i].Service = "web"
		}
		w := newSecretWait([]api.SecretSet{{Name: "KEY", Copies: old, Services: []string{"web"}}})
		use, got, err := w.judge(api.Status{Instances: row.instances})
		if err != nil {
			got = err.Error()
		} else if got == "" {
			got = fmt.Sprint("running ", use.Running, " idle ", use.Idle)
		}
		if !strings.Contains(got, row.want) {
			t.Errorf("%s: %s; want %s", name, got, row.want)
		}
	}
}
