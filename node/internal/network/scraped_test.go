package network

import (
	"fmt"
	"testing"

	"github.com/isonomia-mesh/isonomia/model/modeltest"
)

func TestOnlyPublicInstancePortsWithMetricsStayOpen(t *testing.T) {
	t.Parallel()
	c := modeltest.NewCluster(t, 1)
	c.Upgrade()
	var ports scrapedPorts
	for attributes, want := range map[string]string{
		"":                 "[]",
		`metrics = "/own"`: "[{default web http }]",
		"metrics = \"/own\"\nexpose = \"cluster\"": "[]",
	} {
		c.Run(modeltest.Service("web", "per_node = 1\nport \"http\" {\nlisten = \"fds\"\n"+attributes+"\n}"))
		if got := fmt.Sprint(ports.of(c.S, "id-n1")); got != want {
			t.Errorf("%q: %s", attributes, got)
		}
	}
}
