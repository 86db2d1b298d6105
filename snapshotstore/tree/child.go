package tree

const anyLevel = -1

// Child is a reference to an object, with the kind, version and level that the object must have.
type Child struct {
	Ref
	Kind    ObjectKind
	version Version // of a tree object
	level   int     // of a list or directory; anyLevel for the top of one
	root    bool    // its totals are not known before it is read
	only    bool    // there is no other part
}

// AnyRoot refers to the root of a package or a snapshot.
func AnyRoot(id ID) Child { return Child{Ref: Ref{ID: id}, Kind: anyRoot, level: anyLevel, root: true} }

// PackageRoot refers to the root directory of a package.
func PackageRoot(id ID) Child {
	return Child{Ref: Ref{ID: id}, Kind: Directory, version: Package, level: anyLevel, root: true}
}

// StateRoot refers to the root of a snapshot.
func StateRoot(id ID) Child {
	return Child{Ref: Ref{ID: id}, Kind: Root, version: Snapshot, level: anyLevel, root: true}
}

// fits reports whether o has the kind, version and level that c requires.
func (c Child) fits(o *Object) bool {
	if c.Kind == anyRoot {
		return o.Kind == Root || o.Kind == Directory && o.Version == Package
	}
	return o.Kind == c.Kind && o.Version == c.version && (c.level == anyLevel || o.Level == c.level)
}

// Children returns all references that an object holds.
func (o *Object) Children() []Child {
	out := o.Parts()
	for i := range o.Entries {
		out = append(out, o.Entries[i].Children(o.Version)...)
	}
	return out
}

// Parts returns the references of an object, except those in its entries. A root refers to its directory; a list or a
// large directory refers to its parts.
func (o *Object) Parts() []Child {
	if o.Root != nil {
		return o.Root.Entry().Children(Snapshot)
	}
	var out []Child
	for _, r := range o.Refs {
		out = append(out, o.part(r))
	}
	return out
}

func (o *Object) part(r Ref) Child {
	switch {
	case o.Kind == List && o.Version == Snapshot && r.ID.IsZero():
		return Child{Ref: r, Kind: Hole}
	case o.Kind == List && o.Level == 1:
		return Child{Ref: r, Kind: Chunk}
	}
	return Child{Ref: r, Kind: o.Kind, version: o.Version, level: o.Level - 1, only: len(o.Refs) == 1}
}

// Children returns the references of an entry in a tree of that version: to a directory, or to the content of a file.
func (e *Entry) Children(version Version) []Child {
	switch e.Kind {
	case Dir:
		return []Child{{Ref: e.Dir, Kind: Directory, version: version, level: anyLevel}}
	case File:
		list := Object{Kind: List, Version: version, Level: e.Level + 1, Refs: e.Refs}
		return list.Parts()
	}
	return nil
}
