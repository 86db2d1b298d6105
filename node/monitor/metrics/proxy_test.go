package metrics

import (
	"strings"
	"testing"
	"time"

	"github.com/prometheus/common/expfmt"

	"github.com/isonomia-mesh/isonomia/activate/net/accesslog"
	"github.com/isonomia-mesh/isonomia/internal/testkit"
	"github.com/isonomia-mesh/isonomia/model/state"
)

func TestIngressSeries(t *testing.T) {
	t.Parallel()
	node := Node{State: &state.State{}}
	scrape := func() string {
		all, err := Of(node, nil)
		testkit.Check(t, err)
		var text strings.Builder
		for _, f := range all.Shown("n1", true, func(system string) bool { return system == "shop" }) {
			_, _ = expfmt.MetricFamilyToText(&text, f)
		}
		return text.String()
	}
	if strings.Contains(scrape(), "isonomia_ingress") {
		t.Error("there are series without a proxy")
	}
	site := accesslog.SiteStats{System: "shop", Site: "a.org", Service: "web", Requests: [5]uint64{1: 6, 4: 1}}
	site.Latency[0], site.Latency[1], site.Latency[len(site.Latency)-1] = 4, 2, 1
	node.Proxy.Ingress = accesslog.Stats{Since: time.Unix(1, 0), Sites: []accesslog.SiteStats{site, {System: "other", Site: "hidden.org"}}}
	text := scrape()
	for part, want := range map[string]bool{`{code="5xx",host="a.org",node="n1",service="web",system="shop"} 1`: true, `le="0.005"} 6`: true, `le="+Inf"} 7`: true, "hidden.org": false} {
		if strings.Contains(text, part) != want {
			t.Errorf("has %s: want %v", part, want)
		}
	}
}
