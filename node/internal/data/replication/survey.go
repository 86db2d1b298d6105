package replication

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/peer"
)

// Survey asks nodes, this one too, how far their data of a server go.
func (m *Manager) Survey(ctx context.Context, component string, nodes []string, timeout time.Duration) reconcile.Copies {
	copies := reconcile.Copies{}
	for _, a := range peer.Each(nodes, func(node string) (Answer, error) {
		if node != m.cfg.Node {
			return m.ask(ctx, node, timeout, Question{Kind: askCopy, Component: component})
		}
		ctx, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()
		return m.inspect(ctx, component)
	}) {
		if a.Err == nil {
			copies[a.Node] = a.Value.Copy
		}
	}
	return copies
}

// inspect fails only if it has run out of time.
func (m *Manager) inspect(ctx context.Context, component string) (Answer, error) {
	var c state.ServerCopy
	var err error
	if state.IsMirror(component) {
		c, err = m.mirror(component).inspect(ctx)
	} else {
		c, err = m.member(component).Inspect(ctx)
	}
	if err != nil {
		c = state.ServerCopy{Fault: fmt.Sprintf("%.300s", strings.ToValidUTF8(err.Error(), "?"))}
	}
	return Answer{Copy: c}, ctx.Err()
}
