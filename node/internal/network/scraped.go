package network

import (
	"bytes"

	"github.com/isonomia-mesh/isonomia/internal/routing"
	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/internal/metrics"
)

// scrapedPorts finds routing.Table.Scraped. Only the model says which ports serve metrics, so it remembers that for each intent.
type scrapedPorts struct{ byIntent map[string][]metrics.Endpoint }

func (p *scrapedPorts) of(s *state.State, node string) (scraped []routing.Target) {
	known := p.byIntent
	p.byIntent = map[string][]metrics.Endpoint{}
	for name, system := range s.Systems.All() {
		key := state.SystemKey(name, system.Intent)
		endpoints, parsed := known[key]
		if !parsed {
			endpoints = endpointsOf(s, s.Intents.At(key))
		}
		p.byIntent[key] = endpoints
		for _, t := range metrics.Targets(s, name, endpoints) {
			if t.Instance.Node == node && t.Direct() && !t.Instance.Closes(t.Port) {
				scraped = append(scraped, routing.Target{System: name, Service: t.Service, Port: t.Port})
			}
		}
	}
	return scraped
}

// endpointsOf parses a model only if that may have any.
func endpointsOf(s *state.State, in state.Intent) []metrics.Endpoint {
	for _, text := range in.Source.Files {
		if !bytes.Contains(text, []byte("metrics")) {
			continue
		}
		if m, _ := plan.StoredModel(config.ParseKnown, s, in); m != nil {
			return metrics.Endpoints(m)
		}
		break
	}
	return nil
}
