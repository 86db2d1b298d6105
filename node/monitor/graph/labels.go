package graph

import (
	"fmt"
	"strings"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/types"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/api/message"
	"github.com/isonomia-mesh/isonomia/node/api/message/label"
)

// Labelled rewrites the graph of a Compose project to use the names and terms of its Compose file. m is the graph's model.
func Labelled(g api.Graph, m *config.Model, reader message.Reader) api.Graph {
	labels := reader.Labels
	if !labels.Compose {
		return g
	}
	for i := range g.Services {
		s := &g.Services[i]
		s.Label = labels.Services[s.Name]
		s.ShownType = composeTypeLabel(*s, m.Service(s.Name))
		for j, a := range s.Attributes {
			if a.Name == portsAttribute {
				s.Attributes[j].Value = describeContainerPorts(m.Service(s.Name))
			}
		}
		for _, r := range s.Instances {
			for j, reason := range r.Reasons {
				r.Reasons[j] = reader.Prepare(reason)
			}
		}
	}
	return g
}

// composeTypeLabel returns the Compose term to display for a service's type, or "" if the type already is one. declared is nil for a removed service.
func composeTypeLabel(s api.GraphService, declared *config.Service) string {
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

func describeContainerPorts(s *config.Service) string {
	return strings.Join(mapToStrings(s.Ports, func(p *config.Port) string {
		if p.To == 0 {
			return describePort(p)
		}
		renamed := *p
		renamed.Name = fmt.Sprint(p.To)
		return describePort(&renamed)
	}), ", ")
}
