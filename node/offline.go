package node

import (
	"context"

	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/data/recovery"
)

// OfflineBackup is a backup that is read without an agent.
type OfflineBackup = recovery.Offline

// OpenBackup opens a backup with a recovery key, without an agent. The caller must close it.
func OpenBackup(ctx context.Context, from api.BackupSource) (*OfflineBackup, error) {
	return recovery.OpenOffline(ctx, from)
}
