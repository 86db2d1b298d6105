package agent

import (
	"strings"
	"time"

	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// omissions is what a load went without: see activate.Payload.Omit.
type omissions []string

func (o *omissions) add(what string) { *o = append(*o, what) }

func (o *omissions) String() string { return strings.Join(*o, "; ") }

// incompleteLoad is a component's last load that had omissions.
type incompleteLoad struct {
	at      time.Time
	without string
}

func (i *instances) noteOmitted(r state.Instance, omitted omissions) {
	if len(omitted) > 0 {
		i.incomplete.Store(r.CustodyKey(), incompleteLoad{time.Now(), omitted.String()})
		i.cfg.emit(api.EventLeftOut, r.InstanceSpec, "the service's data was restored without %.2000s", &omitted)
	}
}

// Omitted names what the last load of a service's state on this node went without, if that ended after since.
func (a *Agent) Omitted(r state.Instance, since time.Time) string {
	last, _ := a.instances.incomplete.Load(r.CustodyKey())
	if l, ok := last.(incompleteLoad); ok && l.at.After(since) {
		return l.without
	}
	return ""
}
