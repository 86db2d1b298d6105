package visitors

import (
	"context"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/serving"
	"github.com/isonomia-mesh/isonomia/model/state"
)

const (
	selfCheckInterval   = 5 * time.Second
	firstSelfCheckDelay = time.Second // delay before the first self-check, long enough for the proxy to bind the ports of a new ingress
)

// Report keeps this node's state.Entrance (its HTTP port, and why it cannot serve clients) up to date until ctx ends. It sets no timer while the node
// serves no ingress.
func (w *Watch) Report(ctx context.Context) error {
	changed, stop := w.cfg.Changes()
	defer stop()
	var damper *serving.Damper
	for ctx.Err() == nil {
		switch s, began := w.cfg.State(), time.Now(); {
		case Serves(s, w.cfg.Node):
			if damper == nil {
				damper = serving.Resume(s.Entrances.At(w.cfg.Node))
				wait.For(ctx, firstSelfCheckDelay)
			}
			w.checkAndReportIngressFaults(ctx, damper)
			wait.For(ctx, selfCheckInterval)
		case s.Entrances.Has(w.cfg.Node) && s.IsMember(w.cfg.Node) && !w.proposeIngressStatus(ctx, state.Entrance{}):
			wait.For(ctx, selfCheckInterval)
		default:
			damper = nil
			wait.Rest(ctx, began)
			wait.Until(ctx, time.Time{}, changed)
		}
	}
	return nil
}

func (w *Watch) checkAndReportIngressFaults(ctx context.Context, damper *serving.Damper) {
	seen, known := w.cfg.Obstacles(ctx)
	if !known || ctx.Err() != nil {
		return
	}
	report, pending := damper.Report(w.cfg.HTTPPort(), seen, time.Now())
	have, reported := w.cfg.State().Entrances.Get(w.cfg.Node)
	if doubtful := !reported && pending && len(report.Obstacles) == 0; !doubtful && !have.Equal(report) { // delay the first report while a suspected obstacle is unconfirmed, because it would wrongly say that all is well
		w.proposeIngressStatus(ctx, report)
	}
}

func (w *Watch) proposeIngressStatus(ctx context.Context, e state.Entrance) (done bool) {
	err := w.cfg.Propose(ctx, state.ReportEntrance{Node: w.cfg.Node, Entrance: e})
	if err != nil {
		w.cfg.Log.Debug("cannot report why this node does not serve its ingresses", "err", err)
	}
	return err == nil
}
