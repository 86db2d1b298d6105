package recovery

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/model/snapshots"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/data/backup"
)

// SourceServer returns the custody key under which a system stores the data of a database server, or of a database inside such a server.
func SourceServer(s *state.State, system string, of state.InstanceSpec) string {
	if of.DataVolume() != "" {
		return snapshots.NameAmong(s, snapshots.Counterpart(s, system, of), nil, "", 0)
	}
	_, service, container := state.SplitCustodyKey(cmp.Or(of.Server(), of.CustodyKey()))
	return cmp.Or(s.Custody.At(state.CustodyKey(system, of.Service, of.Container)).Server(), state.CustodyKey(system, service, container))
}

// pointInTimeSearch looks for a WAL chain (a base backup and its WAL) from which a given time can be restored.
type pointInTimeSearch struct {
	*Recoverer
	req       api.CopySnapshotRequest
	component string
	set       state.DataSet
	seen      []state.Snapshot
}

// fetchWALChainForTime copies a WAL chain that covers req.At into the local store, from the cluster or else from a backup remote.
func (r *Recoverer) fetchWALChainForTime(ctx context.Context, s *state.State, component string, to state.InstanceSpec, key *[32]byte, req api.CopySnapshotRequest) (state.Snapshot, error) {
	q, trouble := &pointInTimeSearch{Recoverer: r, req: req, component: component, set: s.DataSetOf(component)}, ""
	q.set.Volume = cmp.Or(q.set.Volume, to.DataVolume()) // the source system may exist only in the backups
	if req.FromBackup == "" {
		q.seen = slices.DeleteFunc(s.History(q.set), func(x state.Snapshot) bool { return !state.HeldByOther(s, x, "") })
	} else if _, err := remoteNamed(s, req.Remote); err != nil {
		return state.Snapshot{}, err
	}
	if snap, ok := snapshots.ChainAt(q.seen, req.At); ok {
		if staysThere := !slices.Contains(snap.Holders, r.cfg.Node) && snap.CustodyKey() == to.DataKey() && snapshots.GrowsOnRemote(s, snap); staysThere {
			return snap, nil
		}
		err := r.cfg.FetchSnapshot(ctx, s, snap)
		if snap.Remote = ""; err == nil { // clear Remote, because the snapshot is now stored on this node
			return snap, nil
		}
		trouble = fmt.Sprintf("; snapshot %d cannot be read: %v", snap.Generation, err)
	} else if earlier, later, isBridged := snapshots.BridgeAt(q.seen, req.At); isBridged {
		snap, err := r.cfg.Bridge(ctx, s, earlier, later)
		if err == nil {
			return snap, nil
		}
		trouble = fmt.Sprintf("; snapshot %d cannot be continued with the WAL of snapshot %d: %v", earlier.Generation, later.Generation, err)
	}
	for name, remote := range s.Remotes.All() {
		// A remote that was added read-only has another cluster's data, perhaps under the same names.
		if req.Remote != "" && req.Remote != name || req.FromBackup == "" && remote.ReadOnly == state.ReadOnlyChosen {
			continue
		}
		snap, err := q.searchRemote(ctx, s, remote.RemoteConfig, key)
		if err != nil {
			trouble += fmt.Sprintf("; remote %s: %v", name, err)
		} else if snap.ID != "" {
			return snap, nil
		}
	}
	return state.Snapshot{}, q.timeNotCoveredError(trouble)
}

// searchRemote downloads a chain that covers the time from one remote. If there is none, it returns a zero snapshot and no error.
func (q *pointInTimeSearch) searchRemote(ctx context.Context, s *state.State, remote state.RemoteConfig, key *[32]byte) (none state.Snapshot, _ error) {
	src, err := q.openBackup(ctx, s, remote, q.req.FromBackup)
	if err != nil {
		return none, err
	}
	defer src.close()
	refs, _ := selectBackups(src.all, q.req.FromBackup) // no error is expected here: openBackup has just made the same call successfully
	backups, err := src.reader.ReadAll(ctx, refs)
	if err != nil {
		return none, err
	}
	var snaps []state.Snapshot
	holders := map[string]backup.Backup{}
	for _, b := range slices.Backward(backups) {
		for _, snap := range b.Snapshots {
			if q.set.Has(snap) {
				snaps, holders[snap.ID] = append(snaps, snap), b
			}
		}
	}
	q.seen = append(q.seen, snaps...)
	snap, ok := snapshots.ChainAt(snaps, q.req.At)
	if !ok {
		return none, nil
	}
	src.backup = holders[snap.ID]
	if src.state, err = src.reader.State(ctx, src.backup); err != nil {
		return none, err
	}
	return q.downloadSnapshot(ctx, src, snap, key, nil)
}

func (q *pointInTimeSearch) timeNotCoveredError(trouble string) error {
	system, service, _ := state.SplitCustodyKey(q.component)
	code, what := api.CodeNotFound, "is not in"
	if q.req.At.After(time.Now()) {
		what = "is in the future, and so not in"
	} else if trouble != "" {
		code, what = api.CodeFailed, "cannot be restored from"
	}
	return &api.Error{Code: code, Hint: fmt.Sprintf("Nothing was changed. See isonomia snapshots %s --system %s.", service, system),
		Message: fmt.Sprintf("%s %s the WAL archive of %s, which covers %s%s", q.req.At.UTC().Format(time.RFC3339Nano), what, service, cmp.Or(snapshots.DescribeCoverage(q.seen), "no time"), trouble)}
}

// newestDataKey returns the custody key whose snapshots have the newest data of from: either from itself, or its database server. s and snaps belong
// to the source of the copy.
func newestDataKey(s *state.State, snaps []state.Snapshot, from string, to state.InstanceSpec, generation uint64) string {
	if to.Carrier != "" && generation == 0 && snapshots.ComesInCarrier(s, snaps, from) {
		return s.Custody.At(from).Carrier
	}
	return from
}
