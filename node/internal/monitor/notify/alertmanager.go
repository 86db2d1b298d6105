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
	alertsPath = "/api/v2/alerts"

	// Alertmanager resolves an alert at its end. The usual few minutes would resolve everything when the cluster dies.
	alertLife = 24 * time.Hour
	testLife  = 5 * time.Minute // longer than it waits for a group
)

type postableAlert struct {
	Labels      map[string]string `json:"labels"`
	Annotations map[string]string `json:"annotations"`
	StartsAt    time.Time         `json:"startsAt"`
	EndsAt      time.Time         `json:"endsAt"`
}

func (t Target) postable(n api.Notification, a api.Alert) postableAlert {
	p := postableAlert{StartsAt: a.Since, EndsAt: a.Resolved, Annotations: map[string]string{"summary": a.Message, "hint": a.Hint},
		Labels: map[string]string{"alertname": a.Code, "severity": a.Severity, "cluster": cmp.Or(t.Label, n.Cluster), "id": a.ID,
			"system": a.System, "service": a.Service, "node": a.Node, "subject": a.Subject}}
	maps.DeleteFunc(p.Labels, func(_, value string) bool { return value == "" })
	if a.Cause != nil { // as a label it would make another alert of this one
		p.Annotations["cause"] = a.Cause.Message
	}
	if n.Test {
		p.EndsAt = time.Now().Add(testLife)
	} else if a.Status == api.AlertFiring {
		p.EndsAt = time.Now().Add(alertLife)
	}
	if p.StartsAt.After(p.EndsAt) { // by the clocks of two leaders; it would be refused
		p.StartsAt = p.EndsAt
	}
	return p
}

// alertmanager sends to all instances at once, because they do not pass alerts on to each other.
func (t Target) alertmanager(ctx context.Context, n api.Notification) error {
	var alerts []postableAlert
	for _, a := range n.Alerts {
		alerts = append(alerts, t.postable(n, a))
	}
	failures := make([]string, len(t.URLs))
	var all sync.WaitGroup
	for i, base := range t.URLs {
		all.Go(func() {
			address, err := url.JoinPath(strings.TrimSuffix(base, alertsPath), alertsPath)
			if err == nil {
				err = t.postJSON(ctx, address, alerts)
			}
			if err != nil {
				failures[i] = fmt.Sprintf("instance %d of %d: %v", i+1, len(t.URLs), t.explain(ctx, err))
			}
		})
	}
	all.Wait()
	if failures = slices.DeleteFunc(failures, func(f string) bool { return f == "" }); len(failures) > 0 {
		return &Error{Reason: strings.Join(failures, "; ")}
	}
	return nil
}
