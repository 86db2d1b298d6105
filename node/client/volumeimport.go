package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"github.com/isonomia-mesh/isonomia/activate/image/intake"
	"github.com/isonomia-mesh/isonomia/internal/text/units"
	"github.com/isonomia-mesh/isonomia/internal/text/words"
	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/timelines"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/api/message/label"
	"github.com/isonomia-mesh/isonomia/node/client/compose"
)

const dockerVolumePrefix = "docker:"

// parseImportSources parses DeployOptions.Imports, and returns each source by the name of its volume's service.
func (p *preparation) parseImportSources(m *config.Model, labels label.Set) (map[string]string, error) {
	var volumes []string
	for _, svc := range m.Services {
		if svc.DataVolume() != "" {
			volumes = append(volumes, svc.DataVolume())
		}
	}
	all := map[string]string{}
	for _, arg := range p.Imports {
		volume, source, _ := strings.Cut(arg, "=")
		if !slices.Contains(volumes, volume) {
			volume = labels.Find(volume)
		}
		if source == "" || all[volume] != "" || !slices.Contains(volumes, volume) {
			return nil, usagef("the volumes are: "+cmp.Or(strings.Join(volumes, ", "), "none"), "--import %q: write VOLUME=SOURCE, and give each volume only once", arg)
		}
		all[volume] = source
	}
	return all, nil
}

// volumeImport is local data that becomes the initial content of a volume.
type volumeImport struct {
	compose.Data
	service string
	holder  *config.Service // the volume's service, or the database server that holds the volume's data
	survey  intake.Survey

	isGiven     bool // --import names the volume
	standing    timelines.Standing
	wasImported bool // the volume is deployed, and its data began with an import

	// The remaining fields are for a volume that takes the place of a host path.
	onNode      *api.HostPathCopy // the files, if they come from a node
	writers     []string          // the deployed services that write to the host path
	needsChoice bool              // the files may not be the project's present data, so the user must ask for them
}

func (v volumeImport) fromDockerVolume(ctx context.Context, name string) volumeImport {
	v.Data = compose.Data{Docker: name, Dir: compose.DockerVolume(ctx, name), Shown: "Docker's volume " + name, External: v.External}
	return v
}

// importVolumeData uploads local data for the volumes that have none yet, and adds it to the request. A dry run only inspects the data.
func (p *preparation) importVolumeData(ctx context.Context, m *config.Model) error {
	p.hostPathImports = nil
	all, err := p.chooseVolumeImports(ctx, m)
	if p.change.Request.Imports = nil; err != nil || len(all) == 0 {
		return err
	}
	p.change.Request.Imports = map[string]string{}
	for i := range all { // inspect all sources first, so that a rejected one does not waste the uploads before it
		v := &all[i]
		if v.onNode == nil && len(v.writers) > 0 { // only this command could copy the files, and nobody would start the services again if it died
			return &api.Error{Code: api.CodeConflict, Message: fmt.Sprintf("nothing was changed: %s may be out of date while %s can write to %s", v.Shown, strings.Join(v.writers, ", "), v.HostPath.Path),
				Hint: fmt.Sprintf("First run isonomia stop %s. Or leave out --import, so that the cluster copies the files from their node.", strings.Join(v.writers, " "))}
		}
		switch err := p.inspectVolumeImport(ctx, v); {
		case errors.Is(err, intake.ErrInUse) && p.DryRun:
			p.change.Warnings = append(p.change.Warnings, fmt.Sprintf("a deploy would not import %s now: %v", v.Shown, err))
		case err != nil:
			return v.wrapError(err)
		default:
			name := cmp.Or(p.change.Request.Labels[v.service], v.service)
			source := v.Shown
			if name == label.Mount(source) {
				source = "a copy of that directory"
			}
			p.showNotef("%s gets %s: %s.", words.OneLine(name), words.OneLine(source), units.Bytes(v.survey.Bytes))
		}
		if len(v.writers) > 0 {
			p.change.Notes = append(p.change.Notes, fmt.Sprintf("to copy %s, the cluster first stops %s. The old files stay where they are", v.Shown, strings.Join(v.writers, ", ")))
		}
		if !p.packaged[v.service] {
			p.change.Request.Imports[v.service] = timelines.ComingImport
		}
	}
	if p.DryRun {
		return nil
	}
	for _, v := range all {
		if p.packaged[v.service] {
			continue
		}
		if v.onNode != nil {
			p.hostPathImports = append(p.hostPathImports, api.HostPathImport{Volume: v.service, Service: v.holder.Name, Server: v.holder.Replicates(), Node: v.onNode.Node, Path: v.HostPath.Path})
			continue
		}
		if p.change.Request.Imports[v.service], err = p.uploadVolumeImport(ctx, v); err != nil {
			return v.wrapError(err)
		}
	}
	return nil
}

// chooseVolumeImports returns the data to import. It fails if an import would have no effect, or if a volume would start empty beside its data.
func (p *preparation) chooseVolumeImports(ctx context.Context, m *config.Model) ([]volumeImport, error) {
	if p.FromDocker && p.project == nil {
		return nil, usagef("for an HCL model, use --import", "--from-docker needs a Compose file")
	}
	found, err := p.findLocalData(ctx, m)
	if err != nil {
		return nil, err
	}
	choice, err := chooseImports(found, p.FromDocker)
	if err != nil {
		return nil, err
	}
	p.change.Notes = slices.Concat(p.change.Notes, choice.notes, p.hostPaths.notesOnEmptyVolumes())
	if err := p.settleUndecidedData(&choice); err != nil {
		return nil, err
	}
	p.change.ReplacesData = nil
	for _, v := range choice.chosen {
		if v.standing == timelines.VolumeKept {
			p.change.ReplacesData = append(p.change.ReplacesData, v.service)
		}
	}
	return choice.chosen, nil
}

// findLocalData looks on this machine for the data of the volumes that might get an import.
func (p *preparation) findLocalData(ctx context.Context, m *config.Model) (found localData, err error) {
	given, err := p.parseImportSources(m, label.Set{Services: p.change.Request.Labels})
	if err != nil {
		return found, err
	}
	project := cmp.Or(p.model.Compose, &compose.Model{})
	if err := checkAllUsersSwitch(m, project); err != nil {
		return found, err
	}
	anonymous := sync.OnceValue(func() map[compose.MountPoint]string { return p.project.DockerAnonymousVolumes(ctx) })
	for _, at := range project.NewAnonymousVolumes() {
		if p.source == nil && anonymous()[at] != "" {
			found.anonymous = append(found.anonymous, at)
		}
	}
	names := slices.Compact(slices.Sorted(slices.Values(append(state.SortedKeys(given), state.SortedKeys(project.Data)...))))
	if len(names) == 0 {
		return found, nil
	}
	has, err := p.API.Volumes(ctx, p.change.Request.System)
	if err != nil {
		return found, err
	}
	for _, name := range names {
		v := volumeImport{Data: project.Data[name], service: name, holder: m.VolumeHolder(name), isGiven: given[name] != "",
			standing: timelines.Standing(has.Standings[name]), wasImported: slices.Contains(has.Imported, name)}
		switch isOutdated := v.standing == timelines.VolumeKept && v.HostPath.WasMounted; {
		case p.source != nil && !v.isGiven && (p.withoutLocalFiles[name] || v.Docker != "" || v.HostPath.Path != ""): // what is on this machine belongs to the source
		case v.standing.HasData() && !isOutdated && !v.isGiven && !p.FromDocker:
		case v.HostPath.Path == "" || strings.HasPrefix(given[name], dockerVolumePrefix) || v.standing == timelines.VolumeDeployed:
			found.volumes = append(found.volumes, v.locateLocalData(ctx, given[name], anonymous))
		default:
			if v, err = p.locateHostPathData(v, given[name]); err != nil {
				return found, err
			}
			found.volumes = append(found.volumes, v)
		}
	}
	return found, nil
}

// locateLocalData returns v with Dir set to the data's local path, or empty if there is no data. source is the value of --import, if any.
func (v volumeImport) locateLocalData(ctx context.Context, source string, anonymous func() map[compose.MountPoint]string) volumeImport {
	if name, ok := strings.CutPrefix(source, dockerVolumePrefix); ok {
		return v.fromDockerVolume(ctx, cmp.Or(name, v.Docker))
	}
	if path, _ := filepath.Abs(source); source != "" && path != v.Dir {
		v.Data = compose.Data{Dir: path, Shown: source, ForUser: v.ForUser}
	}
	if v.Docker == "" {
		return v
	}
	named := v.fromDockerVolume(ctx, v.Docker)
	for _, at := range v.Mounts {
		if named.Dir == "" && !v.External && anonymous()[at] != "" { // the volume has got its name since Docker created the container
			return v.fromDockerVolume(ctx, anonymous()[at])
		}
	}
	return named
}

// settleUndecidedData lets the user choose whether to import the data that Docker has. --yes is no choice: on a server those volumes hold the
// site's data, and on a laptop test data.
func (p *preparation) settleUndecidedData(choice *importChoice) error {
	if len(choice.offered)+len(choice.anonymous) == 0 {
		return nil
	}
	situation, choices := choice.describeUndecided()
	switch {
	case p.StartEmpty:
		p.change.Notes = append(p.change.Notes, situation+". That data is not copied")
		return nil
	case p.DryRun:
		p.change.Warnings = append(p.change.Warnings, situation+". A deployment needs a choice: "+choices)
		return nil
	case p.Confirm == nil:
		return usagef(choices, "nothing was changed: %s", situation)
	}
	p.showNotef("%s.", words.OneLine(situation))
	if len(choice.anonymous) == 0 {
		err := p.Confirm("Start with a copy of that data?")
		if err == nil {
			choice.chosen = append(choice.chosen, choice.offered...)
		}
		if api.CodeOf(err) != api.CodeAborted {
			return err
		}
	}
	err := p.Confirm("Start without that data?")
	if api.CodeOf(err) == api.CodeAborted {
		return &api.Error{Code: api.CodeAborted, Message: "nothing was changed: you did not confirm", Hint: choices}
	}
	return err
}

func (p *preparation) inspectVolumeImport(ctx context.Context, v *volumeImport) (err error) {
	if v.onNode != nil {
		return v.takeSurveyOfNode()
	}
	if users := compose.DockerUsers(ctx, cmp.Or(v.Docker, v.Dir)); len(users) > 0 {
		return fmt.Errorf("%w: Docker runs %s", intake.ErrInUse, strings.Join(users, ", "))
	}
	source := intake.Source{Path: v.Dir, ForUser: v.ForUser}
	if v.HostPath.IsFile {
		file, err := filepath.EvalSymlinks(v.Dir)
		if err != nil {
			return err
		}
		source.Path, source.Only, source.As = filepath.Dir(file), filepath.Base(file), filepath.Base(v.HostPath.Path)
	}
	if v.Source != nil {
		files, err := v.Source()
		if source.Skip = files.Skip; err != nil {
			return err
		}
	}
	if v.survey, err = source.Survey(ctx); err != nil || v.survey.Bytes > 0 || v.Docker == "" {
		return err
	}
	const elsewhere = "The volume's data may be on a file system that Docker mounts only for a container, or in an anonymous volume that is mounted below it"
	if v.External {
		return &api.Error{Code: api.CodeConflict, Message: "the volume is empty", Hint: fmt.Sprintf("%s. Specify the directory that contains the data, or an empty directory: --import %s=PATH.", elsewhere, v.service)}
	}
	p.change.Notes = append(p.change.Notes, v.Shown+" is empty. "+elsewhere)
	return nil
}

func (v volumeImport) wrapError(err error) error {
	e := &api.Error{Code: api.CodeFailed, Message: err.Error()}
	switch {
	case errors.Is(err, context.Canceled):
		return err
	case errors.As(err, &e):
	case errors.Is(err, intake.ErrInUse):
		e.Code, e.Hint = api.CodeConflict, "Stop the containers or programs that use the data, for example with docker compose stop, and deploy again."
	case errors.Is(err, intake.ErrOwner):
		e.Hint = "If rootless containers wrote the data, run this command under rootlesskit or podman unshare."
	case errors.Is(err, fs.ErrPermission):
		e.Hint = "Run this one deployment as root, so that the data can be read."
	case errors.Is(err, fs.ErrNotExist):
		e.Code, e.Message = api.CodeNotFound, "it is not on this machine"
		e.Hint = fmt.Sprintf("Deploy as root on the machine that has the data, or specify a directory or a tar archive: --import %s=PATH.", v.service)
	}
	return &api.Error{Code: e.Code, Message: fmt.Sprintf("import %s: %s", v.Shown, e.Message), Hint: e.Hint}
}
