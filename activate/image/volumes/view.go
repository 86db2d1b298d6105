package volumes

import (
	"path"
	"slices"
	"strings"

	"github.com/isonomia-mesh/isonomia/model/state"
)

type mountSet []state.Bind

type volumePath struct {
	own, shared string
	path        string // the path within the volume; begins with a slash
}

// volumePathSeenThrough returns the location in a volume that is visible at the relative path below under the mount m.
func volumePathSeenThrough(m state.Bind, below string) volumePath {
	return volumePath{m.Own, m.Shared, path.Join("/", m.Subpath, below)}
}

// relativeToMountSource returns p's path relative to the source of mount m, if p lies inside that source.
func (p volumePath) relativeToMountSource(m state.Bind) (below string, ok bool) {
	below, ok = relativePathIfInside(path.Join("/", m.Subpath), p.path)
	return below, ok && m.Own == p.own && m.Shared == p.shared
}

// relativePathIfInside returns name relative to dir, if it is dir or below it. Both are absolute and clean.
func relativePathIfInside(dir, name string) (string, bool) {
	rest, ok := strings.CutPrefix(name+"/", strings.TrimSuffix(dir, "/")+"/")
	return path.Join(".", rest), ok
}

// resolveContainerPath returns the innermost mount that covers a path in the container, and the volume location that is visible at that path.
func (v mountSet) resolveContainerPath(at string) (top state.Bind, seen volumePath) {
	for _, m := range v {
		if below, ok := relativePathIfInside(m.At, at); ok && len(m.At) > len(top.At) {
			top, seen = m, volumePathSeenThrough(m, below)
		}
	}
	return top, seen
}

// exposesVolumePath reports whether the volume location p is visible in the container at the path where the mount m would put it.
func (v mountSet) exposesVolumePath(m state.Bind, p volumePath) bool {
	below, ok := p.relativeToMountSource(m)
	_, seen := v.resolveContainerPath(path.Join(m.At, below))
	return ok && seen == p
}

// containsSameMount reports whether the set mounts the same directory as m, at the same path.
func (v mountSet) containsSameMount(m state.Bind) bool {
	return slices.ContainsFunc(v, func(o state.Bind) bool {
		return o.At == m.At && volumePathSeenThrough(o, ".") == volumePathSeenThrough(m, ".")
	})
}

// visibilityBoundaries returns the paths, relative to m, at which any mount starts or stops showing m's files. Between two boundaries, either all
// files are visible or none.
func (v mountSet) visibilityBoundaries(m state.Bind) []string {
	found := map[string]bool{}
	for _, outer := range v {
		for _, inner := range v {
			if below, ok := relativePathIfInside(outer.At, inner.At); ok {
				if border, ok := volumePathSeenThrough(outer, below).relativeToMountSource(m); ok {
					found[border] = true
				}
			}
		}
	}
	return state.SortedKeys(found)
}
