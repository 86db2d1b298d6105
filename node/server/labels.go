package server

import (
	"github.com/isonomia-mesh/isonomia/internal/text/label"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/view"
)

// Labels are only for people, so those beyond these limits are dropped, and no deployment is refused.
const (
	maxLabels     = 256
	maxLabelBytes = 200
)

func boundedLabels(requested map[string]string) (labels map[string]string) {
	for _, service := range state.SortedKeys(requested) {
		if len(labels) == maxLabels || len(service) > state.MaxNameLength || len(requested[service]) > maxLabelBytes {
			continue
		}
		if labels == nil {
			labels = map[string]string{}
		}
		labels[service] = requested[service]
	}
	return labels
}

// labelPlan puts a plan into the words of the Compose file that it would deploy.
func labelPlan(p *api.Plan, labels label.Set) {
	labelMessages(p.Warnings, labels)
	for i := range p.Changes {
		change := &p.Changes[i]
		change.Label = labels.Services[change.Service]
		change.Pause = labels.In(change.Pause)
		labelMessages(change.Reasons, labels)
	}
	for _, ports := range [][]api.Reservation{p.Ports, p.Released, p.Public} {
		for i := range ports {
			ports[i].ContainerPort = labels.ContainerPort(ports[i].Name)
		}
	}
	for i := range p.Placements {
		placement := &p.Placements[i]
		placement.Label = labels.Services[placement.Service]
		for _, reasons := range [][]api.NodeReason{placement.On, placement.Not} {
			for j := range reasons {
				reasons[j].Why = labels.In(reasons[j].Why)
			}
		}
	}
}

func labelActionPlan(p *api.ActionPlan, labels label.Set) {
	p.Summary = labels.In(p.Summary)
	labelMessages(p.Steps, labels)
	labelMessages(p.Warnings, labels)
}

func labelMessages(messages []string, labels label.Set) {
	for i, message := range messages {
		messages[i] = labels.In(message)
	}
}

func labelDisks(s *state.State, disks []api.ServiceDisk) {
	for i, d := range disks {
		disks[i].Label = view.Labels(s, d.System).Services[d.Service]
	}
}

func labelEvent(s *state.State, e api.Event) api.Event {
	labels := view.Labels(s, e.System)
	e.Label = labels.Services[e.Service]
	if e.By == "" { // the audit log quotes requests as they were sent
		e.Message = labels.In(e.Message)
	}
	return e
}
