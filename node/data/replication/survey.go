package replication

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/rpc"
)

// Survey asks the given nodes, which may include this one, how much of a server's data they have. Nodes that do not answer are left out.
func (m *Manager) Survey(ctx context.Context, component string, nodes []string, timeout time.Duration) reconcile.Copies {
	copies := reconcile.Copies{}
	for _, a := range rpc.Each(nodes, func(node string) (Answer, error) {
		if node != m.cfg.Node {
			return m.ask(ctx, node, timeout, Question{Kind: askDataPosition, Component: component})
		}
		ctx, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()
		return m.inspectLocalData(ctx, component)
	}) {
		if a.Err == nil {
			copies[a.Node] = a.Value.Copy
		}
	}
	return copies
}

// inspectLocalData describes this node's copy of a server's data. Errors are reported in Copy.Fault; it fails only if ctx ends.
func (m *Manager) inspectLocalData(ctx context.Context, component string) (Answer, error) {
	var c state.ServerCopy
	var err error
	if state.IsMirror(component) {
		c, err = m.mirrorFor(component).inspectLocalCopy(ctx)
	} else {
		c, err = m.localServerCopy(component).Inspect(ctx)
	}
	if err != nil {
		c = state.ServerCopy{Fault: fmt.Sprintf("%.300s", strings.ToValidUTF8(err.Error(), "?"))}
	}
	return Answer{Copy: c}, ctx.Err()
}
