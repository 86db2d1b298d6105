package api

import (
	"context"
	"net/http"
	"time"
)

// UpgradeKeeperRequest is the body of POST /v1/upgrade-keeper.
type UpgradeKeeperRequest struct {
	Node string `json:"node"` // node name
}

// KeeperUpgrade is the answer to an UpgradeKeeperRequest.
type KeeperUpgrade struct {
	Node     string `json:"node"`
	Replaced bool   `json:"replaced"` // false if the keeper was up to date, so nothing was restarted
}

// upgradeKeeperTimeout allows for the longest shutdown grace period that a model may give a service.
const upgradeKeeperTimeout = 2 * time.Hour

// UpgradeKeeper replaces the outdated keeper (process supervisor) of a node in Status.OldKeepers, which restarts the node's processes. It returns
// when they run again. The node finishes the upgrade even if ctx is cancelled.
func (c *Client) UpgradeKeeper(ctx context.Context, req UpgradeKeeperRequest) (KeeperUpgrade, error) {
	return call[KeeperUpgrade](ctx, c, upgradeKeeperTimeout, http.MethodPost, "/v1/upgrade-keeper", req)
}
