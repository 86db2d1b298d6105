package api

import (
	"context"
	"net/http"
	"time"
)

// UpgradeKeeperRequest is the body of POST /v1/upgrade-keeper.
type UpgradeKeeperRequest struct {
	Node string `json:"node"` // name
}

// KeeperUpgrade is the answer to an UpgradeKeeperRequest.
type KeeperUpgrade struct {
	Node     string `json:"node"`
	Replaced bool   `json:"replaced"` // false: there was no need, and nothing was restarted
}

// upgradeKeeperTimeout leaves room for the longest grace time that a model may give.
const upgradeKeeperTimeout = 2 * time.Hour

// UpgradeKeeper replaces the keeper of one of Status.OldKeepers, which restarts the processes of that node. It returns
// when they run again. The node finishes the work even if ctx ends.
func (c *Client) UpgradeKeeper(ctx context.Context, req UpgradeKeeperRequest) (KeeperUpgrade, error) {
	return call[KeeperUpgrade](ctx, c, upgradeKeeperTimeout, http.MethodPost, "/v1/upgrade-keeper", req)
}
