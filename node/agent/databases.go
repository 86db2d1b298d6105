package agent

import (
	"cmp"
	"context"
	"os"
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/image/database"
	"github.com/isonomia-mesh/isonomia/activate/process"
	"github.com/isonomia-mesh/isonomia/model/previews"
	"github.com/isonomia-mesh/isonomia/model/query"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// Only a service's own node recognises a database server in the service's image. State does not record that, so recognising one restarts nothing.

const databaseFlushTimeout = 10 * time.Minute

type containerDatabaseServer struct {
	database.Server
	spec     state.InstanceSpec
	instance activate.Instance
}

func (db containerDatabaseServer) serviceOwningDataFiles() string {
	return cmp.Or(db.Volume.Shared, db.spec.Service)
}

func (i *instances) databaseOf(s *state.State, r state.InstanceSpec) (db containerDatabaseServer, ok bool) {
	if !r.Spec.Launch.Image || r.IsJob() {
		return db, false
	}
	db = containerDatabaseServer{spec: r, instance: i.of(s, r, 0)}
	db.Server, ok = process.DatabaseOf(db.instance)
	return db, ok
}

func (i *instances) databasesUsingDataOf(s *state.State, r state.InstanceSpec) (all []containerDatabaseServer) {
	writers := []string{r.Key}
	if r.Spec.Type == types.Volume {
		writers = s.UsersOf(r)
	}
	for _, key := range writers {
		if db, ok := i.databaseOf(s, s.Instances.At(key).InstanceSpec); ok && db.serviceOwningDataFiles() == r.Service {
			all = append(all, db)
		}
	}
	return all
}

// DatabasesIn returns the database servers that keep their files in the data of the given instance on this node. If it recognises none, it looks
// for the files of one.
func (a *Agent) DatabasesIn(_ context.Context, instance string) (all []previews.Database, _ error) {
	s := a.cfg.Replica.State()
	r := s.Instances.At(instance).InstanceSpec
	for _, db := range a.instances.databasesUsingDataOf(s, r) {
		all = append(all, previews.Database{Service: db.spec.Service, Engine: db.Engine})
	}
	if len(all) > 0 || r.IsImageServer() || r.Spec.Type != types.Volume && !r.Spec.Launch.Image {
		return slices.Compact(all), nil
	}
	root, err := os.OpenRoot(cmp.Or(r.Spec.HostPath, a.instances.of(s, r, 0).StateDir))
	if err != nil { // it has no data yet, or is one file
		return nil, nil
	}
	defer func() { _ = root.Close() }()
	if product := database.FindDataDirectory(root.FS()); product != "" {
		all = append(all, previews.Database{FilesOf: product})
	}
	return all, nil
}

func (i *instances) checkDatabase(ctx context.Context, s *state.State, r state.Instance) error {
	db, ok := i.databaseOf(s, r.InstanceSpec)
	if !ok || !query.OpensDataAsTheyAre(s, r.InstanceSpec, db.Volume) {
		return nil
	}
	i.flushOldDatabaseVersions(ctx, s, db)
	if err := db.CheckData(process.VolumeFiles(db.instance)); err != nil {
		return stays{err}
	}
	return nil
}

// flushOldDatabaseVersions makes the running old versions of a database write their data to disk, if the new version may be unable to read it.
func (i *instances) flushOldDatabaseVersions(ctx context.Context, s *state.State, db containerDatabaseServer) {
	ctx, cancel := context.WithTimeout(ctx, databaseFlushTimeout)
	defer cancel()
	for r := range s.InstancesOn(db.spec.Node, db.spec.System, state.Active) {
		pid := i.own.pid(r.Key)
		if r.Service != db.spec.Service || pid == 0 {
			continue
		}
		if old, ok := i.databaseOf(s, r.InstanceSpec); ok && db.MayRefuseDataOf(old.Server) {
			_ = process.SessionWith(old.instance, old.Server, pid).Flush(ctx) // if the flush fails, the compatibility check inspects the files as they are
		}
	}
}

// flushDatabases makes the running databases in r's data write their buffered changes to disk, and reports whether all succeeded.
func (i *instances) flushDatabases(ctx context.Context, s *state.State, r state.InstanceSpec) (flushed bool) {
	ctx, cancel := context.WithTimeout(ctx, databaseFlushTimeout)
	defer cancel()
	flushed = true
	for _, db := range i.databasesUsingDataOf(s, r) {
		pid := i.own.pid(db.spec.Key)
		if pid == 0 {
			continue
		}
		if err := process.SessionWith(db.instance, db.Server, pid).Flush(ctx); err != nil {
			flushed = false
			i.cfg.emit("state-failed", db.spec, "the database could not be made to write its data to disk before a snapshot: %s", i.withoutSecrets(s, db.spec, err.Error()))
		}
	}
	return flushed
}
