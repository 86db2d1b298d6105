package graph

import (
	"fmt"
	"strings"

	"github.com/isonomia-mesh/isonomia/internal/text/label"
	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/types"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// Labelled returns the graph of a Compose project in the words of its file. m is the model of the graph.
func Labelled(g api.Graph, m *config.Model, labels label.Set) api.Graph {
	if !labels.Compose {
		return g
	}
	for i := range g.Services {
		s := &g.Services[i]
		s.Label = labels.Services[s.Name]
		s.ShownType = shownType(*s, m.Service(s.Name))
		for j, a := range s.Attributes {
			if a.Name == portsAttribute {
				s.Attributes[j].Value = containerPortsText(m.Service(s.Name))
			}
		}
		for _, r := range s.Instances {
			for j, reason := range r.Reasons {
				r.Reasons[j] = labels.In(reason)
			}
		}
	}
	return g
}

// shownType returns "" if the type already is a word of Compose. declared is nil for a service that has left the model.
func shownType(s api.GraphService, declared *config.Service) string {
	switch {
	case s.Type == types.Package || strings.HasPrefix(s.Label, label.Mount("")):
		return "mount"
	case s.Type == types.Process && declared != nil && declared.OnDemand != nil && declared.OnDemand.Schedule != "" && len(declared.Ports) == 0:
		return types.Job
	case s.Type == types.Process || declared != nil && declared.HasImage() && s.Type != types.Job:
		return "container"
	}
	return ""
}

func containerPortsText(s *config.Service) string {
	return strings.Join(mapToStrings(s.Ports, func(p *config.Port) string {
		if p.To == 0 {
			return portText(p)
		}
		renamed := *p
		renamed.Name = fmt.Sprint(p.To)
		return portText(&renamed)
	}), ", ")
}
