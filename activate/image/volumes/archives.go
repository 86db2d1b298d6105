package volumes

import (
	"archive/tar"
	"cmp"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"

	"github.com/isonomia-mesh/isonomia/internal/xattr"
	"github.com/isonomia-mesh/isonomia/model/rights"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// An exported or imported archive has the IDs that a container sees, as owners and in ACLs, whereas a snapshot has the IDs stored on the host's disk.

// setIDBits are the setuid and setgid bits. They would give a container's program the rights of an account on the machine that unpacks it.
const setIDBits = 0o6000

// Owners maps the user and group IDs in an archive to the IDs stored on disk. Outside host paths, no ID maps to an account of the host: files
// stored with ID 0 are given to the service when they are loaded.
type Owners struct {
	shared, container bool
	// A host path has no idmapped mount of its own. It stores the node's IDs, or else those of the service that writes to it.
	hasNodeIDs bool
	writer     uint32
}

// OwnersFor returns the id mapping for an instance's data.
func OwnersFor(r state.InstanceSpec) Owners {
	return Owners{shared: r.Container == types.Volume, container: r.Spec.Launch.Container.Enabled}
}

// OwnersIn is OwnersFor for an instance that may be a host path, whose IDs depend on the services that use it.
func OwnersIn(s *state.State, r state.InstanceSpec) Owners {
	o := OwnersFor(r)
	if r.Spec.HostPath == "" {
		return o
	}
	for user := range s.SystemRefs(r.System) {
		if user.Obsolete || !user.WritesTo(r) {
			continue
		}
		isInPath := func(dir string) bool { return rights.IsWithin(dir, r.Spec.HostPath) }
		o.hasNodeIDs = o.hasNodeIDs || slices.ContainsFunc(rights.NodeOwners(user.Spec.Launch), isInPath)
		o.writer = cmp.Or(o.writer, uint32(user.Spec.UID))
	}
	return o
}

// HasNodeIDs reports whether the data is a host path in which containers use the node's own IDs.
func (o Owners) HasNodeIDs() bool { return o.hasNodeIDs }

// Stored returns the owner ID to store on disk for an ID in an archive. It implements archive.OwnerMap.
func (o Owners) Stored(id, top uint32) uint32 {
	hasOwnVolumes := o.container && top >= IDs // the archive is the export of a service's whole data directory
	switch inside := idInsideContainer(int(id)); {
	case o.hasNodeIDs:
		return id % IDs // the ranges of containers and volumes begin at multiples of IDs
	case o.writer != 0 && isInSomeRange(id): // the export of another host path, and not its container's main user
		return usualRangeBase(o.writer) + id%IDs
	case o.writer != 0:
		return o.writer
	case !o.shared && !hasOwnVolumes:
		return 0
	case inside >= 0 && inside < IDs:
		return DiskBase + uint32(inside)
	}
	return Unowned
}

// InVolume returns the ID that a volume stores for an ID of this host path. The files of a container's main user go to the volume's first writer.
func (o Owners) InVolume(id int) int {
	switch {
	case id >= Unowned && id < DiskBase+IDs:
		return id
	case o.hasNodeIDs || isInSomeRange(uint32(id)): //nolint:gosec // IDs have 32 bits
		return DiskBase + id%IDs
	}
	return Unowned
}

// StoredInACL returns the ID to store on disk for an ID in an archive's ACL. It implements archive.OwnerMap.
func (o Owners) StoredInACL(id, top uint32) (uint32, error) {
	if o.hasNodeIDs {
		return o.Stored(id, top), nil
	}
	if o.Stored(id, top) == 0 {
		return 0, errors.New("only the volumes of containers can take ACLs from elsewhere, because other IDs are the node's own: " +
			"remove the ACLs with setfacl -Rb, or import an archive without them")
	}
	return ImportedIDs{}.StoredInACL(id)
}

// IsContainerID reports whether an ID on disk stands for an ID inside containers, whichever service mounts the volume.
func IsContainerID(id uint32) bool { return id/IDs == DiskBase/IDs }

func idInsideContainer(id int) int {
	if id >= DiskBase && id-DiskBase < IDs {
		return id - DiskBase
	}
	return id
}

// Export copies a snapshot's tar archive (written by the callback stored) to w, and converts the owner IDs to those that containers see.
func Export(of state.Snapshot, w io.Writer, stored func(io.Writer) error) error {
	if of.Container != types.Volume && !types.Runs(of.Type) {
		return stored(w)
	}
	from, to := io.Pipe()
	var writing sync.WaitGroup
	defer writing.Wait()
	writing.Go(func() { to.CloseWithError(stored(to)) })
	err := copyTarWithContainerIDs(tar.NewWriter(w), tar.NewReader(from))
	if err == nil { // drain the pipe, because the callback that writes the archive may still fail
		_, err = io.Copy(io.Discard, from)
	}
	from.CloseWithError(err)
	return err
}

func copyTarWithContainerIDs(w *tar.Writer, r *tar.Reader) error {
	buffer := make([]byte, 256<<10)
	for {
		h, err := r.Next()
		if err == io.EOF { // only a plain io.EOF; a wrapped one is a failure of the writer
			return w.Close()
		}
		if err != nil {
			return err
		}
		uid, gid := idInsideContainer(h.Uid), idInsideContainer(h.Gid)
		if changes := uid != h.Uid || gid != h.Gid; changes && h.Typeflag != tar.TypeDir {
			h.Mode &^= setIDBits
		}
		h.Uid, h.Gid, h.Format = uid, gid, tar.FormatPAX
		convertACLsToContainerIDs(h)
		if err := w.WriteHeader(h); err != nil {
			return err
		}
		if _, err := io.CopyBuffer(w, r, buffer); err != nil {
			return err
		}
	}
}

// convertACLsToContainerIDs leaves a malformed ACL as it is, which must not keep anybody from exporting the files.
func convertACLsToContainerIDs(h *tar.Header) {
	attributes, err := xattr.OfHeader(h)
	if err == nil {
		attributes, err = attributes.WithIDs(func(id uint32) (uint32, error) { return uint32(idInsideContainer(int(id))), nil })
	}
	if err == nil {
		attributes.AddTo(h)
	}
}

const (
	// IDs is how many user ids, and group ids, a container has.
	IDs = 1 << 16
	// DiskBase is the owner ID that a volume stores on disk for ID 0 of any container. systemd reserves this "foreign" range for that purpose.
	DiskBase = 0x7FFE0000
	// Unowned is the owner ID of imported files that have no owner yet. They are given to the first service that writes to the volume.
	Unowned = DiskBase - 1

	nobodyUID = 65534
)

// ImportedIDs maps the owners in an imported archive to the ids that a volume stores.
type ImportedIDs struct{}

// OfTop returns the owner of the volume's top directory if the archive has no entry for it. Unowned lets the first writer create files there.
func (ImportedIDs) OfTop() uint32 { return Unowned }

// Stored returns the owner ID that a volume stores on disk for an ID in the archive. It is never the ID of an account on the host.
func (ImportedIDs) Stored(id uint32) uint32 {
	switch {
	case id < IDs:
		return DiskBase + id
	case id >= Unowned && id < DiskBase+IDs: // the ID is already in its on-disk form, as in the export of a snapshot
		return id
	}
	return DiskBase + nobodyUID
}

// StoredInACL returns the ID that a volume stores on disk for an ID in the archive's ACLs.
func (ImportedIDs) StoredInACL(id uint32) (uint32, error) {
	inside := uint32(idInsideContainer(int(id)))
	if inside >= IDs {
		return 0, fmt.Errorf("IDs in a container cannot be above %d: remove the entry with setfacl -x or, "+
			"if rootless containers wrote the data, read it under rootlesskit or podman unshare", IDs-1)
	}
	return DiskBase + inside, nil
}
