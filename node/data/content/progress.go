package content

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/rpc"
	"github.com/isonomia-mesh/isonomia/snapshotstore"
)

// A transfer between nodes has no overall time limit. fetchResumeTimeout and fetchStallTimeout count from its last progress.
const (
	fetchResumeTimeout = 90 * time.Second // how long to wait for a source node that disconnected; covers a brief outage or an agent's restart
	fetchStallTimeout  = 10 * time.Minute // how long another node's download may show no progress; earlier releases never report progress

	fetchResumeRetryDelay      = time.Second
	fetchProgressCheckInterval = 30 * time.Second
	progressQueryTimeout       = 2 * time.Second
)

// fetchTreeWithResume fetches a tree, and retries for a while if a source breaks off midway. If no data arrives at all, it fails at once.
func (c *Store) fetchTreeWithResume(ctx context.Context, kind api.TransferKind, id snapshotstore.ID, from string, opts snapshotstore.FetchOptions) error {
	defer c.fetching.Delete(id)
	var moved time.Time
	most, interrupted := int64(-1), false
	opts.Progress = func(done, total int64) {
		if most >= 0 && done > most {
			moved = time.Now()
		}
		most = max(most, done)
		c.fetching.Store(id, api.Transfer{Kind: kind, Of: cmp.Or(opts.Name, id.String()), Done: most, Total: total})
	}
	for {
		err := c.cfg.Objects.Fetch(ctx, id, c.objectSources(from), opts)
		interrupted = interrupted || isConnectionLost(err) // remember a lost connection, because later attempts skip a node that is marked down
		if !interrupted || !errors.Is(err, snapshotstore.ErrMissing) || time.Since(moved) > fetchResumeTimeout || ctx.Err() != nil {
			return err
		}
		wait.For(ctx, fetchResumeRetryDelay)
	}
}

// isConnectionLost reports whether a fetch failed because a source stalled or disconnected, rather than refused or sent wrong data.
func isConnectionLost(err error) bool {
	return errors.Is(err, snapshotstore.ErrStalled) || errors.As(err, new(*url.Error))
}

// TransfersTo returns the transfers that a node is receiving, largest first.
func (c *Store) TransfersTo(ctx context.Context, node string) ([]api.Transfer, error) {
	if node != c.cfg.Node {
		ctx, cancel := context.WithTimeout(ctx, progressQueryTimeout)
		defer cancel()
		return rpc.Ask(ctx, rpc.Transfers, c.cfg.Peers, node, rpc.None{})
	}
	var all []api.Transfer
	for _, t := range c.fetching.Range {
		all = append(all, t.(api.Transfer))
	}
	slices.SortFunc(all, func(a, b api.Transfer) int { return cmp.Or(cmp.Compare(b.Total, a.Total), cmp.Compare(b.Done, a.Done)) })
	return all, nil
}

// Receivers returns the nodes that AskToHold has asked to fetch data, and for which it is still waiting.
func (c *Store) Receivers() (nodes []string) {
	for node := range c.receivers.Range {
		nodes = append(nodes, *node.(*string))
	}
	return nodes
}

// keepAvailableForFetch protects trees from deletion while a node fetches them. It returns when ctx ends, or the node makes no progress.
func (c *Store) keepAvailableForFetch(ctx context.Context, node string, trees []string) error {
	c.receivers.Store(&node, nil)
	defer c.receivers.Delete(&node)
	var before []api.Transfer
	for moved := time.Now(); time.Since(moved) < fetchStallTimeout; {
		if wait.For(ctx, fetchProgressCheckInterval); ctx.Err() != nil {
			return ctx.Err()
		}
		c.permits.ask(node, trees)
		c.uploads.pinTrees(trees, time.Now())
		for _, id := range snapshotstore.ValidIDs(trees) {
			_, _ = c.cfg.Objects.HasTree(ctx, id) // looking objects up protects them from garbage collection
		}
		if now, err := c.TransfersTo(ctx, node); err == nil && !slices.Equal(now, before) {
			before, moved = now, time.Now()
		}
	}
	return fmt.Errorf("%s has fetched nothing for %v", c.cfg.Replica.State().NodeName(node), fetchStallTimeout)
}
