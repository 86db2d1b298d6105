package client

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"github.com/isonomia-mesh/isonomia/activate/image/intake"
	"github.com/isonomia-mesh/isonomia/internal/text/shellword"
	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/rights"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/timelines"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/client/compose"
)

// This file finds the files of the host paths that volumes_below turns into volumes, on a node or on this machine. The cluster itself imports
// those of a node, as the first part of the deployment.

// nodeSourcePrefix begins a source of --import that names the node with the files.
const nodeSourcePrefix = "node:"

// hostPathFinder asks the cluster about host paths, once for each. It implements compose.HostPathFinder.
type hostPathFinder struct {
	find    func(paths []string) ([]api.HostPathData, error)
	volumes func() (api.Volumes, error)
	imports []string // DeployOptions.Imports

	found map[string]api.HostPathData
	empty []api.HostPathData // the paths whose volumes start empty
	err   error              // the first failure, which the translation cannot report
}

func (p *preparation) newHostPathFinder(ctx context.Context, system string) *hostPathFinder {
	return &hostPathFinder{imports: p.Imports, found: map[string]api.HostPathData{},
		volumes: sync.OnceValues(func() (api.Volumes, error) { return p.API.Volumes(ctx, system) }),
		find: func(paths []string) ([]api.HostPathData, error) {
			return p.API.FindHostPaths(ctx, api.HostPathsRequest{System: system, Paths: paths})
		}}
}

// StaysVolume is true while the volume has data, unless --import brings a file for a path that was taken for a directory.
func (f *hostPathFinder) StaysVolume(volume string, of compose.FormerHostPath) bool {
	if source := f.localSourceOf(of.Path); !of.IsFile && isPlainFile(source) {
		return false
	}
	has, err := f.volumes()
	f.err = cmp.Or(f.err, err)
	return timelines.Standing(has.Standings[volume]).HasData()
}

// localSourceOf returns what --import names on this machine for a host path, or "".
func (f *hostPathFinder) localSourceOf(path string) string {
	for _, arg := range f.imports {
		if source, isGiven := strings.CutPrefix(arg, path+"="); isGiven && !strings.HasPrefix(source, nodeSourcePrefix) {
			return source
		}
	}
	return ""
}

// isPlainFile reports whether a local source is a file that is meant to be mounted, and not an archive of a directory.
func isPlainFile(source string) bool {
	info, err := os.Stat(source)
	return err == nil && !info.IsDir() && !strings.Contains(filepath.Base(source), ".tar") && filepath.Ext(source) != ".tgz"
}

func (f *hostPathFinder) lookFor(paths ...string) {
	paths = slices.DeleteFunc(slices.Clone(paths), func(path string) bool { return f.found[path].Path != "" })
	if len(paths) == 0 || f.err != nil {
		return
	}
	var all []api.HostPathData
	all, f.err = f.find(paths)
	for _, data := range all {
		f.found[data.Path] = data
	}
}

func (f *hostPathFinder) FilesAmong(paths []string) []string {
	f.lookFor(paths...)
	return slices.DeleteFunc(slices.Clone(paths), func(path string) bool {
		source := f.localSourceOf(path)
		if copies := f.found[path].Copies; len(copies) > 0 && source == "" {
			return !copies[0].IsFile
		}
		return !isPlainFile(cmp.Or(source, path))
	})
}

// locateHostPathData returns v with the place of its files: the source that --import names, a node, or the same path on this machine.
func (p *preparation) locateHostPathData(v volumeImport, source string) (volumeImport, error) {
	path := v.HostPath.Path
	if p.hostPaths.lookFor(path); p.hostPaths.err != nil {
		return v, p.hostPaths.err
	}
	found := p.hostPaths.found[path]
	if v.writers = found.Writers; found.Shared {
		p.change.Warnings = append(p.change.Warnings, fmt.Sprintf("another project has the path %s too, but will not see this project's files, which are in a volume. "+
			"To share the path, leave it out of volumes_below in both projects", path))
	}
	node, namesNode := strings.CutPrefix(source, nodeSourcePrefix)
	copies := slices.DeleteFunc(slices.Clone(found.Copies), func(c api.HostPathCopy) bool { return namesNode && c.Node != node })
	const withoutData = "To start without those files, add --start-empty."
	switch {
	case source != "" && !namesNode:
		v.Dir, _ = filepath.Abs(source)
		v.Shown = source
	case namesNode && len(copies) == 0:
		return v, usagef("see isonomia node list", "--import: %s is no node with files of this project at %s", node, path)
	case p.StartEmpty && !namesNode && len(copies) > 0:
		p.change.Notes = append(p.change.Notes, fmt.Sprintf("the files in %s on %s are not copied", path, copies[0].Node))
	case p.FromDocker && !namesNode && !v.HostPath.WasMounted && !slices.ContainsFunc(copies, isReadable) && hasLocalFiles(path):
		v.Dir, v.Shown = path, path+" on this machine" // the user reads the files, which needs no permission of a node
	case len(copies) > 1:
		return v, usagef(fmt.Sprintf("Choose the node: --import %s. %s", shellword.Quote(path+"="+nodeSourcePrefix+copies[0].Node), withoutData),
			"nothing was changed: both %s and %s may have files in %s", copies[0].Node, copies[1].Node, path)
	case len(copies) == 1 && copies[0].Error != nil:
		e := copies[0].Error
		return v, &api.Error{Code: e.Code, Message: fmt.Sprintf("nothing was changed: import %s from %s: %s", path, copies[0].Node, e.Message), Hint: strings.TrimSpace(e.Hint + "\n" + withoutData)}
	case len(copies) == 1:
		v.Dir, v.Shown, v.onNode = path, path+" on "+copies[0].Node, &copies[0]
		// If the project has had this volume before, the node's files may be those from before that time.
		v.needsChoice = !v.HostPath.WasMounted && v.standing != timelines.VolumeTried && p.last != nil && p.last.Labels[v.service] != ""
	case hasLocalFiles(path):
		v.Dir, v.Shown, v.needsChoice = path, path+" on this machine", true
	default:
		p.noteEmptyVolume(v, found)
	}
	return v, nil
}

func isReadable(c api.HostPathCopy) bool { return c.Error == nil }

func hasLocalFiles(path string) bool {
	entries, err := os.ReadDir(path)
	return len(entries) > 0 || err != nil && !os.IsNotExist(err)
}

// noteEmptyVolume says that a host path becomes an empty directory, and warns if that is probably not meant.
func (p *preparation) noteEmptyVolume(v volumeImport, found api.HostPathData) {
	if v.standing.HasData() {
		return
	}
	if p.hostPaths.empty = append(p.hostPaths.empty, found); v.LooksLikeFile() {
		p.change.Warnings = append(p.change.Warnings, fmt.Sprintf("no file was found for %s, so it is mounted as an empty directory. To mount a file, add --import %s",
			found.Path, shellword.Quote(found.Path+"=FILE")))
	}
}

// notesOnEmptyVolumes returns the plan's line about the host paths for which no files were found.
func (f *hostPathFinder) notesOnEmptyVolumes() []string {
	if f == nil || len(f.empty) == 0 {
		return nil
	}
	var paths, unasked []string
	for _, data := range f.empty {
		paths, unasked = append(paths, data.Path), append(unasked, data.Unasked...)
	}
	note := "no files were found to import, so these volumes start empty: " + strings.Join(paths, ", ")
	if len(unasked) > 0 {
		note += ". The search has left out " + strings.Join(slices.Compact(slices.Sorted(slices.Values(unasked))), ", ")
	}
	return []string{note}
}

// checkAllUsersSwitch refuses a deployment in which some services get a volume for a host path, while others keep the path.
func checkAllUsersSwitch(m *config.Model, project *compose.Model) error {
	for _, name := range state.SortedKeys(project.Data) {
		path := project.Data[name].HostPath.Path
		for _, s := range m.Services {
			if path != "" && m.VolumeHolder(name) != nil && s.Run != nil && slices.ContainsFunc(rights.Mounts(s.Run.Launch), func(m rights.Mount) bool { return m.Within(path) }) {
				return &api.Error{Code: api.CodeConflict, Message: fmt.Sprintf("nothing was changed: %s would become a volume, but %s would keep the files on its node", path, s.Name),
					Hint: "Deploy the whole project with isonomia up, with the profile of that service if it has one. If the service has left the Compose file, add --remove-orphans."}
			}
		}
	}
	return nil
}

// takeSurveyOfNode sets v.survey to what the node has found. Open files do not count while the project's own services may have them.
func (v *volumeImport) takeSurveyOfNode() error {
	found := v.onNode
	v.survey = intake.Survey{Bytes: found.Bytes, Room: found.Room, Fingerprint: found.Source}
	switch {
	case found.Error != nil:
		return found.Error
	case found.InUse != "" && len(v.writers) == 0:
		return fmt.Errorf("%w%s", intake.ErrInUse, strings.TrimPrefix(found.InUse, intake.ErrInUse.Error()))
	}
	return nil
}
