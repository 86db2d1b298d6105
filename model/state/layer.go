package state

import "slices"

// WritableFiles returns the file mounts for which the container gets its own writable copy.
func (l Launch) WritableFiles() []Bind {
	return slices.DeleteFunc(l.Binds.List(), func(b Bind) bool { return !b.Writable })
}

// LastingLayer returns the name of the container's writable layer if it survives restarts, or "" if each start gets a fresh layer. Each run of a job
// is a new container, and a read-only container has nothing to keep.
func (r InstanceSpec) LastingLayer() string {
	c := r.Spec.Launch.Container
	if r.Job || c.ReadOnly && len(r.Spec.Launch.WritableFiles()) == 0 {
		return ""
	}
	return c.Layer
}
