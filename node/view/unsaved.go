package view

import (
	"slices"

	"github.com/isonomia-mesh/isonomia/model/query"
	"github.com/isonomia-mesh/isonomia/model/snapshots"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// WithoutBackup lists the data of a system's deployed services that no backup remote has.
func WithoutBackup(s *state.State, system string) (all []api.UnsavedData) {
	for r := range s.SystemRefs(system) {
		if why := whyNoBackup(s, r.InstanceSpec); why != "" && !r.Obsolete {
			all = append(all, api.UnsavedData{Service: r.Service, Path: r.Spec.HostPath, Reason: why})
		}
	}
	return slices.Concat(all, UnsavedHostPaths(s, system), readOnlyHostPaths(s, system))
}

func readOnlyHostPaths(s *state.State, system string) (all []api.UnsavedData) {
	for r := range s.SystemRefs(system) {
		if r.Obsolete || r.Spec.Launch.Mounts == "" {
			continue
		}
		for _, name := range snapshots.ReadOnlyHostPaths(r.Spec.Launch, query.WithVolumes(s, r.InstanceSpec)) {
			d := api.UnsavedData{Service: r.Service, Path: name, Node: s.NodeName(r.Node), Reason: "read-only host paths are not saved"}
			if !slices.ContainsFunc(all, func(o api.UnsavedData) bool { return o.Path == d.Path && o.Node == d.Node }) {
				all = append(all, d)
			}
		}
	}
	return all
}

// UnsavedHostPaths lists the host paths to which a system writes, and that are in no snapshot.
func UnsavedHostPaths(s *state.State, system string) (all []api.UnsavedData) {
	for r := range s.SystemRefs(system) {
		if !r.Obsolete && !r.Managed && r.Spec.HostPath != "" {
			all = append(all, api.UnsavedData{Service: r.Service, Path: r.Spec.HostPath, Reason: "skipped on purpose"})
		}
	}
	for _, u := range snapshots.UnsavedHostPaths(s, system) {
		all = append(all, api.UnsavedData{Service: u.Service, Path: u.Path, Node: s.NodeName(u.Node), Reason: u.Reason(s, system)})
	}
	return all
}

// LeftOutOfBackups lists what WithoutBackup would still list after a backup.
func LeftOutOfBackups(s *state.State, system string) []api.UnsavedData {
	return slices.DeleteFunc(WithoutBackup(s, system), func(d api.UnsavedData) bool { return d.Reason == notUploadedYet })
}

const notUploadedYet = "not uploaded yet; isonomia backup run does that now"

func whyNoBackup(s *state.State, r state.InstanceSpec) string {
	if !r.HasSnapshots() || s.IsUnchangedMount(r.CustodyKey()) {
		return ""
	}
	component := snapshots.BackedUpIn(s, r.CustodyKey())
	if s.PolicyOf(component).NotOffsite {
		return "offsite is false"
	}
	for remote := range s.Remotes.Refs("") {
		if have, _ := snapshots.UsableCopy(s, remote, component); have.ID != "" {
			return ""
		}
	}
	if _, hasRemote := snapshots.BackedUpSince(s, r.System, r.Service); !hasRemote {
		return "there is no backup remote; see isonomia backup remote add --help"
	}
	return notUploadedYet
}
