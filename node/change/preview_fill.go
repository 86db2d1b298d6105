package change

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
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
	case part.Method != previews.AsDump && (holder.Spec.Type == types.Process) != (part.Holder.Spec.Type == types.Process):
		return fmt.Errorf("%s keeps it in another form", f.CopyOf)
	}
	return nil
}

// copyAll returns the snapshots of the copy, by volume. They are in this node's store, and not in the catalogue.
func (f *fill) copyAll(ctx context.Context) (made map[string]state.Snapshot, err error) {
	var need int64
	for _, part := range f.plan.Needed(f.wanted()) {
		if part.Method != previews.AsFiles || part.Holder.Spec.HostPath != "" {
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
	err = f.Agent.Verifier.WithWorkbench(ctx, need, tell, func(ctx context.Context, w verify.Workbench) error {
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
		m, err := f.newMember(ctx, r, nil)
		if err != nil {
			return f.sourceError(err)
		}
		m.After, m.Anonymise = f.plan.Prerequisites(r), f.plan.Commands[r.Service]
		if m.Snapshot = f.snapshots[r.Service]; m.Snapshot.ID != "" {
			m.Keys = f.Deployer.Vault.All(r.CustodyKey())
		}
		for _, part := range f.parts {
			if step := sourceSteps[part.Method]; step != "" && part.Database.Service == r.Service {
				m.Database = drill.DatabaseStep{Step: step, Engine: part.Database.Engine, Name: part.Name}
			}
			if part.Holder.Service == r.Service && (part.Method == previews.AsAnonymisedFiles || part.Method == previews.WithOwnLogins) {
				m.Yields = part.Name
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

var sourceSteps = map[previews.Method]drill.Stage{previews.AsDump: drill.Dumping, previews.WithOwnLogins: drill.SettingLogins}

// runDatabasesOfCopy lets the copy's own images create the databases of the parts that have a method, and has those take a step.
func (f *fill) runDatabasesOfCopy(ctx context.Context, w verify.Workbench, method previews.Method, step drill.Stage) error {
	o := drill.NewOrder(f.state, f.System)
	add := func(r state.InstanceSpec) (*drill.Member, error) {
		i := slices.IndexFunc(o.Members, func(m drill.Member) bool { return m.Spec.Service == r.Service })
		if i >= 0 {
			return &o.Members[i], nil
		}
		m, err := f.newMember(ctx, r, f.Secrets)
		o.Add(m)
		return &o.Members[len(o.Members)-1], err
	}
	for _, part := range f.parts {
		if part.Method != method {
			continue
		}
		o.Timeout += time.Duration(f.snapshots[part.Holder.Service].Size>>20) * time.Second
		holder, _ := f.holderOf(part)
		server, _ := f.databaseOf(part)
		var earlier []string
		for _, r := range append(f.volumesOf(server), server) {
			m, err := add(r)
			if err != nil {
				return err
			}
			if r.Service == server.Service {
				m.After, m.Database = append(m.After, earlier...), drill.DatabaseStep{Step: step, Engine: part.Database.Engine, Name: part.Name}
			}
			earlier = append(earlier, r.Service)
			if r.Service == holder.Service && step == drill.Loading {
				m.Yields = part.Name
			}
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
func (f *fill) newMember(ctx context.Context, r state.InstanceSpec, given map[string][]byte) (drill.Member, error) {
	m := drill.NewMember(f.state, r)
	for _, tree := range r.Spec.Packages() {
		if err := f.Deployer.Content.Fetch(ctx, tree); err != nil {
			return m, err
		}
	}
	keys, err := f.ManagersKeys(f.state.Cluster)
	if err != nil {
		return m, err
	}
	stored := r
	stored.Spec.Secrets = maps.Clone(r.Spec.Secrets)
	maps.DeleteFunc(stored.Spec.Secrets, func(name string, _ uint64) bool { return given[name] != nil })
	if m.Secrets, err = secrets.ValuesOf(f.state, keys, stored); err != nil {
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
	isHostPath := part.Holder.Spec.HostPath != "" && part.Method != previews.AsDump && !part.Holder.IsImageServer()
	if part.Method == previews.AsFiles && !isHostPath {
		return f.States.ImportSnapshot(ctx, snap, from, volumes.OwnersFor(holder))
	}
	if part.Method == previews.AsFiles {
		if err := f.States.UnpackInto(ctx, from, dir); err != nil {
			return snap, err
		}
	}
	if isHostPath {
		owners := volumes.OwnersIn(f.state, part.Holder.InstanceSpec)
		if err := statedir.Reown(dir, func(o statedir.Owner) statedir.Owner {
			return statedir.Owner{UID: owners.InVolume(o.UID), GID: owners.InVolume(o.GID)}
		}); err != nil {
			return snap, err
		}
	}
	snap, err := f.States.ImportDir(ctx, snap, dir)
	return snap, errors.Join(err, statedir.Remove(dir))
}
