package state

import (
	"slices"
	"strings"
	"time"
)

// A Compose project's file or directory that is mounted without :ro is a volume. A package has the project's version of its files, with a listing
// (see activate/image/listing). As long as the volume has just those files, it counts as no data, because any node can make it again.

// ListingKey returns the key in Intent.Packages of the package with the project's version of a volume's files.
func ListingKey(volume string) string { return volume + listingKeySuffix }

// Mount says how a volume relates to the project's files. It is valid while the volume has a Custody. Since Version 25.
type Mount struct {
	// Package is the last package whose edits were made in the volume.
	Package string `cbor:"1,keyasint"`
	// Changed says that the volume has other contents than Package could give it.
	Changed bool `cbor:"2,keyasint,omitempty"`
}

// ProjectFiles describes the files that a package gave a volume. It outlasts the package and its deployment.
type ProjectFiles struct {
	Package  string `cbor:"1,keyasint"`
	Contents string `cbor:"2,keyasint"` // a digest of the paths and contents of its files and links
}

// ReportMount is the command with which the node that has a volume sets its Mount. Since Version 25.
type ReportMount struct {
	Component string `cbor:"1,keyasint"`
	Node      string `cbor:"2,keyasint"`
	Mount     Mount  `cbor:"3,keyasint"`
}

// ReleaseMount ends the custody of an unchanged volume whose node is fenced, so that another node can make the volume again. Since Version 25.
type ReleaseMount struct {
	Component string    `cbor:"1,keyasint"`
	Epoch     uint64    `cbor:"2,keyasint"` // of the node
	At        time.Time `cbor:"3,keyasint"`
}

func (ReportMount) command()  {}
func (ReleaseMount) command() {}

// WantedListing returns the package with the project's version of a volume's files in the newest deployment, or "" if the volume has none.
func (s *State) WantedListing(system, volume string) string {
	if in := s.Intents.Ref(SystemKey(system, s.Systems.At(system).Intent)); in != nil {
		return in.Packages[ListingKey(volume)]
	}
	return ""
}

// ListingsOf returns the packages with a volume's files in the history of deployments, newest first.
func (s *State) ListingsOf(system, volume string) (packages []string) {
	for _, in := range s.Intents.Refs(system + "/") {
		if pkg := in.Packages[ListingKey(volume)]; pkg != "" {
			packages = slices.Insert(slices.DeleteFunc(packages, func(other string) bool { return other == pkg }), 0, pkg)
		}
	}
	return packages
}

// IsRestoredAlone reports whether the generation that added an instance replaces the data of that instance, and no other.
func (s *State) IsRestoredAlone(r Instance) bool {
	g, _ := s.Generation(r.System, r.First)
	earlier, restored := map[string]string{}, map[string]bool{}
	for _, key := range g.Gone {
		earlier[s.Specs.At(key).CustodyKey()] = s.Specs.At(key).Spec.Timeline
	}
	for _, key := range g.Added {
		added := s.Specs.At(key)
		if line, ok := earlier[added.CustodyKey()]; ok && added.Managed && line != added.Spec.Timeline {
			restored[added.CustodyKey()] = true
		}
	}
	return len(restored) == 1 && restored[r.CustodyKey()] && !s.Custody.At(r.CustodyKey()).TakingOver()
}

// MountOf returns the Mount of a volume that has data.
func (s *State) MountOf(component string) (m Mount, ok bool) {
	if !s.Custody.Has(component) {
		return m, false
	}
	return s.Mounts.Get(component)
}

// IsUnchangedMount reports whether a volume has only the project's files, as far as its node has told.
func (s *State) IsUnchangedMount(component string) bool {
	m, ok := s.MountOf(component)
	return ok && !m.Changed
}

// ListingsOn returns the packages that a node may need for the project's files in its volumes.
func (s *State) ListingsOn(node string) (packages []string) {
	for _, r := range s.Instances.Refs(node + "/") {
		if r.DataVolume() != "" {
			packages = append(append(packages, s.ListingsOf(r.System, r.Service)...), s.Mounts.At(r.CustodyKey()).Package)
		}
	}
	for component, m := range s.Mounts.All() {
		if s.Custody.At(component).Node == node {
			packages = append(packages, m.Package)
		}
	}
	return slices.DeleteFunc(packages, func(id string) bool { return id == "" })
}

// CanReleaseMount reports whether a volume should be made again on another node. One on a mirror fails over with its disk instead.
func (s *State) CanReleaseMount(component string) bool {
	held := s.Custody.At(component)
	system, volume, _ := SplitCustodyKey(component)
	isSteady := held.Carrier == "" && held.Pinned == "" && !held.LeavesTimeline()
	return s.IsUnchangedMount(component) && s.Nodes.At(held.Node).Fenced && isSteady && s.WantedListing(system, volume) != ""
}

func (t *tx) reportMount(c ReportMount) Result {
	system, service, _ := SplitCustodyKey(c.Component)
	isAboutToGetIt := func(r Instance) bool {
		return r.Node == c.Node && r.Managed && !r.Obsolete && r.CustodyKey() == c.Component
	}
	holder := t.s.Custody.At(c.Component).Node
	switch {
	case t.s.Version < seventhRelease || len(c.Mount.Package) > maxPackageID || strings.Count(c.Component, "/") != 2:
		return refuse(ErrInvalid, "the report of a volume's files is not valid")
	case holder != c.Node && (holder != "" || !slices.ContainsFunc(t.s.ServiceInstances(system, service), isAboutToGetIt)):
		return refuse(ErrStale, "%s does not have the volume %s", t.s.NodeName(c.Node), service)
	}
	t.s.Mounts = t.s.Mounts.Set(c.Component, c.Mount)
	return Result{}
}

// releaseMount records a Loss that nobody sees, unless the node returns with a change that it could not report any more.
func (t *tx) releaseMount(c ReleaseMount) Result {
	node := t.s.Custody.At(c.Component).Node
	if !t.s.CanReleaseMount(c.Component) || t.s.Nodes.At(node).Epoch != c.Epoch {
		return refuse(ErrStale, "the volume has changed, or its node is back")
	}
	putDataLossRecord(t.s, Loss{Component: c.Component, Index: t.index, Node: node, At: c.At, Clean: true})
	dropCustody(t.s, c.Component)
	group := t.s.LeaseGroup(LeaseKeyOf(c.Component))
	t.revokeLeases(node, LeaseKeyOf(c.Component))
	for _, member := range group {
		for _, held := range t.s.Custody.Prefix(member + "/") {
			if held.Node == node {
				return Result{} // the group's leases protect that data
			}
		}
	}
	t.revokeLeases(node, group...)
	return Result{}
}
