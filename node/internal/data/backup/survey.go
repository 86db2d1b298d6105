package backup

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/isonomia-mesh/isonomia/internal/backup/remote"
	"github.com/isonomia-mesh/isonomia/internal/backup/repository"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// survey is what a change of a remote's place, writer or retention comes to.
type survey struct {
	api.RemotePlan
	released []state.Snapshot             // the remote ceases to be their holder
	copies   map[string]state.OffsiteCopy // the changes of State.Offsite
}

func (m *Manager) planSet(ctx context.Context, req api.RemoteRequest) (api.RemotePlan, error) {
	c, err := m.changeOf(req)
	if err != nil {
		return api.RemotePlan{}, err
	}
	if err := c.read(); err != nil {
		return api.RemotePlan{}, err
	}
	if err := c.unlock(ctx); err != nil {
		return api.RemotePlan{}, c.explain(err)
	}
	found, err := c.survey(ctx, c.s)
	if err != nil {
		return api.RemotePlan{}, c.explain(err)
	}
	c.findExpiring(ctx, &found.RemotePlan)
	return found.RemotePlan, nil
}

func (c *change) before() state.Remote { return c.s.Remotes.At(c.Name) }
func (c *change) moves() bool          { return c.URL != c.before().URL }

// look opens the place of the new settings for reading.
func (c *change) look(ctx context.Context) (r *Reader, err error) {
	r = &Reader{url: c.url, creds: c.creds}
	if r.store, err = remote.Open(ctx, c.url, c.creds.Login, remote.Options{ReadOnly: true, RetryFor: retryFor}); err != nil {
		return nil, err
	}
	if r.repo, err = repository.Open(ctx, r.store, c.creds.Ring, repository.Options{ReadOnly: true}); err != nil {
		return nil, errors.Join(err, r.Close())
	}
	return r, nil
}

// survey compares the place with what s says that the remote has.
func (c *change) survey(ctx context.Context, s *state.State) (survey, error) {
	found := survey{RemotePlan: api.RemotePlan{Remote: c.Name}}
	if isNew := c.Revision == 0; isNew || !c.moves() && !c.takesOver() {
		return found, nil
	}
	r, err := c.look(ctx)
	if errors.Is(err, remote.ErrMissing) && c.Writable() { // the probe will make it
		return lacking(s, c.Name, nil), nil
	} else if err != nil {
		return found, err
	}
	defer r.Close()
	refs, err := r.Backups(ctx)
	if err != nil {
		return found, err
	}
	if wasEmptied := len(refs) == 0; wasEmptied || c.moves() {
		present, err := r.repo.Find(ctx, depositsOf(slices.Concat(s.OnRemote(c.Name), s.OnlyOnRemote(c.Name), backedUp(s, c.Name))))
		if err != nil {
			return found, err
		}
		found = lacking(s, c.Name, present)
	}
	last, err := lastMarker(ctx, r.store)
	found.Writer = c.displaced(last, refs)
	return found, err
}

// lacking returns what follows from a place that has only the snapshots in present, by their keys.
func lacking(s *state.State, name string, present map[string]repository.Presence) survey {
	isWhole := func(snap state.Snapshot) bool { return present[snap.Key()] == repository.Whole }
	last := showSnapshots(slices.DeleteFunc(s.OnlyOnRemote(name), isWhole))
	found := survey{RemotePlan: api.RemotePlan{Remote: name, Snapshots: last}, copies: map[string]state.OffsiteCopy{}}
	found.released = slices.DeleteFunc(s.OnRemote(name), func(snap state.Snapshot) bool {
		hasLastFiles := present[snap.Key()] == repository.Partial && namesAll(last, showSnapshot(snap))
		return isWhole(snap) || hasLastFiles
	})
	for _, snap := range slices.DeleteFunc(backedUp(s, name), isWhole) {
		found.LeftBehind = append(found.LeftBehind, showSnapshot(snap))
		found.copies[snap.CustodyKey()] = plan.NoCopy(s, snap.CustodyKey())
	}
	return found
}

// displaced returns the other cluster that the change stops, if any. last is the place's marker, and refs are its backups.
func (c *change) displaced(last string, refs []repository.BackupRef) *api.DisplacedWriter {
	before := c.before()
	isForeign := last != "" && (!strings.Contains(last, clusterTag(c.s.Cluster)) || before.ReadOnly == state.ReadOnlyTakenOver)
	outranks := c.takesOver() || c.Writable() && last < marker(c.Owner, c.s.Cluster.Epoch)
	if !isForeign || !outranks {
		return nil
	}
	if len(refs) == 0 {
		return &api.DisplacedWriter{}
	}
	newest := refs[0]
	isNewer := newest.Sequence > c.creds.Seen
	if c.creds.Seen == 0 { // the recovery has not read this remote, so the clocks must do
		isNewer = newest.Time.After(before.Since)
	}
	recovered := c.creds.Recovered || before.ReadOnly == state.ReadOnlyRecovered
	return &api.DisplacedWriter{LastBackup: &newest.Time, SinceRecovery: recovered && isNewer}
}

// findExpiring adds the backups that expire. It cannot fail, because --keep can be set while a remote is away.
func (c *change) findExpiring(ctx context.Context, p *api.RemotePlan) {
	before := c.before()
	if prunesMore := c.Writable() && (c.Keep < before.Keep || !before.Writable()); !prunesMore {
		return
	}
	all, err := c.storedBackups(ctx)
	if err != nil {
		p.Unread = brief(err.Error())
		return
	}
	p.Backups, p.History = showBackups(all, plan.ExpiringBackups(c.s, before, c.Remote, all))
}

func (c *change) storedBackups(ctx context.Context) ([]plan.StoredBackup, error) {
	r, err := c.look(ctx)
	if err != nil {
		return nil, err
	}
	defer r.Close()
	refs, err := r.Backups(ctx)
	if err != nil {
		return nil, err
	}
	all := make([]plan.StoredBackup, len(refs))
	return all, r.eachBackup(ctx, refs, func(i int, b Backup, damage error) { all[i] = stored(b, damage) })
}

// permit returns nil if the request has asked for all that the change gives up.
func (c *change) permit(ctx context.Context, found survey) error {
	for _, snap := range found.released {
		if c.s.Custody.At(snap.CustodyKey()).Restores(snap) && namesAll(found.Snapshots, showSnapshot(snap)) {
			return &api.Error{Code: api.CodeConflict, Message: fmt.Sprintf("%s does not contain snapshot %d, which %s needs", c.URL, snap.Generation, snap.Service),
				Hint: "Wait until the restore has finished, or restore a different snapshot."}
		}
	}
	switch {
	case c.req.Plan != nil:
		c.findExpiring(ctx, &found.RemotePlan)
		if exceeds(found.RemotePlan, *c.req.Plan) {
			return stalePlan(c.Name)
		}
	case len(found.Snapshots) > 0 && !c.req.DropSnapshots:
		return &api.Error{Code: api.CodeConflict, Message: fmt.Sprintf("%s is missing snapshots that only remote %s has: %s", c.URL, c.Name, withAges(found.Snapshots)),
			Hint: "Copy or mount the remote's files at the new location first, or add that location as another remote. Or discard the snapshots with --drop-snapshots."}
	case found.Writer != nil && found.Writer.SinceRecovery && !c.req.DisplaceWriter:
		return &api.Error{Code: api.CodeConflict,
			Message: fmt.Sprintf("another cluster has backed up to remote %s since this cluster was recovered, most recently %s ago", c.Name, ageOf(*found.Writer.LastBackup)),
			Hint:    "If you are only testing a recovery, leave the remote read-only. To stop the other cluster's backups anyway, add --displace-writer."}
	}
	return nil
}

// commit stores a change. If the leader dies midway, State has too few copies, which the next backup records again, or
// too many snapshots, which the next check reports.
func (m *Manager) commit(ctx context.Context, c *change, found survey) (index uint64, err error) {
	if err := m.disclaim(ctx, c.before(), found.copies); err != nil {
		return 0, err
	}
	if index, err = m.propose(ctx, state.SetRemote{Config: c.RemoteConfig, Revision: c.Revision}); err != nil {
		return 0, err
	}
	if len(found.released) == 0 {
		return index, nil
	}
	return m.writeOff(ctx, c.Name, found.released)
}

// disclaim changes State.Offsite under a claim of its own, so that a backup to the old place cannot undo that.
func (m *Manager) disclaim(ctx context.Context, r state.Remote, copies map[string]state.OffsiteCopy) error {
	if len(copies) == 0 {
		return nil
	}
	claim, err := m.propose(ctx, state.ClaimRemote{Name: r.Name, Revision: r.Revision})
	if err != nil {
		return err
	}
	rest, err := m.recordCopies(ctx, state.RecordTask{Name: r.Name, Claim: claim}, copies)
	if err != nil {
		return err
	}
	_, err = m.propose(ctx, rest)
	return err
}
