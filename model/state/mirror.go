package state

import "fmt"

// A mirror is a disk that is replicated between two nodes. State treats it as a carrier (hosting server) with one replica, so all rules for replicas
// apply. The mirror has no snapshots: the volumes on it have their own, and resume from those if the disk is lost. Since Version 19.

// The service name and container name of the disk that the parser adds to a model with mirrored volumes.
const (
	MirrorService   = "mirror-disk"
	MirrorContainer = "mirror"
)

// MirrorKey returns the key of a system's mirrored disk in State.Custody.
func MirrorKey(system string) string { return CustodyKey(system, MirrorService, MirrorContainer) }

// IsMirror reports whether a key of State.Custody names a mirrored disk.
func IsMirror(component string) bool {
	_, _, container := SplitCustodyKey(component)
	return container == MirrorContainer
}

// IsMirror reports whether the instance is the mirrored disk itself, rather than a service stored on it.
func (r InstanceSpec) IsMirror() bool { return r.Container == MirrorContainer }

// OnMirror reports whether the instance's own data is stored on a mirrored disk.
func (r InstanceSpec) OnMirror() bool { return IsMirror(r.Carrier) }

// HasSnapshots reports whether the instance has data that can be saved and restored.
func (r InstanceSpec) HasSnapshots() bool { return r.Managed && !r.IsMirror() }

// Server returns the key of the database server that hosts the instance's data and includes it in its snapshots, or "" if there is none.
func (r InstanceSpec) Server() string { return hostingServerUnlessMirror(r.Carrier) }

// Server returns the key of the database server that hosts the data, or "" if there is none. See InstanceSpec.Server.
func (c Custody) Server() string { return hostingServerUnlessMirror(c.Carrier) }

func hostingServerUnlessMirror(carrier string) string {
	if IsMirror(carrier) {
		return ""
	}
	return carrier
}

// FailoverKey returns the State.Custody key of the data with which the instance fails over: DataKey, or the mirror whose files it uses.
func (r InstanceSpec) FailoverKey() string {
	if r.Mirrored {
		return MirrorKey(r.System)
	}
	return r.DataKey()
}

// Lineage identifies a period of a mirror's history in which no acknowledged write was lost, or is "" without a mirror. The primary has every write
// that another copy with the same lineage has.
func (r Replication) Lineage() string {
	if r.Since == 0 {
		return ""
	}
	return fmt.Sprintf("%d/%s", r.Since, r.Timeline)
}

// differsOnlyByMirrorFailover reports whether successor differs from r only because their mirrored disk has moved to another node.
func differsOnlyByMirrorFailover(r, successor InstanceSpec) bool {
	return r.OnMirror() && successor.Carrier == r.Carrier && successor.Node != r.Node
}

// isAbandonedMirror reports whether a mirror holds no volumes and no running node can mount it. Such a mirror would only block its system.
func isAbandonedMirror(s *State, component string) bool {
	if IsUnmountable(s, component) && len(s.Carried(component)) == 0 {
		return true
	}
	if !IsMirror(component) || !s.Nodes.At(s.Custody.At(component).Node).Fenced {
		return false
	}
	heir := Heir(s, component)
	return len(s.Carried(component)) == 0 && (!heir.HasAll() || s.Nodes.At(heir.Node).Down)
}

// dropMirror deletes a mirror's records. Its next instance creates a new disk, and the volumes that were on it become independent.
func (t *tx) dropMirror(component string) {
	if IsUnmountable(t.s, component) { // the node is up, so nothing else would restart its instances
		t.replanInstancesOfOldPrimary(component, t.s.Custody.At(component).Node, "the mirror does not mount, and gets a new disk")
	}
	for _, key := range t.s.Carried(component) {
		held := t.s.Custody.At(key)
		held.Carrier = ""
		putCustody(t.s, key, held)
	}
	t.revokeLeases(t.s.Custody.At(component).Node, LeaseKeyOf(component))
	dropCustody(t.s, component)
	system, service, _ := SplitCustodyKey(component)
	t.sweep(t.s.ServiceInstances(system, service))
}

// dropMirrorsOnlyOnNode deletes the mirrors whose primary is on node and that have no replica to promote.
func (t *tx) dropMirrorsOnlyOnNode(node string) {
	for component, all := range t.s.Replication.All() {
		if IsMirror(component) && all.Primary == node && Heir(t.s, component).Node == "" {
			t.dropMirror(component)
		}
	}
}

// snapshottedComponents returns the components whose snapshots contain the given one's data: the volumes on a mirror, or else the component itself.
func (s *State) snapshottedComponents(component string) []string {
	if IsMirror(component) {
		return s.Carried(component)
	}
	return []string{component}
}
