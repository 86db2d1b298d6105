package cli

import (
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
