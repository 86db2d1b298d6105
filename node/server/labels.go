package server

import (
	"github.com/isonomia-mesh/isonomia/internal/text/label"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/view"
)

// Labels (services' display names) are cosmetic, so those beyond these limits are dropped instead of failing the deployment.
const (
	maxLabels     = 256
	maxLabelBytes = 200
)

func labelsWithinLimits(requested map[string]string) (labels map[string]string) {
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

// applyLabelsToPlan replaces the model's service names in a plan with the names used in the Compose file.
func applyLabelsToPlan(p *api.Plan, labels label.Set) {
	applyLabelsToMessages(p.Warnings, labels)
	for i := range p.Changes {
		change := &p.Changes[i]
		change.Label = labels.Services[change.Service]
		change.Pause = labels.In(change.Pause)
		applyLabelsToMessages(change.Reasons, labels)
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

func applyLabelsToActionPlan(p *api.ActionPlan, labels label.Set) {
	p.Summary = labels.In(p.Summary)
	applyLabelsToMessages(p.Steps, labels)
	applyLabelsToMessages(p.Warnings, labels)
}

func applyLabelsToMessages(messages []string, labels label.Set) {
	for i, message := range messages {
		messages[i] = labels.In(message)
	}
}

func applyLabelsToDisks(s *state.State, disks []api.ServiceDisk) {
	for i, d := range disks {
		disks[i].Label = view.Labels(s, d.System).Services[d.Service]
	}
}

func applyLabelsToEvent(s *state.State, e api.Event) api.Event {
	labels := view.Labels(s, e.System)
	e.Label = labels.Services[e.Service]
	if e.By == "" { // only events without an author are relabelled, because the audit log quotes requests as they were sent
		e.Message = labels.In(e.Message)
	}
	return e
}
