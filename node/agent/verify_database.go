package agent

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/confine"
	"github.com/isonomia-mesh/isonomia/activate/process"
	"github.com/isonomia-mesh/isonomia/internal/image/database"
	"github.com/isonomia-mesh/isonomia/model/health"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/internal/data/drill"
	"github.com/isonomia-mesh/isonomia/snapshotstore"
)

// Whole files may still be a damaged database. So its verification goes on with a drill from this node's own store.

// redisGrowth estimates how many times larger a dataset is in memory than in its files.
const redisGrowth = 4

// verifyDatabases has the databases in a snapshot of r read their data. It returns an error only for damage, because a bad
// snapshot serves no take-over. unread says why they were not read.
func (i *instances) verifyDatabases(ctx context.Context, s *state.State, r state.InstanceSpec, snap state.Snapshot) (unread string, err error) {
	for _, db := range i.databasesIn(s, r) {
		err := i.drillFromStore(ctx, s, db, snap)
		if ctx.Err() != nil {
			return "", activate.Untried(context.Cause(ctx))
		}
		verdict, reason := judgeDrill(err)
		if reason = i.withoutSecrets(s, db.spec, reason); verdict == state.DrillFailed && db.ShowsDamage(err.Error()) {
			return "", errors.New(reason)
		}
		unread = cmp.Or(unread, reason)
	}
	return unread, nil
}

func (i *instances) drillFromStore(ctx context.Context, s *state.State, db imageDatabase, snap state.Snapshot) error {
	if db.Engine == state.EngineRedis && redisGrowth*snap.Size > confine.AvailableMemory() {
		return errors.New("there is not enough memory for a second database server")
	}
	o, err := i.orderFor(s, db, snap)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, o.Timeout)
	defer cancel()
	d := &drillRun{instances: i, send: func(drill.Message) {}, input: drillInput{Order: o, Allowed: i.cfg.Allowed, Dir: i.cfg.Dir}}
	if err := d.runAsChore(ctx, health.VerificationWork, func(string) snapshotstore.Source { return ownStore{i.cfg.Objects} }); err != nil {
		return err
	}
	if d.report.Unread != "" {
		return errors.New(d.report.Unread)
	}
	return nil
}

func (i *instances) orderFor(s *state.State, db imageDatabase, snap state.Snapshot) (o drill.Order, err error) {
	if i.cfg.Objects == nil || !slices.Contains(snap.Holders, i.cfg.Node) {
		return o, errors.New("this node does not store the snapshot; isonomia drill can test it from a backup remote")
	}
	members := plan.WithVolumes(s, db.spec)
	o = drill.NewOrder(s, db.spec.System)
	for n, r := range members {
		m := drill.NewMember(s, r)
		if m.Secrets, err = i.cfg.Secrets.Open(s, r); err != nil {
			return o, err
		}
		if r.Managed {
			m.Snapshot, m.Keys = plan.SnapshotBeside(s, r.CustodyKey(), snap), i.cfg.Keys.All(r.CustodyKey())
		}
		if o.Add(m); r.Service == db.holder() {
			o.AfterSubject = len(members) - 1 - n
		}
	}
	return o, nil
}

// ownStore is this node's store as the source of a drill.
type ownStore struct{ store *snapshotstore.Store }

func (ownStore) String() string { return "this node's store" }

func (o ownStore) Objects(ctx context.Context, ids []snapshotstore.ID) (io.ReadCloser, error) {
	frames, w := io.Pipe()
	go func() { w.CloseWithError(o.store.SendObjects(ctx, w, ids)) }()
	return frames, nil
}

// readDatabase has a member of a drill read all its data, if it is a database that has them in store.
func (c *scratchSite) readDatabase(ctx context.Context, m drill.Member, store string) error {
	r, in := c.instance(m)
	db, ok := c.agent.instances.databaseOf(c.state, r.InstanceSpec)
	if !ok || db.holder() != store {
		return nil
	}
	p, err := c.running(ctx, m, in)
	if err != nil {
		return err
	}
	if err = process.SessionWith(in, db.Server, p.PID).ReadAll(ctx); err == nil {
		return nil
	}
	if errors.Is(err, database.ErrNoAccess) {
		c.report.Unread = fmt.Sprintf("%s did not read all its data: %v", r.Service, err)
		return nil
	}
	if log := c.agent.instances.lastWords(ctx, in); !db.ShowsDamage(err.Error()) { // a server that crashes tells only its log
		err = fmt.Errorf("%w; its last output: %s", err, log)
	}
	return fmt.Errorf("%s cannot read its data: %w", r.Service, err)
}
