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
	path        string // begins with a slash
}

// sourceOf returns the place that a mount shows at a path relative to it.
func sourceOf(m state.Bind, below string) volumePath {
	return volumePath{m.Own, m.Shared, path.Join("/", m.Subpath, below)}
}

// within returns where p is relative to a mount, if it is in what that mounts.
func (p volumePath) within(m state.Bind) (below string, ok bool) {
	below, ok = relative(path.Join("/", m.Subpath), p.path)
	return below, ok && m.Own == p.own && m.Shared == p.shared
}

// relative returns name relative to dir, if it is dir or below it. Both are absolute and clean.
func relative(dir, name string) (string, bool) {
	rest, ok := strings.CutPrefix(name+"/", strings.TrimSuffix(dir, "/")+"/")
	return path.Join(".", rest), ok
}

// resolve returns the innermost mount that has a path of the program, and what is seen there.
func (v mountSet) resolve(at string) (top state.Bind, seen volumePath) {
	for _, m := range v {
		if below, ok := relative(m.At, at); ok && len(m.At) > len(top.At) {
			top, seen = m, sourceOf(m, below)
		}
	}
	return top, seen
}

// shows reports whether the program finds p where the mount m would have it.
func (v mountSet) shows(m state.Bind, p volumePath) bool {
	below, ok := p.within(m)
	_, seen := v.resolve(path.Join(m.At, below))
	return ok && seen == p
}

// has reports whether the same directory is mounted at the path of m.
func (v mountSet) has(m state.Bind) bool {
	return slices.ContainsFunc(v, func(o state.Bind) bool { return o.At == m.At && sourceOf(o, ".") == sourceOf(m, ".") })
}

// borders returns the paths, relative to m, at which any mount starts or stops showing m's files. Between two borders, all files are visible or none.
func (v mountSet) borders(m state.Bind) []string {
	found := map[string]bool{}
	for _, outer := range v {
		for _, inner := range v {
			if below, ok := relative(outer.At, inner.At); ok {
				if border, ok := sourceOf(outer, below).within(m); ok {
					found[border] = true
				}
			}
		}
	}
	return state.SortedKeys(found)
}
