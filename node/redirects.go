package node

import (
	"cmp"
	"context"
	"os"

	"github.com/isonomia-mesh/isonomia/activate/confine"
	"github.com/isonomia-mesh/isonomia/activate/keeper"
	"github.com/isonomia-mesh/isonomia/internal/linux/feature"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// canRedirectConnections tests whether this machine can redirect connections to virtual addresses. A joining node uses it before its keeper (process
// supervisor) has answered, because a deployment may follow at once.
func canRedirectConnections() bool { return testRedirects() == nil }

var testRedirects = feature.Once(func() (failed error) {
	err := confine.TryGroup(func(group *os.File) { failed = keeper.TryNetwork(group) })
	return cmp.Or(err, failed)
})

// redirectSupportCache caches whether the keeper (process supervisor) can redirect connections, for state.AttrNetwork. Only announceLoop uses it.
type redirectSupportCache struct {
	boot  string // boot id of the keeper (process supervisor) whose answer is cached
	works bool
}

// supportsConnectionRedirects reports whether the node should announce state.AttrNetwork. If the keeper does not answer, the last result is kept.
func (n *Node) supportsConnectionRedirects(ctx context.Context, have state.Node) bool {
	if boot := n.keeper.Boot(); n.redirecting.boot != boot {
		works, err := n.keeper.Redirects(ctx)
		if err != nil {
			return have.Redirects()
		}
		n.redirecting = redirectSupportCache{boot, works}
	}
	return n.redirecting.works
}

// maySoonSupportRedirects reports whether the keeper has yet to answer, so that the node may soon announce state.AttrNetwork.
func (n *Node) maySoonSupportRedirects() bool {
	return n.redirecting.boot == ""
}
