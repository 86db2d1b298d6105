package state

import (
	"path"
	"slices"
	"strings"
)

// A host path with data is a volume with a fixed place: see Spec.HostPath. Its files belong to the machine, so the cluster saves and restores them,
// but never moves or deletes them. Apply uses this file, so it is part of the log format.

// pathsOverlap reports whether one of two cleaned absolute paths is the other, or lies in it. The root directory overlaps nothing.
func pathsOverlap(a, b string) bool {
	return strings.HasPrefix(a+"/", b+"/") || strings.HasPrefix(b, a+"/")
}

// WritesHostPath reports whether a program has a writable mount of a host path, of a part of it, or of a directory above it.
func (l Launch) WritesHostPath(name string) bool {
	return name != "" && slices.ContainsFunc(l.Writes(), func(from string) bool { return path.IsAbs(from) && pathsOverlap(from, name) })
}

// WritesTo reports whether r has a writable mount of a shared volume or host path.
func (r InstanceSpec) WritesTo(volume InstanceSpec) bool {
	if volume.Spec.HostPath != "" {
		return r.Node == volume.Node && r.Spec.Launch.WritesHostPath(volume.Spec.HostPath)
	}
	return slices.Contains(r.Spec.Launch.Writes(), volume.Service)
}

// followHostPath gives custody to a host path's new node without a transfer. The files there are the ones that its containers get: a user has
// copied them, or all nodes share them. Only a restore that was asked for replaces them.
func (t *tx) followHostPath(r InstanceSpec) {
	held := t.s.Custody.At(r.CustodyKey())
	if r.Spec.HostPath != "" && held.Node != "" && held.Node != r.Node && !held.LeavesTimeline() {
		putCustody(t.s, r.CustodyKey(), Custody{Node: r.Node, Epoch: t.index, Timeline: held.Timeline})
	}
}

// excludeAbandonedHostPaths keeps an undeployed host path out of backups if containers go on writing to it. It was then either excluded on purpose,
// or has become part of another host path. The same holds once a volume has taken its place, which the labels of the new deployment tell.
func excludeAbandonedHostPaths(s *State, system string, labels map[string]string) {
	for key, p := range s.Policies.Prefix(system + "/") {
		if !p.Former || p.HostPath == "" || p.NotOffsite {
			continue
		}
		for r := range s.SystemRefs(system) {
			p.NotOffsite = p.NotOffsite || !r.Obsolete && r.Spec.Launch.WritesHostPath(p.HostPath)
		}
		for _, label := range labels {
			p.NotOffsite = p.NotOffsite || strings.HasPrefix("volume "+p.HostPath+"/", label+"/")
		}
		s.Policies = s.Policies.Set(key, p)
	}
}
