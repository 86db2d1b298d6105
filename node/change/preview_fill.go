package change

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/activate/image/database"
	"github.com/isonomia-mesh/isonomia/activate/image/volumes"
	"github.com/isonomia-mesh/isonomia/activate/modules/statedir"
	"github.com/isonomia-mesh/isonomia/model/previews"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/data/drill"
	"github.com/isonomia-mesh/isonomia/node/data/verify"
	"github.com/isonomia-mesh/isonomia/node/security/secrets"
	"github.com/isonomia-mesh/isonomia/node/view"
)

// This file turns the snapshots of a source into those of its copy. The source's images and secrets run in one sandbox, and the copy's in others,
// which never have raw data.

// holderOf returns the instance of the copy that will have the data of a part.
func (f *fill) holderOf(part copiedPart) (state.InstanceSpec, bool) {
	svc := cmp.Or(f.deployment.model.VolumeHolder(part.target.Service), f.deployment.model.Service(part.target.Service))
	if svc == nil {
		return state.InstanceSpec{}, false
	}
	return f.newInstance(func(r state.InstanceSpec) bool { return r.Service == svc.Name && r.Managed && r.Spec.HostPath == "" })
}

func (f *fill) newInstance(matches func(state.InstanceSpec) bool) (state.InstanceSpec, bool) {
	if i := slices.IndexFunc(f.deployment.plan.Added, matches); i >= 0 {
		return f.deployment.plan.Added[i], true
	}
	return state.InstanceSpec{}, false
}

// databaseOf returns the copy's server for a part: the service of the same name as in the source.
func (f *fill) databaseOf(part copiedPart) (state.InstanceSpec, bool) {
	holder, _ := f.holderOf(part)
	return f.newInstance(func(r state.InstanceSpec) bool {
		isContainer := r.IsImageServer() || r.Spec.Type == types.Process && r.Spec.Launch.Container.Enabled
		return r.Service == part.Database.Service && isContainer && (r.Service == holder.Service || r.WritesTo(holder))
	})
}

func (f *fill) checkTarget(part copiedPart) error {
	holder, isNew := f.holderOf(part)
	_, hasServer := f.databaseOf(part)
	switch needsServer := part.Method == previews.AsDump || part.Method == previews.WithOwnLogins; {
	case !isNew:
		return errors.New("the deployment does not create it")
	case needsServer && !hasServer:
		return fmt.Errorf("it has the database of the service %s in %s, and the copy has no such service", part.Database.Service, f.CopyOf)
	case part.Method != previews.AsDump && part.Method != previews.AsNewDatabase && (holder.Spec.Type == types.Process) != (part.Holder.Spec.Type == types.Process):
		return fmt.Errorf("%s keeps it in another form", f.CopyOf)
	}
	return nil
}

// copyAll returns the snapshots of the copy, by volume. They are in this node's store, and not in the catalogue.
func (f *fill) copyAll(ctx context.Context) (made map[string]state.Snapshot, err error) {
	var need int64
	for _, part := range f.plan.Needed(f.wanted()) {
		if part.Method != previews.AsFiles || part.IsFromSandbox() || part.Holder.Spec.HostPath != "" {
			need += f.States.RoomForDrill(ctx, f.snapshots[part.Holder.Service])
		}
	}
	made, last := map[string]state.Snapshot{}, ""
	tell := func(m drill.Message) {
		if step := fmt.Sprintf("%s %s", m.Stage, m.What); m.Stage != drill.Fetching && m.Stage != drill.Starting && step != last {
			last = step
			f.tell(api.FillEvent{Step: view.Prepare(f.state, f.CopyOf, step)})
		}
	}
	err = f.Agent.Verifier.WithWorkbench(ctx, need, f.Deployer.Content.Unpacked(), tell, func(ctx context.Context, w verify.Workbench) error {
		if err := f.runDatabasesOfCopy(ctx, w, previews.WithOwnLogins, drill.SavingLogins); err != nil {
			return err
		}
		if err := f.runSource(ctx, w); err != nil {
			return err
		}
		if err := f.runDatabasesOfCopy(ctx, w, previews.AsDump, drill.Loading); err != nil {
			return err
		}
		for _, part := range f.parts {
			tell(drill.Message{Stage: "storing", What: part.Name})
			if made[part.target.Service], err = f.store(ctx, w, part); err != nil {
				return f.sourceError(fmt.Errorf("store %s: %w", part.Name, err))
			}
		}
		return nil
	})
	if _, isExplained := errors.AsType[*api.Error](err); err != nil && !isExplained {
		err = &api.Error{Code: api.CodeFailed, Message: fmt.Sprintf("nothing was copied: on %s: %v", f.Cluster.Name, err)}
	}
	return made, err
}

func (f *fill) runSource(ctx context.Context, w verify.Workbench) error {
	o := drill.NewOrder(f.state, f.CopyOf)
	for _, r := range f.plan.Sandboxed(f.wanted()) {
		m, err := f.newMember(ctx, f.state, r, nil)
		if err != nil {
			return f.sourceError(err)
		}
		m.After, m.Anonymise, m.Database = f.plan.Prerequisites(r), f.plan.Commands[r.Service], f.stepInSource(r.Service)
		if m.Snapshot = f.snapshots[r.Service]; m.Snapshot.ID != "" {
			m.Keys = f.Deployer.Vault.All(r.CustodyKey())
		}
		for _, part := range f.parts {
			if part.Holder.Service == r.Service && part.IsFromSandbox() {
				m.Yields, m.Selection = part.Name, selections[part.Method]
			}
		}
		o.Add(m)
	}
	if len(o.Members) == 0 {
		return nil
	}
	if err := w.Run(ctx, o); err != nil {
		return f.sourceError(err)
	}
	return nil
}

var (
	sourceSteps = map[previews.Method]drill.Stage{previews.AsDump: drill.Dumping, previews.WithOwnLogins: drill.Detaching}
	selections  = map[previews.Method]drill.Selection{previews.AsAnonymisedFiles: drill.WithSQLiteRewritten, previews.AsSQLite: drill.OnlySQLite}
)

// stepInSource returns what a service does in the source's sandbox, if it is a database server.
func (f *fill) stepInSource(service string) (step drill.DatabaseStep) {
	for _, db := range f.plan.Servers(f.wanted()) {
		if db.Service == service {
			step = drill.DatabaseStep{Step: drill.Locating, Engine: db.Engine, Name: service}
		}
	}
	if step.Step == "" {
		return step
	}
	for _, part := range f.parts {
		if step.Volumes = append(step.Volumes, part.Holder.Service); part.Database.Service == service {
			step.Step = sourceSteps[part.Method]
		}
	}
	return step
}

// loadedName is the name under which the copy's sandbox hands over a volume of a database that has loaded its dump.
func loadedName(part copiedPart) string { return part.Name + ".loaded" }

// runDatabasesOfCopy lets the copy's own images create the databases of the parts that have a method, and has those take a step.
func (f *fill) runDatabasesOfCopy(ctx context.Context, w verify.Workbench, method previews.Method, step drill.Stage) error {
	o := drill.NewOrder(f.state, f.System)
	add := func(r state.InstanceSpec) (*drill.Member, error) {
		i := slices.IndexFunc(o.Members, func(m drill.Member) bool { return m.Spec.Service == r.Service })
		if i >= 0 {
			return &o.Members[i], nil
		}
		m, err := f.newMember(ctx, f.state, r, f.Secrets)
		o.Add(m)
		return &o.Members[len(o.Members)-1], err
	}
	// A database can have files only in a volume whose part says so, because no other is handed over.
	loaded := map[string]string{} // by the copy's service
	for _, part := range f.parts {
		if holder, _ := f.holderOf(part); len(part.Servers) > 0 && step == drill.Loading {
			loaded[holder.Service] = loadedName(part)
		}
	}
	for _, part := range f.parts {
		if part.Method != method {
			continue
		}
		o.Timeout += time.Duration(f.snapshots[part.Holder.Service].Size>>20) * time.Second
		server, _ := f.databaseOf(part)
		var earlier []string
		for _, r := range append(f.volumesOf(server), server) {
			m, err := add(r)
			if err != nil {
				return err
			}
			if r.Service == server.Service {
				m.After, m.Database = append(m.After, earlier...), drill.DatabaseStep{Step: step, Engine: part.Database.Engine, Name: r.Service, Volumes: state.SortedKeys(loaded)}
			}
			earlier, m.Yields = append(earlier, r.Service), loaded[r.Service]
		}
	}
	if len(o.Members) == 0 {
		return nil
	}
	if err := w.Run(ctx, o); err != nil {
		return &api.Error{Code: api.CodeFailed, Message: "nothing was copied: the copy's own database failed: " + err.Error(), Hint: hintForDatabase(err)}
	}
	return nil
}

func hintForDatabase(err error) string {
	if database.IsOtherDatabase(err.Error()) {
		return "Give the copy the same POSTGRES_DB, MARIADB_DATABASE or MYSQL_DATABASE as its source."
	}
	return "Check that the copy has all the variables that its database needs: see --env-file."
}

func (f *fill) volumesOf(server state.InstanceSpec) []state.InstanceSpec {
	return slices.DeleteFunc(slices.Clone(f.deployment.plan.Added), func(r state.InstanceSpec) bool {
		return r.Spec.Type != types.Volume || !slices.Contains(server.DependsOn, r.Key) && !slices.Contains(server.DependsOn, r.Place())
	})
}

// newMember fetches the packages of an instance, and returns it with its secrets. given has those that State does not have yet.
func (n *Restorer) newMember(ctx context.Context, s *state.State, r state.InstanceSpec, given map[string][]byte) (drill.Member, error) {
	m := drill.NewMember(s, r)
	for _, tree := range r.Spec.Packages() {
		if err := n.Deployer.Content.Fetch(ctx, tree); err != nil {
			return m, err
		}
	}
	keys, err := n.ManagersKeys(s.Cluster)
	if err != nil {
		return m, err
	}
	stored := r
	stored.Spec.Secrets = maps.Clone(r.Spec.Secrets)
	maps.DeleteFunc(stored.Spec.Secrets, func(name string, _ uint64) bool { return given[name] != nil })
	if m.Secrets, err = secrets.ValuesOf(s, keys, stored); err != nil {
		return m, err
	}
	for name := range r.Spec.Secrets {
		if value := given[name]; value != nil {
			m.Secrets[name] = value
		}
	}
	return m, nil
}

func (f *fill) store(ctx context.Context, w verify.Workbench, part copiedPart) (state.Snapshot, error) {
	holder, _ := f.holderOf(part)
	from, dir := f.snapshots[part.Holder.Service], w.Files(part.Name)
	snap := state.Snapshot{System: f.System, Service: holder.Service, Container: holder.Container, Type: holder.Spec.Type, Node: f.Cluster.Self, At: time.Now().UTC(),
		Why: fmt.Sprintf("copied from system %s (%s)", f.CopyOf, part.Method)}
	isHostPath := part.Holder.Spec.HostPath != "" && !part.Holder.IsImageServer()
	var err error
	switch isOfSnapshot := part.Method == previews.AsFiles && !part.IsFromSandbox(); {
	case isOfSnapshot && !isHostPath:
		return f.States.ImportSnapshot(ctx, snap, from, volumes.OwnersFor(holder))
	case isOfSnapshot:
		err = f.States.UnpackInto(ctx, from, dir)
	case !part.IsFromSandbox():
		isHostPath = false
	}
	if err == nil && isHostPath {
		owners := volumes.OwnersIn(f.state, part.Holder.InstanceSpec)
		err = statedir.Reown(dir, func(o statedir.Owner) statedir.Owner {
			return statedir.Owner{UID: owners.InVolume(o.UID), GID: owners.InVolume(o.GID)}
		})
	}
	if err == nil {
		err = addMissingFiles(dir, w.Files(loadedName(part)))
	}
	if err == nil {
		err = os.MkdirAll(dir, 0o755) // the copy has no database that could have written here
	}
	if err != nil {
		return snap, err
	}
	snap, err = f.States.ImportDir(ctx, snap, dir)
	return snap, errors.Join(err, statedir.Remove(dir))
}

// addMissingFiles moves into dir the files that only from has. Either may be missing. It follows no symbolic link, and nothing else may use the two.
func addMissingFiles(dir, from string) error {
	added, err := os.Lstat(from)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	switch present, err := os.Lstat(dir); {
	case errors.Is(err, fs.ErrNotExist):
		return os.Rename(from, dir)
	case err != nil || !present.IsDir() || !added.IsDir():
		return err
	}
	entries, err := os.ReadDir(from)
	for _, e := range entries {
		err = errors.Join(err, addMissingFiles(filepath.Join(dir, e.Name()), filepath.Join(from, e.Name())))
	}
	return err
}
