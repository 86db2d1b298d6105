package compose

import (
	"path"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/isonomia-mesh/isonomia/activate/image/volumes"
)

// This file decides where the anonymous volumes of a service are kept: those in the Compose file, and those that its image declares.

// anonymousHome is what holds the data of an anonymous volume.
type anonymousHome int

const (
	inOwnData       anonymousHome = iota // the managed data of a service with one instance
	inVolumeService                      // a volume service, because jobs, and containers that run beside others of their service, cannot have managed data
	onEachNode                           // an unmanaged directory on each of the service's nodes
)

func (t *translator) anonymousHomeOf(s *service, m mount) anonymousHome {
	isShared := s.isJob || s.hasReplicas || s.startsFirst()
	// A volume service stays when the replicas go, so that scaling down and up again does not split the volume's snapshots between two names.
	isDeployed := t.project.deployed.hasVolume(volumes.AnonymousName(s.name, path.Clean(m.Target)))
	nodes := t.tree.block("service", s.name).child("instances")
	isOnSeveralNodes := nodes != nil && nodes.value != "1"
	switch {
	case s.isReplicatedPostgres() || !isShared && !isDeployed:
		return inOwnData
	case isOnSeveralNodes || m.ReadOnly || t.isDeclaredUnmanaged(s) && !isDeployed:
		return onEachNode
	}
	return inVolumeService
}

func (t *translator) isDeclaredUnmanaged(s *service) bool {
	return parseScalar(firstLayerWithKey(t.dataPolicyLayers(s.extension, t.defaults), "managed").values["managed"]) == false
}

// writeAnonymousMount writes the block that mounts an anonymous volume.
func (t *translator) writeAnonymousMount(s *service, m mount) {
	if t.anonymousHomeOf(s, m) != inVolumeService {
		t.writeVolumeMount(s, m, nil, "")
		return
	}
	at := MountPoint{s.Name, path.Clean(m.Target)}
	volume := &storageService{at: m.at, name: volumes.AnonymousName(s.name, at.Path), isVolume: true}
	if d := &t.project.deployed; d.service(s.name) != nil && !d.hasVolume(volume.name) {
		t.addNote("the anonymous volume %s keeps any files that it has, and its snapshots are now listed under %s", at, volume.name)
	}
	t.writeVolumeMount(s, m, t.addStorageService("the volume "+at.String(), volume), "")
}

// writeAnonymousData mounts the volumes of the service's image, unless the node does that itself, and writes the settings of the service's own data.
func (t *translator) writeAnonymousData(s *service) {
	if s.isReplicatedPostgres() && s.sharesVolume { // PostgreSQL's data is in a named volume, whose service already has the state block (data settings)
		return
	}
	hasOwnData := false
	for _, m := range t.anonymousMountsOf(s) {
		isOfImage := !hasMountAt(t.mountsOf(s), m.Target)
		if !s.isJob {
			t.anonymous = append(t.anonymous, MountPoint{s.Name, path.Clean(m.Target)})
		}
		switch home := t.anonymousHomeOf(s, m); {
		case home == inOwnData:
			hasOwnData = true
		case home == onEachNode:
			t.reportUnmanagedVolume(s, m, isOfImage)
		case isOfImage && !t.isBelowSeededVolume(s, m.Target):
			t.writeAnonymousMount(s, m)
		}
	}
	if hasOwnData {
		t.writeBlock(s.at, "state", "", func() { t.writeDataPolicy(s.isReplicatedPostgres(), s.extension) })
	}
}

func (t *translator) anonymousMountsOf(s *service) (all []mount) {
	for _, at := range t.unmountedImageVolumes(s) {
		all = append(all, mount{Type: types.VolumeTypeVolume, Target: path.Clean(at), at: s.at})
	}
	for _, m := range t.mountsOf(s) {
		if isAnonymousVolume(m.ServiceVolumeConfig) {
			all = append(all, m)
		}
	}
	return all
}

// isBelowSeededVolume reports whether a volume of the image needs no place of its own, because volumes.Of leaves its files in a volume above it.
func (t *translator) isBelowSeededVolume(s *service, at string) bool {
	return slices.ContainsFunc(t.mountsOf(s), func(m mount) bool {
		isSeeded := m.Volume == nil || !m.Volume.NoCopy && m.Volume.Subpath == ""
		return m.Type == types.VolumeTypeVolume && !m.ReadOnly && isSeeded && strings.HasPrefix(at, path.Clean(m.Target)+"/")
	})
}

// reportUnmanagedVolume refuses an anonymous volume that cannot be protected because each node has its own. Many images declare a volume that their
// program never writes to, so that is only a warning, and the plan that takes the service off a node says where the files stay.
func (t *translator) reportUnmanagedVolume(s *service, m mount, isOfImage bool) {
	const (
		problem = "%s runs on several nodes, so each node has its own volume at %s, which gets no snapshot or backup and cannot move"
		choices = "If the files there matter, run all replicas on one node. If they do not, add x-isonomia: {backups: {managed: false}} to the service."
	)
	switch {
	case m.ReadOnly || t.isDeclaredUnmanaged(s) || isOfImage && t.isBelowSeededVolume(s, m.Target):
	case isOfImage && !s.runsDatabase():
		t.addWarning(m.at, choices, problem, s.Name, m.Target)
	default:
		t.addError(m.at, choices, problem, s.Name, m.Target)
	}
}
