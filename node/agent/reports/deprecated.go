package reports

import (
	"context"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// NewBatcher is New.
//
// Deprecated: Use New.
func NewBatcher(node string, r Replica, coming func() int, _ func() bool) *Batcher {
	return New(node, r, coming)
}

// Send is Report.
//
// Deprecated: Use Report.
func (b *Batcher) Send(ctx context.Context, rep state.Report, _ bool) (uint64, state.Verdict, error) {
	return b.Report(ctx, rep)
}
