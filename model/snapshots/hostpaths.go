package snapshots

import (
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/isonomia-mesh/isonomia/internal/text/suggest"
	"github.com/isonomia-mesh/isonomia/model/query"
	"github.com/isonomia-mesh/isonomia/model/rights"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// MaxUnaskedHostPath is the size in bytes up to which a host path is backed up without an explicit choice. A larger one is often a media library,
// whose upload would take days and cost money.
const MaxUnaskedHostPath = 100e9

// WhyNewDisk is the reason that is recorded for the snapshot with which a user accepts what is at a host path now.
const WhyNewDisk = "on a new disk"

// HasSizeLimit reports whether a component is a host path that goes into backups only up to MaxUnaskedHostPath.
func HasSizeLimit(s *state.State, component string) bool {
	p := s.PolicyOf(component)
	return p.HostPath != "" && !p.AnySize && !p.NotOffsite
}

// CheckSize returns an error if a component of the given size may not be uploaded until a user has chosen so.
func CheckSize(s *state.State, component string, size int64) error {
	if size <= MaxUnaskedHostPath || !HasSizeLimit(s, component) {
		return nil
	}
	name := s.PolicyOf(component).HostPath
	system, _, _ := state.SplitCustodyKey(component)
	return fmt.Errorf("%s has more than 100 GB, so its backups need a choice: %s", name, HowToChoose(name, query.RunsComposeProject(s, system)))
}

// HowToChoose says how to include a host path in backups, or to exclude it.
func HowToChoose(name string, isCompose bool) string {
	return suggest.InLanguage(isCompose, fmt.Sprintf("deploy with x-isonomia: {host_paths: {%s: backup}}, or with skip instead of backup", name), "set offsite in its state block")
}

// WhyNotSavedByDefault explains why a writable host path that is no rights.IsDataPath has no volume, and how it gets one.
func WhyNotSavedByDefault(name string, isCompose bool) string {
	const why = "such a path usually belongs to the operating system"
	if !rights.CanBeSaved(name) {
		return why
	}
	return why + "; if it has data, " + suggest.InLanguage(isCompose, fmt.Sprintf("deploy with x-isonomia: {host_paths: {%s: backup}}", name),
		fmt.Sprintf(`add a service with type = "volume" and host_path = %q`, name))
}

// UnsavedHostPath is a host path to which a service writes on a node, and that is in no snapshot although nobody has excluded it.
type UnsavedHostPath struct {
	Service, Node, Path string
	// SavedOn is the other node whose files at that path are saved. It is empty if the deployed model has no volume for the path.
	SavedOn string
}

// IsData reports whether backups fail without the path.
func (u UnsavedHostPath) IsData() bool { return u.SavedOn != "" || rights.IsDataPath(u.Path) }

// Reason says why the path is in no snapshot, and what to do.
func (u UnsavedHostPath) Reason(s *state.State, system string) string {
	isCompose := query.RunsComposeProject(s, system)
	switch {
	case u.SavedOn != "":
		return fmt.Sprintf("it is saved only on %s, not on %s; %s", s.NodeName(u.SavedOn), s.NodeName(u.Node), OneNodeHint)
	case !u.IsData():
		return WhyNotSavedByDefault(u.Path, isCompose)
	}
	return suggest.InLanguage(isCompose, "an earlier release deployed it; the next isonomia up adds it to backups",
		fmt.Sprintf(`add a service with type = "volume" and host_path = %q, and with state { managed = false } if the path needs no backup`, u.Path))
}

// UnsavedHostPaths returns such paths of a system.
func UnsavedHostPaths(s *state.State, system string) (all []UnsavedHostPath) {
	var volumes, writers []*state.Instance
	for r := range s.SystemRefs(system) {
		if !r.Obsolete && r.Spec.HostPath != "" {
			volumes = append(volumes, r)
		} else if !r.Obsolete && r.Spec.Launch.Mounts != "" {
			writers = append(writers, r)
		}
	}
	for _, r := range writers {
		written := slices.DeleteFunc(r.Spec.Launch.Writes(), func(name string) bool { return !path.IsAbs(name) })
		data := rights.OutermostPaths(slices.DeleteFunc(slices.Clone(written), func(name string) bool { return !rights.IsDataPath(name) }))
		for _, name := range append(data, slices.DeleteFunc(written, rights.IsDataPath)...) {
			u, isCovered := UnsavedHostPath{Service: r.Service, Node: r.Node, Path: name}, false
			for _, v := range volumes {
				if !v.Managed {
					isCovered = isCovered || v.Spec.HostPath == name
				} else if rights.IsWithin(name, v.Spec.HostPath) {
					p := s.Policy(system, v.Service)
					u.SavedOn, isCovered = v.Node, isCovered || v.Node == r.Node || p.SharedPath || p.NotOffsite
				}
			}
			if !isCovered && !slices.ContainsFunc(all, func(o UnsavedHostPath) bool { return o.Node == u.Node && o.Path == u.Path }) {
				all = append(all, u)
			}
		}
	}
	return all
}

// ReadOnlyHostPaths returns the host paths with data that a program only reads, and that lie in none of the given volumes.
func ReadOnlyHostPaths(l state.Launch, volumes []state.InstanceSpec) []string {
	var names []string
	for _, m := range rights.Mounts(l) {
		holdsIt := func(v state.InstanceSpec) bool {
			return v.Managed && v.Spec.HostPath != "" && m.Within(v.Spec.HostPath)
		}
		if m.ReadOnly && rights.IsDataPath(m.From) && !slices.ContainsFunc(volumes, holdsIt) {
			names = append(names, m.From)
		}
	}
	return rights.OutermostPaths(names)
}

// hostPathGaps returns the host paths with data that services write to, and that no snapshot has.
func hostPathGaps(s *state.State) (gaps []BackupGap) {
	for system := range s.Systems.Refs("") {
		for _, u := range UnsavedHostPaths(s, system) {
			if u.IsData() && !s.Previews.At(system).IsTemporary() {
				gaps = append(gaps, BackupGap{state.CustodyKey(system, u.Service, ""), u.Path + " is not backed up: " + u.Reason(s, system)})
			}
		}
	}
	return gaps
}

// withheldFilesGap returns the gap of a host path whose newest snapshot lacks files that only root can read.
func withheldFilesGap(s *state.State, component string) []BackupGap {
	newest, _ := s.NewestOwn(component, AnySnapshot)
	if newest.Withheld == "" {
		return nil
	}
	return []BackupGap{{component, fmt.Sprintf("only root can read some files in %[1]s, such as %.400[2]s, and its node lets no container act as root there: "+
		"run isonomia node allow %[3]s --allow-owners %[1]s, or make the files readable, or skip the path under host_paths",
		s.PolicyOf(component).HostPath, strings.Trim(newest.Withheld, "[]"), s.NodeName(s.Custody.At(component).Node))}}
}

// CheckNoRemoteIn returns an error if a host path and the directory of a backup remote overlap. Each backup would contain the earlier ones, and a
// restore would delete the later ones.
func CheckNoRemoteIn(s *state.State, path string) error {
	for _, remote := range s.Remotes.Refs("") {
		if err := checkApart(remote.RemoteConfig, path); err != nil {
			return err
		}
	}
	return nil
}

// CheckRemoteDir is CheckNoRemoteIn for a new remote, and all host paths that get snapshots.
func CheckRemoteDir(s *state.State, remote state.RemoteConfig) error {
	for _, p := range s.Policies.Refs("") {
		if err := checkApart(remote, p.HostPath); err != nil && p.Managed {
			return err
		}
	}
	return nil
}

func checkApart(remote state.RemoteConfig, path string) error {
	dir, isLocal := strings.CutPrefix(remote.URL, "file://")
	if !isLocal || path == "" || !rights.IsWithin(dir, path) && !rights.IsWithin(path, dir) {
		return nil
	}
	return fmt.Errorf("the host path %s overlaps %s, the directory of the backup remote %s: choose another directory for the remote, or skip the path under host_paths", path, dir, remote.Name)
}

// OneNodeHint says what to do about a host path to which services write on several nodes.
const OneNodeHint = "run its services on one node, list it under shared_paths if all nodes have the same files there, or skip it under host_paths"
