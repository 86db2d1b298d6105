package verify

import (
	"cmp"
	"context"
	"errors"
	"io"
	"slices"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/confine"
	"github.com/isonomia-mesh/isonomia/activate/image/database"
	"github.com/isonomia-mesh/isonomia/model/health"
	"github.com/isonomia-mesh/isonomia/model/query"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/data/drill"
	"github.com/isonomia-mesh/isonomia/node/data/drill/inside"
	"github.com/isonomia-mesh/isonomia/snapshotstore"
)

// Intact files may still contain a damaged database. So a database is also verified by a restore drill that reads this node's own snapshot.

// Database is an instance that runs a database server from an image.
type Database struct {
	database.Server
	Spec        state.InstanceSpec
	DataService string // the service that owns the server's data: the instance's own, or a volume
}

// redisMemoryFactor estimates how many times larger a dataset is in memory than in its files.
const redisMemoryFactor = 4

// verifyDatabases starts the databases in a snapshot of r, and makes them read all their data. It returns an error only for real damage, because a
// snapshot that is marked bad is never used for a take-over. unread says why a database could not be read.
func (v *Verifier) verifyDatabases(ctx context.Context, s *state.State, r state.InstanceSpec, snap state.Snapshot) (unread string, err error) {
	for _, db := range v.cfg.Databases(s, r) {
		err := v.runDrillFromLocalStore(ctx, s, db, snap)
		if ctx.Err() != nil {
			return "", activate.Untried(context.Cause(ctx))
		}
		verdict, reason := inside.Judge(err)
		if reason != "" {
			secrets, _ := v.cfg.Secrets(s, db.Spec) // ignore the error: secrets that cannot be decrypted were not given to the database either
			reason = v.cfg.Redact(reason, secrets)
		}
		if verdict == state.DrillFailed && db.ShowsDamage(err.Error()) {
			return "", errors.New(reason)
		}
		unread = cmp.Or(unread, reason)
	}
	return unread, nil
}

func (v *Verifier) runDrillFromLocalStore(ctx context.Context, s *state.State, db Database, snap state.Snapshot) error {
	if db.Engine == state.EngineRedis && redisMemoryFactor*snap.Size > confine.AvailableMemory() {
		return errors.New("there is not enough memory for a second database server")
	}
	o, err := v.newDatabaseDrillOrder(s, db, snap)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, o.Timeout)
	defer cancel()
	d := &drillRun{cfg: v.cfg, send: func(drill.Message) {}, input: inside.Input{Order: o, Allowed: v.cfg.Allowed.Now(), Dir: v.cfg.Dir}}
	if err := d.runAsBackgroundTask(ctx, health.VerificationWork, func(string) snapshotstore.Source { return localStoreSource{v.cfg.Objects} }); err != nil {
		return err
	}
	if d.report.Unread != "" {
		return errors.New(d.report.Unread)
	}
	return nil
}

func (v *Verifier) newDatabaseDrillOrder(s *state.State, db Database, snap state.Snapshot) (o drill.Order, err error) {
	if v.cfg.Objects == nil || !slices.Contains(snap.Holders, v.cfg.Node) {
		return o, errors.New("this node does not store the snapshot; isonomia drill can test it from a backup remote")
	}
	members := query.WithVolumes(s, db.Spec)
	o = drill.NewOrder(s, db.Spec.System)
	for n, r := range members {
		m := drill.NewMember(s, r)
		if m.Secrets, err = v.cfg.Secrets(s, r); err != nil {
			return o, err
		}
		if r.Managed {
			m.Snapshot, m.Keys = query.SnapshotBeside(s, r.CustodyKey(), snap), v.cfg.Keys.All(r.CustodyKey())
		}
		if o.Add(m); r.Service == db.DataService {
			o.AfterSubject = len(members) - 1 - n
		}
	}
	return o, nil
}

type localStoreSource struct{ store *snapshotstore.Store }

func (localStoreSource) String() string { return "this node's store" }

func (o localStoreSource) Objects(ctx context.Context, ids []snapshotstore.ID) (io.ReadCloser, error) {
	frames, w := io.Pipe()
	go func() { w.CloseWithError(o.store.SendObjects(ctx, w, ids)) }()
	return frames, nil
}
