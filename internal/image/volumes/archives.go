package volumes

import (
	"archive/tar"
	"io"
	"sync"

	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// An archive has the owners that a container sees, and a snapshot has those of the disk.

// setIDBits would give a container's program the rights of an account of the machine that unpacks it.
const setIDBits = 0o6000

// Owners maps the ids in an archive to those that a state stores. None becomes an account of the machine: what is stored as 0
// goes to the service when it is loaded.
type Owners struct{ shared, container bool }

// OwnersFor returns those for the state of an instance.
func OwnersFor(r state.InstanceSpec) Owners {
	return Owners{shared: r.Container == types.Volume, container: r.Spec.Launch.Container.Enabled}
}

// Stored implements archive.OwnerMap.
func (o Owners) Stored(id, top uint32) uint32 {
	hasOwnVolumes := o.container && top >= IDs // it is the export of a state directory, which belongs to a service
	switch inside := seenInside(int(id)); {
	case !o.shared && !hasOwnVolumes:
		return 0
	case inside >= 0 && inside < IDs:
		return DiskBase + uint32(inside)
	}
	return Unowned
}

func seenInside(id int) int {
	if id >= DiskBase && id-DiskBase < IDs {
		return id - DiskBase
	}
	return id
}

// Export passes on the tar archive that stored writes of a snapshot, with the owners that containers see.
func Export(of state.Snapshot, w io.Writer, stored func(io.Writer) error) error {
	if of.Container != types.Volume && !types.Runs(of.Type) {
		return stored(w)
	}
	from, to := io.Pipe()
	var writing sync.WaitGroup
	defer writing.Wait()
	writing.Go(func() { to.CloseWithError(stored(to)) })
	err := copyAsSeenInside(tar.NewWriter(w), tar.NewReader(from))
	if err == nil { // stored may yet fail
		_, err = io.Copy(io.Discard, from)
	}
	from.CloseWithError(err)
	return err
}

func copyAsSeenInside(w *tar.Writer, r *tar.Reader) error {
	buffer := make([]byte, 256<<10)
	for {
		h, err := r.Next()
		if err == io.EOF { // not a wrapped one, which is a failure of the writer
			return w.Close()
		}
		if err != nil {
			return err
		}
		uid, gid := seenInside(h.Uid), seenInside(h.Gid)
		if changes := uid != h.Uid || gid != h.Gid; changes && h.Typeflag != tar.TypeDir {
			h.Mode &^= setIDBits
		}
		h.Uid, h.Gid, h.Format = uid, gid, tar.FormatPAX
		if err := w.WriteHeader(h); err != nil {
			return err
		}
		if _, err := io.CopyBuffer(w, r, buffer); err != nil {
			return err
		}
	}
}
