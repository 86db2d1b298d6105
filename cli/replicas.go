package cli

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/isonomia-mesh/isonomia/node/api"
)

// addReplicas adds those of a service to the table of instances.
func addReplicas(t *table, replicas []api.Replica, service string, p painter) {
	for _, x := range replicas {
		if x.Service != service {
			continue
		}
		paint := p.byPhase(api.Instance{Condition: x.Condition})
		if x.Condition == api.ConditionDown {
			paint = p.red
		}
		t.row(plain(x.Service), plain(x.Node), cell{x.Status, paint}, plain(""), plain(""), plain(""), plain(replicaNote(x)))
	}
}

func replicaNote(x api.Replica) string {
	parts := []string{"replica"}
	if x.Reason != "" {
		parts = append(parts, x.Reason)
	}
	switch {
	case x.Lag == nil:
	case x.Lag.Bytes == 0:
		parts = append(parts, "no lag")
	default:
		parts = append(parts, fmt.Sprintf("lag %s, %v", byteSize(x.Lag.Bytes), time.Duration(x.Lag.Seconds*float64(time.Second)).Round(time.Millisecond)))
	}
	return strings.Join(parts, "; ")
}

// takeOverQuestion says whether a replica or a snapshot would go on. The take-over itself reports what makes a plan fail.
func takeOverQuestion(ctx context.Context, client *api.Client, req api.RestoreRequest, fromElsewhere bool) string {
	const loss = "Newer data stay on its old node, where the service may still be running."
	switch plan, err := client.PlanRestore(ctx, req); {
	case err != nil || fromElsewhere:
		return fmt.Sprintf("Continue %s from a snapshot on another node? %s", oneLine(req.Service), loss)
	case plan.Promotion != nil:
		return fmt.Sprintf("%s (%s)?", oneLine(plan.Summary), plan.Promotion.Loss())
	default:
		return fmt.Sprintf("%s, on another node? %s", oneLine(plan.Summary), loss)
	}
}
