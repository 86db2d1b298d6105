package node

import (
	"context"
	"errors"
	"os"
	"sync"

	"github.com/isonomia-mesh/isonomia/activate/confine"
	"github.com/isonomia-mesh/isonomia/activate/keeper"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// machineRedirects tests whether this machine can redirect connections. A joining node uses it before the keeper has answered, because a deployment
// may follow at once.
var machineRedirects = sync.OnceValue(func() (works bool) {
	err := confine.TryGroup(func(group *os.File) { works = keeper.TryNetwork(group) == nil })
	return err == nil && works
})

// redirectsFact caches the keeper's answer for state.AttrNetwork. Only announceLoop uses it.
type redirectsFact struct {
	boot  string // boot id of the keeper that has answered
	works bool
}

// redirects reports whether the node should announce state.AttrNetwork. While the keeper is silent, the last announcement stands.
func (n *Node) redirects(ctx context.Context, have state.Node) bool {
	if boot := n.keeper.Boot(); n.redirecting.boot != boot {
		works, err := n.keeper.Redirects(ctx)
		if err != nil {
			return have.Redirects() && !errors.Is(err, keeper.ErrUnknownOp)
		}
		n.redirecting = redirectsFact{boot, works}
	}
	return n.redirecting.works && (have.Redirects() || n.fsm.State().Version >= state.NetworkVersion)
}

// awaitsRedirects reports whether an upgrade that is under way may soon let the node announce state.AttrNetwork.
func (n *Node) awaitsRedirects() bool {
	return !n.oldKeeper.Load() && (n.redirecting.boot == "" || n.fsm.State().Version < state.NetworkVersion)
}
