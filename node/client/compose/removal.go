package compose

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/isonomia-mesh/isonomia/activate/image/volumes"
	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/api/message/label"
)

// This file decides what the command down removes and deletes. It follows docker compose down, which never deletes a mounted directory or an external
// volume, although here both are volumes like any other.

// Down is a request to remove services of a deployed project.
type Down struct {
	// Files is the project on this machine. If it is nil, the command is about the whole system.
	Files *Project
	// History has the system's deployments, beginning with the last one. Only Volumes needs the earlier ones, whose data may still be there.
	History []*Deployed
	// Named are the services, volumes and mounts on the command line, as typed.
	Named                  []string
	Volumes, RemoveOrphans bool
	// OnlyAnonymous limits Volumes to the anonymous volumes, as in the command rm.
	OnlyAnonymous bool
}

// Removal is what a Down does. It uses the names of the model.
type Removal struct {
	Undeploy []string
	// Delete names the services whose data is deleted. Shared and Anonymous say the same for people: the shared volumes, and the containers whose
	// anonymous volumes go.
	Delete, Shared, Anonymous []string
	// Orphans are not in the files, and Disabled are in profiles that are not enabled. Both keep running.
	Orphans, Disabled []string
	// Kept has the volumes that stay in spite of Down.Volumes, each with the reason.
	Kept map[string]KeptBecause
	// KeepsSystem is set for rm and up --renew-anon-volumes, which must not end a temporary system even if they remove its last container.
	KeepsSystem bool
}

// KeptBecause is the reason why down --volumes keeps the data of a volume.
type KeptBecause string

// The reasons for which a volume is kept.
const (
	KeptProjectPath    KeptBecause = "it is part of the project"
	KeptFormerHostPath KeptBecause = "it takes the place of a host path"
	KeptExternal       KeptBecause = "it is external"
	KeptInUse          KeptBecause = "a container that keeps running uses it"
	KeptForCommand     KeptBecause = "a one-off command uses it"
	KeptUnknown        KeptBecause = "it may be external"
)

type remover struct {
	Down
	Removal
	labels   map[string]string
	deployed []*config.Service          // the services of the last model that have not been removed yet
	known    map[string]*config.Service // the newest definition of each service in the history
	stored   map[*Deployed]*Project
}

// Plan returns what the command does. Its error is an *api.Error.
func (d Down) Plan(ctx context.Context) (Removal, error) {
	if d.Volumes && !d.OnlyAnonymous && len(d.Named) == 0 && d.isPreview() { // the branch that is checked out may lack some of its services
		d.Files = nil
	}
	r := &remover{Down: d, labels: d.History[0].Labels, known: map[string]*config.Service{}, stored: map[*Deployed]*Project{}}
	r.Kept, r.KeepsSystem = map[string]KeptBecause{}, d.OnlyAnonymous
	if err := r.readHistory(); err != nil {
		return Removal{}, err
	}
	containers, stores, err := r.resolveNames()
	if err != nil {
		return Removal{}, err
	}
	if len(d.Named) == 0 {
		containers = r.containersOfFiles()
	}
	r.removeContainers(containers, stores)
	if d.Volumes {
		if err := r.deleteData(ctx, containers, stores); err != nil {
			return Removal{}, err
		}
	}
	r.removeStores(stores)
	return r.Removal, nil
}

func (r *remover) readHistory() error {
	last := r.History[0]
	for _, d := range slices.Backward(r.History) {
		m, diags := d.config()
		if diags.HasErrors() && d == last {
			return &api.Error{Code: api.CodeInvalidModel, Message: "the deployed model cannot be read: " + diags.Error(), Hint: "To remove all services: isonomia undeploy"}
		} else if diags.HasErrors() {
			continue
		}
		for _, s := range m.Services {
			r.known[s.Name] = s
			isGone := last.Down || slices.Contains(last.Undeployed, s.Name)
			if d == last && !isGone && !s.IsMirror() {
				r.deployed = append(r.deployed, s)
			}
		}
	}
	return nil
}

// resolveNames sorts the names on the command line into containers, and volumes or mounts. A bare name means a volume only with --volumes,
// and if no kept deployment has a service of that name, because repeating "down -v db" must not delete the volume db.
func (r *remover) resolveNames() (containers, stores []string, _ error) {
	labels := label.Set{Compose: true, Services: r.labels}
	isService := func(name string) bool {
		knowsHistory := r.Volumes && !r.OnlyAnonymous
		return !knowsHistory || r.known[name] != nil || r.Files != nil && r.Files.declaresService(name)
	}
	for _, typed := range r.Named {
		name := labels.Resolve(typed, isService)
		switch s := r.known[name]; {
		case s != nil && s.HasImage() || r.Files != nil && r.Files.declaresService(name):
			containers = append(containers, name)
		case s != nil && s.HostPath != "":
			return nil, nil, &api.Error{Code: api.CodeUsage, Where: typed, Message: "down never removes or deletes the host path " + s.HostPath,
				Hint: "Delete the files on the node yourself. To take the path out of backups, use x-isonomia: {host_paths: {" + s.HostPath + ": skip}}."}
		case s != nil || labels.IsStorage(name) || slices.Contains(r.allVolumes(), name):
			stores = append(stores, name)
		default:
			return nil, nil, &api.Error{Code: api.CodeNotFound, Where: typed, Message: "the project has no service, volume or mount " + typed,
				Hint: cmp.Or(config.Suggestion(typed, state.SortedKeys(r.known)), "See isonomia status.")}
		}
	}
	return containers, stores, nil
}

// isPreview reports whether the system is a copy, or expires. None of its data is then a user's own directory or an external volume.
func (d Down) isPreview() bool { return d.History[0].Source != nil || d.History[0].IsTemporary }

// containersOfFiles returns the containers that the command is about if it names none.
func (r *remover) containersOfFiles() (names []string) {
	for _, name := range state.SortedKeys(r.known) {
		if r.known[name].HasImage() && r.Files == nil {
			names = append(names, name)
		}
	}
	if r.Files != nil {
		for _, s := range r.Files.enabledServices() {
			names = append(names, toValidModelName(s.Name))
		}
	}
	return names
}

// removeContainers undeploys the given containers, the orphans if that was asked for, and the containers that mount a volume which is to be deleted.
func (r *remover) removeContainers(containers, stores []string) {
	for _, s := range r.deployed {
		isOrphan := r.Files != nil && !r.Files.declaresService(s.Name)
		mountsNamed := slices.ContainsFunc(mountedVolumes(s), func(v string) bool { return slices.Contains(stores, v) })
		switch {
		case !s.HasImage():
		case slices.Contains(containers, s.Name), isOrphan && r.RemoveOrphans, !isOrphan && r.Volumes && mountsNamed:
			r.Undeploy = append(r.Undeploy, s.Name)
		case len(r.Named) > 0:
		case isOrphan:
			r.Orphans = append(r.Orphans, s.Name)
		default:
			r.Disabled = append(r.Disabled, s.Name)
		}
	}
}

// removeStores undeploys the volumes and mounts that are named or deleted. Without names it undeploys all that no remaining container needs.
func (r *remover) removeStores(named []string) {
	for _, s := range r.deployed {
		if !s.HasImage() && (slices.Contains(named, s.Name) || slices.Contains(r.Delete, s.Name) || (len(r.Named) == 0 || s.HostPath != "") && !r.isNeeded(s.Name)) {
			r.Undeploy = append(r.Undeploy, s.Name)
		}
	}
}

// isNeededByCommand reports whether a one-off command that keeps running mounts a volume. As in Docker, those end only with the orphans.
func (r *remover) isNeededByCommand(store string) bool {
	endsOneOffs := len(r.Named) == 0 && (r.RemoveOrphans || r.Files == nil)
	return !endsOneOffs && slices.Contains(r.History[0].OneOffVolumes, store)
}

// isNeeded reports whether a container that keeps running mounts a volume or package.
func (r *remover) isNeeded(store string) bool {
	return r.isNeededByCommand(store) || slices.ContainsFunc(r.deployed, func(s *config.Service) bool {
		needs := slices.Concat(slices.Collect(maps.Values(s.DependsOn)), s.Uses, mountedVolumes(s))
		writesPath := s.Run != nil && r.known[store] != nil && s.Run.Launch.WritesHostPath(r.known[store].HostPath)
		return s.HasImage() && !slices.Contains(r.Undeploy, s.Name) && (slices.Contains(needs, store) || writesPath)
	})
}

func mountedVolumes(s *config.Service) (names []string) {
	for _, b := range s.Binds() {
		if b.Shared != "" {
			names = append(names, b.Shared)
		}
	}
	return names
}

// deleteData chooses the data to delete: the anonymous volumes of the containers, and either the named volumes or else those of the containers.
func (r *remover) deleteData(ctx context.Context, containers, named []string) error {
	for _, name := range containers {
		if s := r.known[name]; s != nil && s.HasImage() && s.DataVolume() == "" { // a replicated server's own data is that of the volume that it mounts
			r.Delete = append(r.Delete, name)
			if s.State != nil {
				r.Anonymous = append(r.Anonymous, name)
			}
		}
	}
	for _, volume := range r.allVolumes() {
		if volumes.IsAnonymousName(volume) && len(containers) > 0 && r.isVolumeOf(containers, volume) {
			r.deleteVolume(volume)
			continue
		}
		if r.OnlyAnonymous || len(named) > 0 && !slices.Contains(named, volume) || len(named) == 0 && !r.isVolumeOf(containers, volume) {
			continue
		}
		why := KeptBecause("")
		if len(named) == 0 {
			why = r.whyKept(ctx, volume)
		} else if r.isNeededByCommand(volume) {
			return &api.Error{Code: api.CodeConflict, Message: label.Set{Services: r.labels}.Of(volume) + " is used by a one-off command",
				Hint: "Wait for that command, or end it with isonomia kill --one-off."}
		} else if r.isNeeded(volume) {
			return &api.Error{Code: api.CodeConflict, Message: label.Set{Services: r.labels}.Of(volume) + " is used by a service of other Compose files",
				Hint: "Name that service too, or add --remove-orphans."}
		}
		switch {
		case why == KeptUnknown && r.History[0].service(volume) != nil:
			return &api.Error{Code: api.CodeConflict, Message: "the cluster does not have the Compose file that says whether " + label.Set{Services: r.labels}.Of(volume) + " is external",
				Hint: "Give the Compose file with -f, or name the volumes to delete, as in: isonomia down --volumes " + volume}
		case why != "":
			r.Kept[volume] = why
		default:
			r.deleteVolume(volume)
		}
	}
	return nil
}

// deleteVolume deletes the data of a volume, which may be in the replicated server that mounts it.
func (r *remover) deleteVolume(volume string) {
	r.Shared, r.Delete = append(r.Shared, volume), append(r.Delete, volume)
	for _, name := range state.SortedKeys(r.known) {
		if name != volume && r.known[name].DataVolume() == volume {
			r.Delete = append(r.Delete, name)
		}
	}
}

func (r *remover) allVolumes() []string {
	names := map[string]bool{}
	for _, s := range r.known {
		if s.DataVolume() != "" && s.HostPath == "" {
			names[s.DataVolume()] = true
		}
	}
	for name, written := range r.labels { // data stays for longer than its deployment is in the history
		if r.known[name] == nil && strings.HasPrefix(written, label.Volume("")) {
			names[name] = true
		}
	}
	return state.SortedKeys(names)
}

// isVolumeOf reports whether one of the containers mounts a volume. For a named volume, the files decide that.
func (r *remover) isVolumeOf(containers []string, volume string) bool {
	if r.Files == nil && len(r.Named) == 0 {
		return true
	}
	if r.Files == nil || !strings.HasPrefix(volume, namedVolumePrefix) {
		return slices.ContainsFunc(containers, func(name string) bool {
			return r.known[name] != nil && slices.Contains(mountedVolumes(r.known[name]), volume)
		})
	}
	key, _ := r.Files.volumeKey(volume, r.labels[volume])
	mountsIt := func(v types.ServiceVolumeConfig) bool {
		return v.Type == types.VolumeTypeVolume && v.Source == key && key != ""
	}
	return slices.ContainsFunc(r.Files.enabledServices(), func(s types.ServiceConfig) bool {
		return slices.Contains(containers, toValidModelName(s.Name)) && slices.ContainsFunc(s.Volumes, mountsIt)
	})
}

// whyKept returns why a volume is deleted only if it is named, or "". It is external if either the files here or the deployed ones say so: under
// Docker, removing that key would make the name refer to another volume.
func (r *remover) whyKept(ctx context.Context, volume string) KeptBecause {
	if r.isPreview() {
		return ""
	}
	if volumes.IsFormerHostPath(volume) {
		return KeptFormerHostPath
	}
	if !strings.HasPrefix(volume, namedVolumePrefix) {
		return KeptProjectPath
	}
	declared := false
	for _, p := range []*Project{r.Files, r.storedProjectWith(ctx, volume)} {
		key, ok := p.volumeKey(volume, r.labels[volume])
		if declared = declared || ok; ok && bool(p.spec.Volumes[key].External) {
			return KeptExternal
		}
	}
	switch {
	case !declared:
		return KeptUnknown
	case r.isNeededByCommand(volume):
		return KeptForCommand
	case r.isNeeded(volume):
		return KeptInUse
	}
	return ""
}

// storedProjectWith returns the newest project in the history whose files declare a volume, or nil.
func (r *remover) storedProjectWith(ctx context.Context, volume string) *Project {
	for _, d := range r.History {
		if _, loaded := r.stored[d]; !loaded {
			r.stored[d] = loadWholeStored(ctx, *d)
		}
		if _, ok := r.stored[d].volumeKey(volume, r.labels[volume]); ok {
			return r.stored[d]
		}
	}
	return nil
}

// loadWholeStored returns nil if the cluster does not have the files of a deployment.
func loadWholeStored(ctx context.Context, d Deployed) *Project {
	if d.Project != nil && d.Whole != nil {
		d.Project, _ = d.Whole() // after an error the files count as missing, and then nothing is deleted on their word
		d.Whole = nil
	}
	if d.Project == nil {
		return nil
	}
	return LoadStored(ctx, Options{Deployed: &d})
}

// volumeKey returns the key under which the files declare the volume with the given name and label in the model. p may be nil.
func (p *Project) volumeKey(volume, written string) (key string, ok bool) {
	if p == nil || p.spec == nil {
		return "", false
	}
	for _, key := range p.spec.VolumeNames() {
		if written == label.Volume(key) || written == "" && volume == toValidModelName(namedVolumePrefix+key) {
			return key, true
		}
	}
	return "", false
}

// LoadErrors returns the errors that kept the files from being read at all. A project that merely cannot be deployed has none.
func (p *Project) LoadErrors() config.Diagnostics {
	if p.spec != nil {
		return nil
	}
	return p.Translate(nil).Failures()
}

func (p *Project) enabledServices() []types.ServiceConfig {
	return slices.Concat(slices.Collect(maps.Values(p.spec.Services)), p.scaledToZero)
}

// Enables reports whether the files have a service in an enabled profile. name is its name in the model.
func (p *Project) Enables(name string) bool { return slices.Contains(p.EnabledServices(), name) }

// EnabledServices returns the model's names of the services for which Enables is true.
func (p *Project) EnabledServices() (names []string) {
	for _, s := range p.enabledServices() {
		names = append(names, toValidModelName(s.Name))
	}
	return names
}

// DeclaresService is declaresService for other packages.
func (p *Project) DeclaresService(name string) bool { return p.declaresService(name) }

// declaresService reports whether the files have a service, in whatever profile. name is its name in the model.
func (p *Project) declaresService(name string) bool {
	isIt := func(written string) bool { return toValidModelName(written) == name }
	return slices.Contains(p.withoutReplicas, name) || slices.ContainsFunc(state.SortedKeys(p.spec.AllServices()), isIt)
}
