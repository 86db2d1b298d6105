package process

import (
	"slices"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/image/hostpath"
	"github.com/isonomia-mesh/isonomia/model/rights"
)

// OwnerOfNewPath returns the owner that a newly created host directory needs, so that the container which mounts it can write to it.
func OwnerOfNewPath(in activate.Instance, m rights.Mount) (hostpath.Owner, error) {
	service := hostpath.IDs{UID: in.Spec.UID, GID: in.Spec.GID} // on the node, the container's main user has the service's ids
	if !slices.Contains(rights.NodeOwners(in.Spec.Launch), m.From) {
		return hostpath.Owner{Mapped: service, Unmapped: service}, nil
	}
	c, err := ImageConfig(in.Package)
	if err != nil {
		return hostpath.Owner{}, err
	}
	files, err := filesOf(in)
	if err != nil {
		return hostpath.Owner{}, err
	}
	main, _, err := containerUser(in, c)
	heir := volumeOwner(files, m.At, main)
	return hostpath.Owner{Mapped: hostpath.IDs{UID: int(heir.UID), GID: int(heir.GID)}, Unmapped: service}, err
}

// MainUser returns the ids, inside the container, of the user that starts an instance's program.
func MainUser(in activate.Instance) (hostpath.IDs, error) {
	c, err := ImageConfig(in.Package)
	if err != nil {
		return hostpath.IDs{}, err
	}
	main, _, err := containerUser(in, c)
	return hostpath.IDs{UID: int(main.UID), GID: int(main.GID)}, err
}
