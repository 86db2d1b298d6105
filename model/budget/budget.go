// Package budget decides how much disk space and time Isonomia's own work, such as snapshots, may use, and where a snapshot is stored when the disk
// is too full. docs/guides/DISK.md has the limits as a table.
package budget

const (
	// Small is the number of bytes that a single task may always write, however full the disk is.
	Small = 4 << 20

	// Upper limits for the disk reserves, since a fixed fraction of a large disk would be more than is ever needed at short notice.
	maxNodeReserveBytes       = 256 << 20
	maxServiceHeadroomBytes   = 1 << 30
	maxEvictionThresholdBytes = 10 << 30
)

// NodeReserve returns the bytes of a disk that stay free for the node's own log and journal.
func NodeReserve(size int64) int64 { return min(size/20, maxNodeReserveBytes) }

// Reserve returns the bytes of a disk that background tasks, such as snapshots, must leave free for the services and the node.
func Reserve(size int64) int64 { return NodeReserve(size) + min(size/20, maxServiceHeadroomBytes) }

// Comfort returns the free-space threshold below which old snapshots are evicted, and new snapshots go straight to a backup remote.
func Comfort(size int64) int64 { return min(size/4, maxEvictionThresholdBytes) }

// Disk has the total and free space of a file system, in bytes.
type Disk struct{ Size, Free int64 }

// Left returns how many more bytes background tasks may write. It is negative once the services are using the reserved space.
func (d Disk) Left() int64 { return d.Free - Reserve(d.Size) }

// Admits reports whether a background task may start writing the given number of bytes.
func (d Disk) Admits(bytes int64) bool { return bytes <= max(d.Left(), Small) }

// Overdrawn reports whether a background task that has written the given number of bytes must stop, because the reserve is reached.
func (d Disk) Overdrawn(written int64) bool { return written > Small && d.Left() < 0 }

// CrowdedBy reports whether writing the given number of bytes would leave so little free space that old snapshots are evicted; see Comfort.
func (d Disk) CrowdedBy(bytes int64) bool { return bytes > max(d.Free-Comfort(d.Size), Small) }

// Spares reports whether the disk has room for an automatic, optional snapshot to grow by growth bytes, to a total of size.
func (d Disk) Spares(size, growth int64) bool {
	return size <= Small || growth <= d.Free-Comfort(d.Size)
}

// NeedsBack reports whether an optional snapshot must be deleted: free space is below the disk's reserve, and the snapshot's size is large enough to
// matter.
func (d Disk) NeedsBack(size int64) bool { return d.Left() < 0 && size > max(d.Size/50, Small) }

// Spills reports whether the rest of a database dump or WAL archive should go to a backup remote, given the bytes already stored locally. That starts
// well below Comfort, so that old snapshots are evicted first. A small database stays local as long as possible, since moving it would free little.
// passing is the space that other tasks will soon free again.
func (d Disk) Spills(stored, passing int64) bool {
	tight, large := d.Free+passing < (Comfort(d.Size)+Reserve(d.Size))/2, stored > d.Size/50
	return stored > Small && tight && large || d.MustSpill(stored)
}

// MustSpill is like Spills, but moves a dump to the backup remote later. It is for a stopped service, whose downtime would include the upload.
func (d Disk) MustSpill(stored int64) bool { return stored > Small && d.Left() < Small }

// Place is where a new snapshot is stored: on the node or on a backup remote.
type Place int

// Values of Place: the node's own store, or a backup remote.
const (
	Store Place = iota
	Remote
)

// Places returns, in order of preference, where to store a snapshot that adds growth bytes, on a node with a backup remote. hurried means that the
// service is stopped, and that the remote has none of its data yet.
func (d Disk) Places(growth int64, hurried bool) []Place {
	switch fits := d.Admits(growth); {
	case !d.CrowdedBy(growth), fits && hurried:
		return []Place{Store, Remote}
	case fits:
		return []Place{Remote, Store}
	}
	return []Place{Remote}
}
