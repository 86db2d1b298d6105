package snapshots_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/model/modeltest"
	"github.com/isonomia-mesh/isonomia/model/snapshots"
	"github.com/isonomia-mesh/isonomia/model/state"
)

func TestBackupWithAWrongTimeAgesNoOther(t *testing.T) {
	t.Parallel()
	const day, wrong = 24 * time.Hour, 20
	var remote state.Remote
	remote.Keep = 30 * day
	for _, offset := range []time.Duration{-15 * day, 19 * day} {
		backups := make([]snapshots.StoredBackup, 30)
		for i := range backups {
			backups[i].ID, backups[i].At = fmt.Sprint(i), modeltest.Epoch.Add(-time.Duration(i)*day)
		}
		backups[wrong].At = backups[wrong].At.Add(offset)
		kept := snapshots.RetainBackups(&state.State{}, remote, backups)
		for _, b := range backups[wrong+1:] {
			if kept[b.ID] == "" {
				t.Errorf("with a clock that was off by %v, the backup of %s days ago has expired", offset, b.ID)
			}
		}
	}
}
