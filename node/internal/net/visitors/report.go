package visitors

import (
	"context"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/serving"
	"github.com/isonomia-mesh/isonomia/model/state"
)

const (
	lookEvery = 5 * time.Second
	firstLook = time.Second // the ports of a first ingress are bound by then
)

// Report keeps this node's Entrance true until ctx ends. It has no timer while the node serves no ingress.
func (w *Watch) Report(ctx context.Context) error {
	changed, stop := w.cfg.Changes()
	defer stop()
	var damper *serving.Damper
	for ctx.Err() == nil {
		switch s, began := w.cfg.State(), time.Now(); {
		case s.Version >= state.EntranceVersion && Serves(s, w.cfg.Node):
			if damper == nil {
				damper = serving.Resume(s.Entrances.At(w.cfg.Node))
				wait.For(ctx, firstLook)
			}
			w.look(ctx, damper)
			wait.For(ctx, lookEvery)
		case s.Entrances.Has(w.cfg.Node) && s.IsMember(w.cfg.Node) && !w.report(ctx, state.Entrance{}):
			wait.For(ctx, lookEvery)
		default:
			damper = nil
			wait.Rest(ctx, began)
			wait.Until(ctx, time.Time{}, changed)
		}
	}
	return nil
}

func (w *Watch) look(ctx context.Context, damper *serving.Damper) {
	seen, known := w.cfg.Obstacles(ctx)
	if !known || ctx.Err() != nil {
		return
	}
	report, pending := damper.Report(w.cfg.HTTPPort(), seen, time.Now())
	have, reported := w.cfg.State().Entrances.Get(w.cfg.Node)
	if doubtful := !reported && pending && len(report.Obstacles) == 0; !doubtful && !have.Equal(report) { // no report is better than a false first one
		w.report(ctx, report)
	}
}

func (w *Watch) report(ctx context.Context, e state.Entrance) (done bool) {
	err := w.cfg.Propose(ctx, state.ReportEntrance{Node: w.cfg.Node, Entrance: e})
	if err != nil {
		w.cfg.Log.Debug("cannot report why this node does not serve its ingresses", "err", err)
	}
	return err == nil
}
