package compose

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/isonomia-mesh/isonomia/internal/text/shellword"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// A writable directory of the project becomes a volume, which only the first deploy fills. This file detects later local edits of its files.

// maxTrackedFiles keeps the encoded trackedFileHashes far below the size limit of a stored project.
const maxTrackedFiles = 5000

// trackedFileHashes records, for each file that git tracks, a hash of the content that was last copied to its volume. An edit that was not copied leaves
// the record unchanged, so the next deploy finds it again. This is a stored format.
type trackedFileHashes struct {
	// Revision increases with each change. It identifies the newest record after a rollback, which restores an older record but not the files.
	Revision int `json:"revision"`
	// Volumes maps a volume's service name, and then the hash of a file's name, to the hash of the file's content.
	Volumes map[string]map[string]string `json:"volumes"`
}

// writableDir is a directory of the project that a service mounts for writing.
type writableDir struct {
	path, shown string
	mounts      []directoryMount
	omissions   func() (Omissions, error)
}

// directoryMount describes one service's mount of a writable project directory, or of one of its subdirectories.
type directoryMount struct {
	service      string
	subpath      string // the mounted subdirectory, or "." if the whole directory is mounted
	target       string
	otherTargets []string // the targets of the service's other mounts, which may hide parts of this mount
	isWritable   bool
}

// Edit is a file in a writable project directory that has changed locally since it was last copied to its volume.
type Edit struct {
	Shown string // the file's path, written as in the Compose file
	// Service mounts the file's directory for writing, at Target. IsMounted is true if the deployed service already has that mount.
	Service, Target string
	IsMounted       bool
	// Users are the services that mount the file.
	Users []string

	volume, dir  string
	name         string // the file's path relative to dir
	pathInTarget string // the file's path relative to Target
	digest       string
}

func (t *translator) findWritableDirs() {
	t.directories = map[string]*writableDir{}
	for _, dir := range t.writable {
		if s := t.stores[t.volumeNameForPath(dir)]; s != nil && s.path == dir {
			t.directories[s.name] = &writableDir{path: dir, shown: t.displayPath(dir), mounts: t.mountsOfDirectory(dir),
				omissions: func() (Omissions, error) { return t.findOmittedFiles(dir) }}
		}
	}
}

func (t *translator) mountsOfDirectory(dir string) (all []directoryMount) {
	for _, s := range t.services {
		if s.isJob || s.isReplicatedPostgres() { // jobs and replicated PostgreSQL servers have no running container for cp to copy into
			continue
		}
		for _, m := range t.mountsOf(s) {
			subpath, inside := relativeInside(dir, m.Source)
			if m.Type != types.VolumeTypeBind || !inside || t.isFile(m.Source) {
				continue
			}
			found := directoryMount{service: s.name, subpath: subpath, target: path.Clean(m.Target), isWritable: !m.ReadOnly, otherTargets: t.unmountedImageVolumes(s)}
			for _, other := range t.mountsOf(s) {
				found.otherTargets = append(found.otherTargets, other.Target)
			}
			for _, tmpfs := range s.Tmpfs {
				target, _, _ := strings.Cut(tmpfs, ":")
				found.otherTargets = append(found.otherTargets, target)
			}
			all = append(all, found)
		}
	}
	return all
}

// pathInMount returns a file's path relative to the mount's target. ok is false if the service cannot see the file there.
func (m directoryMount) pathInMount(name string) (rel string, ok bool) {
	rel, ok = relativeInside(filepath.FromSlash(m.subpath), filepath.FromSlash(name))
	isCovered := func(other string) bool {
		other = path.Clean(other)
		return len(other) > len(m.target) && strings.HasPrefix(path.Join(m.target, rel)+"/", other+"/")
	}
	return rel, ok && !slices.ContainsFunc(m.otherTargets, isCovered)
}

// HasDirectories reports whether the project has local writable directories for FindEdits to check.
func (m *Model) HasDirectories() bool { return len(m.directories) > 0 && !m.project.fromCluster }

// FindEdits compares the writable directories with the last deployment's record of their files, and updates the record that Stored returns. keepsData
// reports whether a volume keeps its data, rather than being filled by this deploy. undone is the project of a later deployment that was rolled back,
// or nil. hints suggests cp commands for directories whose files git cannot list.
func (m *Model) FindEdits(ctx context.Context, keepsData func(volume string) bool, undone *api.Project) (edits []Edit, hints []string) {
	last := m.project.deployed.newestTrackedFileHashes(undone)
	m.tracked = &trackedFileHashes{Revision: last.Revision, Volumes: map[string]map[string]string{}}
	maps.Copy(m.tracked.Volumes, last.Volumes)
	room := maxTrackedFiles
	for _, volume := range state.SortedKeys(m.directories) {
		d := m.directories[volume]
		if !m.deploysServiceUsingDir(d) {
			continue
		}
		if !keepsData(volume) {
			delete(m.tracked.Volumes, volume)
		}
		names, err := gitTrackedFiles(ctx, d.path)
		if err == nil && len(names) > room {
			err = fmt.Errorf("git tracks more than %d files of the mounted directories", maxTrackedFiles)
		}
		switch {
		case err == nil:
			room -= len(names)
			edits = append(edits, m.findEditsInVolume(volume, names, keepsData(volume))...)
		case keepsData(volume):
			hints = append(hints, m.modifiedFilesCopyHint(volume, err)...)
		}
	}
	if !maps.EqualFunc(m.tracked.Volumes, last.Volumes, maps.Equal) {
		m.tracked.Revision++
	}
	return edits, hints
}

func (d *lastDeployment) newestTrackedFileHashes(undone *api.Project) trackedFileHashes {
	current := *cmp.Or(d.Tracked, &trackedFileHashes{})
	var other storedTranslationInputs
	if undone != nil && json.Unmarshal(undone.Inputs, &other) == nil && other.Tracked != nil && other.Tracked.Revision > current.Revision {
		return *other.Tracked
	}
	return current
}

func (m *Model) deploysServiceUsingDir(d *writableDir) bool {
	return slices.ContainsFunc(d.mounts, func(mount directoryMount) bool { return m.deploysService(mount.service) })
}

// deploysService reports whether this deploy takes the service from the Compose files: it is in the model, and is selected.
func (m *Model) deploysService(service string) bool {
	return m.Config.Service(service) != nil && (len(m.Selected) == 0 || slices.Contains(m.Selected, service))
}

func fileNameHash(name string) string { return fmt.Sprintf("%.5x", sha256.Sum256([]byte(name))) }

// findEditsInVolume returns the edited files of one directory, and records the hashes of its other files. Earlier releases stored no hashes, so for
// their volumes it uses modification times.
func (m *Model) findEditsInVolume(volume string, names []string, keepsData bool) (edits []Edit) {
	d := m.directories[volume]
	last, hasRecord := m.tracked.Volumes[volume]
	record := map[string]string{}
	m.tracked.Volumes[volume] = record
	isOmitted := d.uploadExclusionFilter()
	for _, name := range names {
		key := fileNameHash(name)
		digest, info, err := fileDigest(d.path, name)
		isEdited := err == nil && keepsData && digest != last[key] && (hasRecord || info.ModTime().After(m.project.deployed.At))
		if isEdited && !isOmitted(name) {
			if edit, ok := m.newFileEdit(volume, name); ok {
				edit.digest = digest
				edits = append(edits, edit)
			}
			digest = ""
		}
		if digest = cmp.Or(digest, last[key]); digest != "" { // a file that is missing locally stays in the volume, so keep its hash
			record[key] = digest
		}
	}
	return edits
}

// uploadExclusionFilter returns a function that reports whether a file is excluded from uploads, by the rules of the first deployment. That function walks
// the directory on its first call.
func (d *writableDir) uploadExclusionFilter() func(name string) bool {
	omissions := sync.OnceValues(d.omissions)
	return func(name string) bool {
		o, err := omissions()
		for dir := path.Dir(name); err == nil && dir != "."; dir = path.Dir(dir) {
			if o.Skips(dir, true) {
				return true
			}
		}
		return err == nil && o.Skips(name, false)
	}
}

// newFileEdit returns the Edit for a file, with the services that mount it. ok is false if no service can write the file.
func (m *Model) newFileEdit(volume, name string) (edit Edit, ok bool) {
	d, deployed := m.directories[volume], &m.project.deployed
	edit = Edit{Shown: strings.TrimSuffix(d.shown, "/") + "/" + name, volume: volume, dir: d.path, name: name}
	for _, mount := range d.mounts {
		rel, shows := mount.pathInMount(name)
		if !shows || m.Config.Service(mount.service) == nil {
			continue
		}
		edit.Users = append(edit.Users, mount.service)
		if !mount.isWritable || edit.IsMounted || !m.deploysService(mount.service) {
			continue
		}
		isSame := func(b state.Bind) bool {
			return b.Shared == volume && b.At == mount.target && cmp.Or(b.Subpath, ".") == mount.subpath && !b.ReadOnly
		}
		edit.Service, edit.Target, edit.pathInTarget = mount.service, mount.target, rel
		edit.IsMounted = !deployed.Down && !slices.Contains(deployed.Undeployed, mount.service) && slices.ContainsFunc(deployed.mountsOfDeployedService(mount.service), isSame)
	}
	return edit, edit.Service != ""
}

// Settle records edited files as handled, so that the next deploy does not offer to copy them again.
func (m *Model) Settle(edits []Edit) {
	for _, e := range edits {
		m.tracked.Volumes[e.volume][fileNameHash(e.name)] = e.digest
	}
	if len(edits) > 0 {
		m.tracked.Revision++
	}
}

// modifiedFilesCopyHint returns a hint with cp commands for the files modified since the last deployment, or nil if there are none.
func (m *Model) modifiedFilesCopyHint(volume string, why error) []string {
	const mostEntries, mostCommands = 10_000, 5 // limit the walk and the hint, because the directory may contain all of a service's data
	d, entries := m.directories[volume], 0
	isOmitted := d.uploadExclusionFilter()
	var commands []string
	_ = fs.WalkDir(os.DirFS(d.path), ".", func(name string, entry fs.DirEntry, err error) error { // ignore errors: an unreadable file cannot be copied anyway
		if entries++; entries > mostEntries || len(commands) > mostCommands {
			return fs.SkipAll
		}
		if isNew := err == nil && m.isModifiedSinceDeploy(entry); !isNew || isOmitted(name) {
			return nil
		}
		if e, ok := m.newFileEdit(volume, name); ok {
			commands = append(commands, fmt.Sprintf("\n  isonomia cp --system %s %s %s", m.Config.System,
				shellword.Quote(m.project.pathForCommand(filepath.Join(d.path, name))), shellword.Quote(e.Service+":"+path.Join(e.Target, e.pathInTarget))))
		}
		return nil
	})
	if len(commands) == 0 {
		return nil
	}
	if len(commands) > mostCommands {
		commands[mostCommands] = "\n  and so on"
	}
	return []string{fmt.Sprintf("%s has files that changed after the last deployment. They are not copied, because %v. Copy those that are configuration, and restart the service:%s",
		d.shown, why, strings.Join(commands, ""))}
}

func (m *Model) isModifiedSinceDeploy(entry fs.DirEntry) bool {
	info, err := entry.Info()
	return err == nil && info.Mode().IsRegular() && info.ModTime().After(m.project.deployed.At)
}

// pathForCommand returns a file's path for a suggested command: relative if the project is the current directory, and otherwise absolute.
func (p *Project) pathForCommand(file string) string {
	if rel, inside := relativeInside(p.Dir, file); inside && absPath(".") == p.Dir {
		return "./" + rel
	}
	return file
}
