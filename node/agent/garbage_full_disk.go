package agent

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/model/budget"
	"github.com/isonomia-mesh/isonomia/node/agent/data"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// layerDeletionPatience is how long gc waits on a full disk for the space of removed containers, which a last snapshot may need.
const layerDeletionPatience = time.Minute

var errNoRoomForLastSnapshot = errors.New("there is no space for a last snapshot")

// unsavedData is data that gc has not deleted, because its last snapshot did not fit.
type unsavedData struct {
	data.Target
	row int // in gc's results
	budget.Amount
}

// deleteWithoutRoom deletes data without a last snapshot if the user has asked for the deletion of that very data, and updates its rows. The largest
// goes first, so that the snapshots of the others may fit.
func (g *Garbage) deleteWithoutRoom(ctx context.Context, req api.GCRequest, all []unsavedData, rows []api.CollectedState) {
	system, _ := g.instances.fullDisk()
	slices.SortFunc(all, func(a, b unsavedData) int {
		if system.LacksInodes() {
			return cmp.Compare(b.Inodes, a.Inodes)
		}
		return cmp.Compare(b.Bytes, a.Bytes)
	})
	for n, d := range all {
		c := &rows[d.row]
		if wantsNoSnapshot := req.Keep != nil && *req.Keep == 0; !req.Undeployed && !wantsNoSnapshot {
			c.Error = fmt.Sprintf("%v: free some disk space first, or delete the data and all its snapshots: isonomia gc --system %s --keep 0 --service %s", errNoRoomForLastSnapshot, req.System, c.Service)
			continue
		}
		err := errNoRoomForLastSnapshot
		if n > 0 {
			err = g.deleteState(ctx, d.Target, deletion{unnamed: !namesData(req)})
		}
		if c.Unsaved = errors.Is(err, errNoRoomForLastSnapshot); c.Unsaved {
			err = g.deleteState(ctx, d.Target, deletion{unsaved: true, unnamed: !namesData(req)})
		}
		c.Error = ""
		*c = deleteUnlessDryRun(req, *c, func() error { return err })
	}
}
