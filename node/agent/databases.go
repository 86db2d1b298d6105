package agent

import (
	"cmp"
	"context"
	"time"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/process"
	"github.com/isonomia-mesh/isonomia/internal/image/database"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// Only a service's node recognises a database in its image. State has no trace of that, so it restarts nothing.

const flushPatience = 10 * time.Minute

// imageDatabase is an instance that runs a database server from an image.
type imageDatabase struct {
	database.Server
	spec state.InstanceSpec
	in   activate.Instance
}

// holder returns the service whose state has the data.
func (db imageDatabase) holder() string { return cmp.Or(db.Volume.Shared, db.spec.Service) }

func (i *instances) databaseOf(s *state.State, r state.InstanceSpec) (db imageDatabase, ok bool) {
	if !r.Spec.Launch.Image || r.IsJob() {
		return db, false
	}
	db = imageDatabase{spec: r, in: i.of(s, r, 0)}
	db.Server, ok = process.DatabaseOf(db.in)
	return db, ok
}

// databasesIn returns the databases whose data are in the state of r.
func (i *instances) databasesIn(s *state.State, r state.InstanceSpec) (all []imageDatabase) {
	writers := []string{r.Key}
	if r.Spec.Type == types.Volume {
		writers = s.UsersOf(r)
	}
	for _, key := range writers {
		if db, ok := i.databaseOf(s, s.Instances.At(key).InstanceSpec); ok && db.holder() == r.Service {
			all = append(all, db)
		}
	}
	return all
}

// DatabasesWithLogins returns the services whose images keep their users and passwords in the state of an instance on this node.
func (a *Agent) DatabasesWithLogins(_ context.Context, instance string) (services []string, _ error) {
	s := a.cfg.Replica.State()
	for _, db := range a.instances.databasesIn(s, s.Instances.At(instance).InstanceSpec) {
		if db.Engine != state.EngineRedis { // its password is in its command
			services = append(services, db.spec.Service)
		}
	}
	return services, nil
}

// checkDatabase refuses an image that cannot open its data.
func (i *instances) checkDatabase(ctx context.Context, s *state.State, r state.Instance) error {
	db, ok := i.databaseOf(s, r.InstanceSpec)
	if !ok || !plan.OpensDataAsTheyAre(s, r.InstanceSpec, db.Volume) {
		return nil
	}
	i.flushPredecessors(ctx, s, db)
	if err := db.CheckData(process.VolumeFiles(db.in)); err != nil {
		return stays{err}
	}
	return nil
}

// flushPredecessors has the running versions of a database write their data, if the new version may be unable to read them.
func (i *instances) flushPredecessors(ctx context.Context, s *state.State, db imageDatabase) {
	ctx, cancel := context.WithTimeout(ctx, flushPatience)
	defer cancel()
	for r := range s.InstancesOn(db.spec.Node, db.spec.System, state.Active) {
		pid := i.own.pid(r.Key)
		if r.Service != db.spec.Service || pid == 0 {
			continue
		}
		if old, ok := i.databaseOf(s, r.InstanceSpec); ok && db.MayRefuseDataOf(old.Server) {
			_ = process.SessionWith(old.in, old.Server, pid).Flush(ctx) // after a failure, the files that are there decide
		}
	}
}

// flushDatabases has the running databases in the state of r write out what is only in their memory, and reports whether all did.
func (i *instances) flushDatabases(ctx context.Context, s *state.State, r state.InstanceSpec) (flushed bool) {
	ctx, cancel := context.WithTimeout(ctx, flushPatience)
	defer cancel()
	flushed = true
	for _, db := range i.databasesIn(s, r) {
		pid := i.own.pid(db.spec.Key)
		if pid == 0 {
			continue
		}
		if err := process.SessionWith(db.in, db.Server, pid).Flush(ctx); err != nil {
			flushed = false
			i.cfg.emit("state-failed", db.spec, "the database could not be made to write its data to disk before a snapshot: %s", i.withoutSecrets(s, db.spec, err.Error()))
		}
	}
	return flushed
}
