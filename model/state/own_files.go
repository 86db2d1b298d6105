package state

import (
	"cmp"
	"fmt"
	"slices"
)

// A program's own files are its container's writable layer, and its state directory unless that is managed. They are in no snapshot. When the
// program moves, its new node gets them from the old one before the first start. They belong to the new node once the program is active there.

// FilesStatus says what the own files in a slot are worth.
type FilesStatus string

const (
	// FilesLeft are the newest files of an instance that has left the slot.
	FilesLeft FilesStatus = "left"
	// FilesArriving are replaced before the slot's instance starts.
	FilesArriving FilesStatus = "arriving"
	// FilesOutdated are never used again, because the program has run elsewhere since.
	FilesOutdated FilesStatus = "outdated"
)

// OwnFiles is the record of a slot's own files. Without a record, an instance starts on the files that it finds. Since Version 26.
type OwnFiles struct {
	Node   string      `cbor:"1,keyasint"`
	Index  int         `cbor:"2,keyasint,omitempty"`
	Status FilesStatus `cbor:"3,keyasint"`
	Since  uint64      `cbor:"4,keyasint"` // log index at which the files were left, or began to arrive
	// Layer and Managed are the LastingLayer and Managed of the instance that has left, or that arrives.
	Layer   string `cbor:"5,keyasint,omitempty"`
	Managed bool   `cbor:"6,keyasint,omitempty"`
	// Carried says that the program went on with a copy of the outdated files, so they have nothing that exists only here.
	Carried bool `cbor:"7,keyasint,omitempty"`

	// The other fields are for arriving files. From is the key of their source; "" = the instance starts without files.
	From string `cbor:"8,keyasint,omitempty"`
	// TakesLayer says that Layer continues the source's layer. KeepsLayer says that a rollback returns to a container that has not run elsewhere.
	TakesLayer bool `cbor:"9,keyasint,omitempty"`
	KeepsLayer bool `cbor:"10,keyasint,omitempty"`
	// Awaited says that the program has written files, so it must stop on its old node before it starts on the new one.
	Awaited bool `cbor:"11,keyasint,omitempty"`
}

// OwnFilesKey returns the key of a slot in State.OwnFiles.
func OwnFilesKey(system string, slot Slot) string {
	return fmt.Sprintf("%s/%s/%s/%d", system, slot.Service, slot.Node, slot.Index)
}

func (r InstanceSpec) ownFilesKey() string { return OwnFilesKey(r.System, r.Slot()) }

func (r InstanceSpec) hasOwnFiles() bool { return r.Spec.Type == "process" || r.Job }

// ArrivingFiles returns the record of the files that are arriving in a slot, and that of their source, which is zero if there is none.
func (s *State) ArrivingFiles(system string, slot Slot) (to, from OwnFiles, ok bool) {
	if to = s.OwnFiles.At(OwnFilesKey(system, slot)); to.Status != FilesArriving {
		return OwnFiles{}, OwnFiles{}, false
	}
	return to, s.OwnFiles.At(to.From), true
}

// AwaitsFilesFrom reports whether a service has yet to get the files that it has written on a node.
func (s *State) AwaitsFilesFrom(node string) bool {
	for _, f := range s.OwnFiles.All() {
		if f.Awaited && s.OwnFiles.At(f.From).Node == node {
			return true
		}
	}
	return false
}

// relocateOwnFiles records which slot gets the files of which. nodeBound says that each node keeps its own.
func (t *tx) relocateOwnFiles(g Generation, service string, x relocation, nodeBound bool) {
	files, prefix := &t.s.OwnFiles, g.System+"/"+service+"/"
	if nodeBound {
		for key := range t.s.OwnFiles.Prefix(prefix) {
			*files = files.Delete(key)
		}
		return
	}
	for _, old := range x.left {
		f := OwnFiles{Node: old.Node, Index: old.Index, Status: FilesLeft, Since: t.index, Layer: old.LastingLayer(), Managed: old.Managed}
		if was := files.At(old.ownFilesKey()); was.Status == FilesArriving { // it was never active, so its source still has the newest files
			f.Status, f.Carried = FilesOutdated, was.Carried
		}
		if old.hasOwnFiles() {
			*files = files.Set(old.ownFilesKey(), f)
		}
	}
	var strangers []Instance
	for _, r := range x.arrived {
		if files.At(r.ownFilesKey()).Status == FilesLeft { // it returns to its files
			*files = files.Delete(r.ownFilesKey())
		} else if r.hasOwnFiles() {
			strangers = append(strangers, r)
		}
	}
	free := t.unclaimedOwnFiles(prefix)
	for _, r := range strangers {
		was, isKnown := files.Get(r.ownFilesKey())
		f := OwnFiles{Node: r.Node, Index: r.Index, Status: FilesArriving, Since: t.index, Layer: r.LastingLayer(), Managed: r.Managed, Carried: was.Carried}
		if len(free) > 0 {
			i := max(0, slices.IndexFunc(free, func(key string) bool { return files.At(key).Index == r.Index }))
			f.From, free = free[i], slices.Delete(slices.Clone(free), i, i+1)
			source := files.At(f.From)
			f.TakesLayer = f.Layer != "" && source.Layer != "" && (f.Layer == source.Layer || g.Kind == KindAdapt && r.Index != source.Index)
			f.KeepsLayer = g.Kind == KindAuto && !f.TakesLayer && was.Layer == f.Layer
		}
		if r.Phase == Active { // it has served all along, beside an instance that has failed since
			t.endArrival(r, f.From, false)
		} else if isKnown || f.From != "" {
			*files = files.Set(r.ownFilesKey(), f)
		}
	}
	if g.Kind != KindAdapt { // a person has removed those instances; after an adaptation they only wait for a node
		for _, key := range free {
			*files = files.Delete(key)
		}
	}
}

// unclaimedOwnFiles returns the keys of a service's left files that no slot is to get, the newest first. It clears the sources that are in use again.
func (t *tx) unclaimedOwnFiles(prefix string) (free []string) {
	all, claimed := t.s.OwnFiles, map[string]bool{}
	for key, f := range all.Prefix(prefix) {
		if claimed[f.From] = true; f.From != "" && all.At(f.From).Status != FilesLeft {
			f.From, f.TakesLayer, f.Awaited = "", false, false
			t.s.OwnFiles = t.s.OwnFiles.Set(key, f)
		}
	}
	for key, f := range all.Prefix(prefix) {
		if f.Status == FilesLeft && !claimed[key] {
			free = append(free, key)
		}
	}
	slices.SortStableFunc(free, func(a, b string) int { return cmp.Compare(all.At(b).Since, all.At(a).Since) })
	return free
}

// updateOwnFiles records what a report says about the files that arrive for r, which has its new phase.
func (t *tx) updateOwnFiles(r Instance, item Report) {
	to, _, arrives := t.s.ArrivingFiles(r.System, r.Slot())
	switch {
	case !arrives || r.Obsolete:
	case item.Phase == Active || item.HasOwnFiles && (r.Rests() || r.Phase == Sleeping):
		t.endArrival(r, to.From, item.HasOwnFiles)
	case item.Phase == Prepared:
		to.Awaited = item.AwaitsOwnFiles && to.From != ""
		t.s.OwnFiles = t.s.OwnFiles.Set(r.ownFilesKey(), to)
	}
}

// endArrival makes the files of r the newest, instead of those with the key source.
func (t *tx) endArrival(r Instance, source string, isCarried bool) {
	t.s.OwnFiles = t.s.OwnFiles.Delete(r.ownFilesKey())
	if from, known := t.s.OwnFiles.Get(source); known {
		from.Status, from.Carried = FilesOutdated, isCarried
		t.s.OwnFiles = t.s.OwnFiles.Set(source, from)
	}
}

// awaitsFilesOf reports whether r cannot start while the obsolete instance old runs. The instances on a node share their state directory.
func awaitsFilesOf(s *State, r, old InstanceSpec) bool {
	if s.OwnFiles.Len() == 0 {
		return false
	}
	to, from, _ := s.ArrivingFiles(r.System, r.Slot())
	return to.Awaited && from.Node == old.Node
}

// WritesLeftFiles reports whether a replaced instance of a service may still write to its files on a node.
func WritesLeftFiles(s *State, system, service, node string) bool {
	return slices.ContainsFunc(s.ServiceInstances(system, service), func(o Instance) bool { return o.Obsolete && o.Node == node && o.Phase.Alive() })
}

func blockStartIfOwnFilesInUse(s *State, r Instance) string {
	if s.OwnFiles.Len() == 0 {
		return ""
	}
	if to, from, _ := s.ArrivingFiles(r.System, r.Slot()); to.Awaited && WritesLeftFiles(s, r.System, r.Service, from.Node) {
		return fmt.Sprintf("%s on %s has to stop before its files are copied", r.Service, s.NodeName(from.Node))
	}
	return ""
}
