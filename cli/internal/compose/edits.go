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

// A writable directory of the project is a volume, which is filled only once. This file finds the later edits of its files.

// maxTrackedFiles keeps trackedFiles far below the limit of a stored project.
const maxTrackedFiles = 5000

// trackedFiles records which content of each file that git tracks was last brought to its volume. An edit that nobody has copied
// leaves the record as it is, and so is found again. It is a stored format.
type trackedFiles struct {
	// Revision grows with each change. A rollback brings an older record back, but not the files that it describes.
	Revision int `json:"revision"`
	// Volumes has, by the service of a volume, the hash of each file's content by the hash of its name.
	Volumes map[string]map[string]string `json:"volumes"`
}

// directory is a writable directory of the project.
type directory struct {
	path, shown string
	mounts      []directoryMount
	omissions   func() (Omissions, error)
}

// directoryMount is where a service sees a directory, or a part of it.
type directoryMount struct {
	service    string
	subpath    string // "." for all of the directory
	target     string
	covered    []string // the targets of the service's other mounts
	isWritable bool
}

// Edit is a file of a writable directory that differs from what its volume was given.
type Edit struct {
	Shown string // its path, as in the Compose file
	// Service can write the file, and mounts its directory at Target. IsMounted says that the deployed service does so too.
	Service, Target string
	IsMounted       bool
	// Users are the services that see the file.
	Users []string

	volume, dir string
	name        string // below dir
	below       string // below Target
	digest      string
}

func (t *translator) findDirectories() {
	t.directories = map[string]*directory{}
	for _, dir := range t.writable {
		if s := t.stores[t.pathVolumeName(dir)]; s != nil && s.path == dir {
			t.directories[s.name] = &directory{path: dir, shown: t.relative(dir), mounts: t.mountsOfDirectory(dir),
				omissions: func() (Omissions, error) { return t.omissions(dir) }}
		}
	}
}

func (t *translator) mountsOfDirectory(dir string) (all []directoryMount) {
	for _, s := range t.services {
		if s.isJob || s.isServer() { // cp has no program to enter
			continue
		}
		for _, m := range t.mountsOf(s) {
			subpath, inside := below(dir, m.Source)
			if m.Type != types.VolumeTypeBind || !inside || t.isFile(m.Source) {
				continue
			}
			found := directoryMount{service: s.name, subpath: subpath, target: path.Clean(m.Target), isWritable: !m.ReadOnly, covered: t.imageVolumes(s)}
			for _, other := range t.mountsOf(s) {
				found.covered = append(found.covered, other.Target)
			}
			for _, tmpfs := range s.Tmpfs {
				target, _, _ := strings.Cut(tmpfs, ":")
				found.covered = append(found.covered, target)
			}
			all = append(all, found)
		}
	}
	return all
}

// shows returns the path below the mount's target at which the service sees a file of the directory.
func (m directoryMount) shows(name string) (rel string, ok bool) {
	rel, ok = below(filepath.FromSlash(m.subpath), filepath.FromSlash(name))
	isCovered := func(other string) bool {
		other = path.Clean(other)
		return len(other) > len(m.target) && strings.HasPrefix(path.Join(m.target, rel)+"/", other+"/")
	}
	return rel, ok && !slices.ContainsFunc(m.covered, isCovered)
}

// HasDirectories reports whether FindEdits has anything to look at.
func (m *Model) HasDirectories() bool { return len(m.directories) > 0 && !m.project.fromCluster }

// FindEdits compares the writable directories with the record of the last deployment, and updates the record that Stored returns.
// keepsData says whether a volume keeps its data, as opposed to being filled now. undone is the project of a later deployment
// that was rolled back, if any. hints have commands for the directories whose edits are not known, because git does not say.
func (m *Model) FindEdits(ctx context.Context, keepsData func(volume string) bool, undone *api.Project) (edits []Edit, hints []string) {
	last := m.project.deployed.newestRecord(undone)
	m.tracked = &trackedFiles{Revision: last.Revision, Volumes: map[string]map[string]string{}}
	maps.Copy(m.tracked.Volumes, last.Volumes)
	room := maxTrackedFiles
	for _, volume := range state.SortedKeys(m.directories) {
		d := m.directories[volume]
		if !m.deploysUserOf(d) {
			continue
		}
		if !keepsData(volume) {
			delete(m.tracked.Volumes, volume)
		}
		names, err := trackedByGit(ctx, d.path)
		if err == nil && len(names) > room {
			err = fmt.Errorf("git tracks more than %d files of the mounted directories", maxTrackedFiles)
		}
		switch {
		case err == nil:
			room -= len(names)
			edits = append(edits, m.compare(volume, names, keepsData(volume))...)
		case keepsData(volume):
			hints = append(hints, m.copyHint(volume, err)...)
		}
	}
	if !maps.EqualFunc(m.tracked.Volumes, last.Volumes, maps.Equal) {
		m.tracked.Revision++
	}
	return edits, hints
}

func (d *deployment) newestRecord(undone *api.Project) trackedFiles {
	current := *cmp.Or(d.Tracked, &trackedFiles{})
	var other inputs
	if undone != nil && json.Unmarshal(undone.Inputs, &other) == nil && other.Tracked != nil && other.Tracked.Revision > current.Revision {
		return *other.Tracked
	}
	return current
}

func (m *Model) deploysUserOf(d *directory) bool {
	return slices.ContainsFunc(d.mounts, func(mount directoryMount) bool { return m.deploys(mount.service) })
}

// deploys reports whether the model takes a service from the files.
func (m *Model) deploys(service string) bool {
	return m.Config.Service(service) != nil && (len(m.Selected) == 0 || slices.Contains(m.Selected, service))
}

func nameHash(name string) string { return fmt.Sprintf("%.5x", sha256.Sum256([]byte(name))) }

// compare returns the edits of one directory, and records its other files. A directory of an earlier release has no record, so
// the times of its files decide.
func (m *Model) compare(volume string, names []string, keepsData bool) (edits []Edit) {
	d := m.directories[volume]
	last, hasRecord := m.tracked.Volumes[volume]
	record := map[string]string{}
	m.tracked.Volumes[volume] = record
	isOmitted := d.omits()
	for _, name := range names {
		key := nameHash(name)
		digest, info, err := digestOf(d.path, name)
		isEdited := err == nil && keepsData && digest != last[key] && (hasRecord || info.ModTime().After(m.project.deployed.At))
		if isEdited && !isOmitted(name) {
			if edit, ok := m.editOf(volume, name); ok {
				edit.digest = digest
				edits = append(edits, edit)
			}
			digest = ""
		}
		if digest = cmp.Or(digest, last[key]); digest != "" { // a file that is missing here stays in the volume
			record[key] = digest
		}
	}
	return edits
}

// omits returns whether a file stays on this machine, as at the first deployment. It walks the directory at its first use.
func (d *directory) omits() func(name string) bool {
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

// editOf finds the services of a file. ok is false if none can write it.
func (m *Model) editOf(volume, name string) (edit Edit, ok bool) {
	d, deployed := m.directories[volume], &m.project.deployed
	edit = Edit{Shown: strings.TrimSuffix(d.shown, "/") + "/" + name, volume: volume, dir: d.path, name: name}
	for _, mount := range d.mounts {
		rel, shows := mount.shows(name)
		if !shows || m.Config.Service(mount.service) == nil {
			continue
		}
		edit.Users = append(edit.Users, mount.service)
		if !mount.isWritable || edit.IsMounted || !m.deploys(mount.service) {
			continue
		}
		isSame := func(b state.Bind) bool {
			return b.Shared == volume && b.At == mount.target && cmp.Or(b.Subpath, ".") == mount.subpath && !b.ReadOnly
		}
		edit.Service, edit.Target, edit.below = mount.service, mount.target, rel
		edit.IsMounted = !deployed.Down && !slices.Contains(deployed.Undeployed, mount.service) && slices.ContainsFunc(deployed.bindsOf(mount.service), isSame)
	}
	return edit, edit.Service != ""
}

// Settle records that edits need not be offered again.
func (m *Model) Settle(edits []Edit) {
	for _, e := range edits {
		m.tracked.Volumes[e.volume][nameHash(e.name)] = e.digest
	}
	if len(edits) > 0 {
		m.tracked.Revision++
	}
}

// copyHint returns commands for the files that are newer than the last deployment; nothing if there are none.
func (m *Model) copyHint(volume string, why error) []string {
	const mostEntries, mostCommands = 10_000, 5 // the directory may have all the data of a service
	d, entries := m.directories[volume], 0
	isOmitted := d.omits()
	var commands []string
	_ = fs.WalkDir(os.DirFS(d.path), ".", func(name string, entry fs.DirEntry, err error) error { // what cannot be read cannot be copied
		if entries++; entries > mostEntries || len(commands) > mostCommands {
			return fs.SkipAll
		}
		if isNew := err == nil && m.isNewFile(entry); !isNew || isOmitted(name) {
			return nil
		}
		if e, ok := m.editOf(volume, name); ok {
			commands = append(commands, fmt.Sprintf("\n  isonomia cp --system %s %s %s", m.Config.System,
				shellword.Quote(m.project.inCommand(filepath.Join(d.path, name))), shellword.Quote(e.Service+":"+path.Join(e.Target, e.below))))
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

func (m *Model) isNewFile(entry fs.DirEntry) bool {
	info, err := entry.Info()
	return err == nil && info.Mode().IsRegular() && info.ModTime().After(m.project.deployed.At)
}

// inCommand returns the path of a file for a command that is typed in the present directory.
func (p *Project) inCommand(file string) string {
	if rel, inside := below(p.Dir, file); inside && absolute(".") == p.Dir {
		return "./" + rel
	}
	return file
}
