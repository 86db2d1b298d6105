package alerts

import (
	"context"
	"fmt"
	"time"

	"github.com/isonomia-mesh/isonomia/model/health"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
)

const (
	minInterval    = 100 * time.Millisecond
	maxDuration    = 365 * 24 * time.Hour
	maxReasonBytes = 200 // limits the reason given for a silence
)

func usageError(hint, format string, args ...any) error {
	return &api.Error{Code: api.CodeUsage, Message: fmt.Sprintf(format, args...), Hint: hint}
}

func (a *Alerter) proposeAlertSettings(ctx context.Context, decide func(*state.State) (state.ConfigureAlerts, error)) error {
	s, err := a.cfg.Replica.Read(ctx)
	if err != nil {
		return err
	}
	c, err := decide(s)
	if err != nil {
		return err
	}
	return a.cfg.Propose(ctx, c)
}

// SetTiming validates and replaces the intervals and delays of alerts.
func (a *Alerter) SetTiming(ctx context.Context, t api.AlertTiming) (api.AlertTiming, error) {
	for _, limit := range []struct {
		name               string
		value, least, most time.Duration
	}{
		{"check", t.Check, minInterval, time.Hour}, {"heartbeat", t.Heartbeat, minInterval, 12 * time.Hour}, {"repeat", t.Repeat, time.Second, maxDuration},
		{"delay", t.Delay, 0, 24 * time.Hour}, {"group", t.Group, 0, time.Hour}, {"resolve", t.Resolve, 0, 24 * time.Hour}, {"flap", t.Flap, 0, 24 * time.Hour},
	} {
		if limit.value < limit.least || limit.value > limit.most {
			return t, usageError("", "%s is %v, and must be from %v to %v", limit.name, limit.value, limit.least, limit.most)
		}
	}
	return t, a.proposeAlertSettings(ctx, func(*state.State) (state.ConfigureAlerts, error) {
		return state.ConfigureAlerts{Timing: state.AlertTiming(t)}, nil
	})
}

// AddSilence stores a silence, which suppresses matching alerts for a time. by names the user who asks for it.
func (a *Alerter) AddSilence(ctx context.Context, req api.SilenceRequest, by string) (api.Silence, error) {
	now := time.Now()
	silence := state.Silence{ID: newID(), Alert: req.Alert, Code: req.Code, System: req.System, Service: req.Service, Node: req.Node,
		Until: now.Add(req.For), Why: health.PlainText(req.Why, maxReasonBytes), By: by, At: now}
	return toAPISilence(silence), a.proposeAlertSettings(ctx, func(s *state.State) (state.ConfigureAlerts, error) {
		return state.ConfigureAlerts{AddSilence: silence}, checkSilence(s, req)
	})
}

// checkSilence validates a silence. It rejects names that match nothing, because a typo would otherwise show only when somebody is paged.
func checkSilence(s *state.State, req api.SilenceRequest) error {
	_, member := s.NodeByName(req.Node)
	switch {
	case req.For <= 0 || req.For > maxDuration:
		return usageError("For example: --for 2h", "the duration of a silence must be greater than zero, and at most one year")
	case len(req.Alert) > state.MaxNameLength:
		return usageError("See isonomia alerts.", "%.70q is not the id of an alert", req.Alert)
	case req.Code != "" && !health.Code(req.Code).Valid():
		return usageError("isonomia alerts shows the codes of the current problems, and docs/appendix/PROBLEMS.md lists all codes.", "no problem has the code %.70q", req.Code)
	case req.System != "" && !s.Systems.Has(req.System):
		return usageError("See isonomia status --all.", "there is no system %.70q", req.System)
	case req.Service != "" && !hasService(s, req.System, req.Service):
		return usageError("See isonomia status --all.", "there is no service %.70q", req.Service)
	case req.Node != "" && !member:
		return usageError("See isonomia members.", "there is no node %.70q", req.Node)
	}
	return nil
}

// hasService reports whether a service is deployed, even without running instances. An empty system matches all systems.
func hasService(s *state.State, system, service string) bool {
	for _, spec := range s.Specs.Refs("") {
		if spec.Service == service && (system == "" || spec.System == system) {
			return true
		}
	}
	return false
}

// EndSilence deletes a silence, unless the authorisation callback permit returns an error for the silence's system.
func (a *Alerter) EndSilence(ctx context.Context, id string, permit func(system string) error) error {
	return a.proposeAlertSettings(ctx, func(s *state.State) (state.ConfigureAlerts, error) {
		silence, ok := s.Silences.Get(id)
		if !ok {
			return state.ConfigureAlerts{}, &api.Error{Code: api.CodeNotFound, Message: fmt.Sprintf("there is no silence %.70q", id), Hint: "See isonomia alerts silence list."}
		}
		return state.ConfigureAlerts{EndSilence: id}, permit(silence.System)
	})
}
