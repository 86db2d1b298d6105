package notify

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/isonomia-mesh/isonomia/node/api"
)

const (
	alertmanagerAPIPath = "/api/v2/alerts"

	// Alertmanager resolves an alert at its end time. With the usual few minutes, all alerts would be resolved when the cluster dies.
	firingAlertTTL = 24 * time.Hour
	testAlertTTL   = 5 * time.Minute // longer than Alertmanager waits to group alerts
)

type alertmanagerAlert struct {
	Labels      map[string]string `json:"labels"`
	Annotations map[string]string `json:"annotations"`
	StartsAt    time.Time         `json:"startsAt"`
	EndsAt      time.Time         `json:"endsAt"`
}

func (t Target) toAlertmanagerAlert(n api.Notification, a api.Alert) alertmanagerAlert {
	p := alertmanagerAlert{StartsAt: a.Since, EndsAt: a.Resolved, Annotations: map[string]string{"summary": a.Message, "hint": a.Hint},
		Labels: map[string]string{"alertname": a.Code, "severity": a.Severity, "cluster": cmp.Or(t.Label, n.Cluster), "id": a.ID,
			"system": a.System, "service": a.Service, "node": a.Node, "subject": a.Subject}}
	maps.DeleteFunc(p.Labels, func(_, value string) bool { return value == "" })
	if a.Cause != nil { // an annotation, because a changed label would make Alertmanager treat this as a new alert
		p.Annotations["cause"] = a.Cause.Message
	}
	if n.Test {
		p.EndsAt = time.Now().Add(testAlertTTL)
	} else if a.Status == api.AlertFiring {
		p.EndsAt = time.Now().Add(firingAlertTTL)
	}
	if p.StartsAt.After(p.EndsAt) { // the start can follow the end if two leaders' clocks differ, and Alertmanager would reject that
		p.StartsAt = p.EndsAt
	}
	return p
}

// sendToAlertmanager posts to all Alertmanager instances in parallel, because they do not replicate alerts to each other.
func (t Target) sendToAlertmanager(ctx context.Context, n api.Notification) error {
	var alerts []alertmanagerAlert
	for _, a := range n.Alerts {
		alerts = append(alerts, t.toAlertmanagerAlert(n, a))
	}
	failures := make([]string, len(t.URLs))
	var all sync.WaitGroup
	for i, base := range t.URLs {
		all.Go(func() {
			address, err := url.JoinPath(strings.TrimSuffix(base, alertmanagerAPIPath), alertmanagerAPIPath)
			if err == nil {
				err = t.postJSON(ctx, address, alerts)
			}
			if err != nil {
				failures[i] = fmt.Sprintf("instance %d of %d: %v", i+1, len(t.URLs), t.redactedError(ctx, err))
			}
		})
	}
	all.Wait()
	if failures = slices.DeleteFunc(failures, func(f string) bool { return f == "" }); len(failures) > 0 {
		return &Error{Reason: strings.Join(failures, "; ")}
	}
	return nil
}
