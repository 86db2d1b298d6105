// Package budget decides how much of a disk Isonomia may take for itself, and where a snapshot goes that finds no room.
// docs/guides/DISK.md has the limits as a table.
package budget

const (
	// Small is how much one piece of work may write whatever room there is.
	Small = 4 << 20

	// On a large disk, the shares below are more than anybody needs at short notice.
	maxNodeReserve = 256 << 20
	maxHeadroom    = 1 << 30
	maxComfort     = 10 << 30
)

// NodeReserve returns the bytes of a disk that stay free for the node's own log and journal.
func NodeReserve(size int64) int64 { return min(size/20, maxNodeReserve) }

// Reserve returns the bytes of a disk that housekeeping leaves to the services and the node.
func Reserve(size int64) int64 { return NodeReserve(size) + min(size/20, maxHeadroom) }

// Comfort returns the free bytes of a disk below which history gives way, and files go straight to a remote.
func Comfort(size int64) int64 { return min(size/4, maxComfort) }

// Disk is a file system, in bytes.
type Disk struct{ Size, Free int64 }

// Left returns how much more housekeeping may write. It is negative once the services use their reserve.
func (d Disk) Left() int64 { return d.Free - Reserve(d.Size) }

// Admits reports whether housekeeping may begin to write so many bytes.
func (d Disk) Admits(bytes int64) bool { return bytes <= max(d.Left(), Small) }

// Overdrawn reports whether housekeeping that has written so many bytes must end.
func (d Disk) Overdrawn(written int64) bool { return written > Small && d.Left() < 0 }

// CrowdedBy reports whether so many more bytes would leave less than Comfort.
func (d Disk) CrowdedBy(bytes int64) bool { return bytes > max(d.Free-Comfort(d.Size), Small) }

// Spares reports whether a copy that nobody asked for may grow by so many bytes, to that size.
func (d Disk) Spares(size, growth int64) bool {
	return size <= Small || growth <= d.Free-Comfort(d.Size)
}

// NeedsBack reports whether such a copy must go: the services use their reserve, and it is large enough to matter.
func (d Disk) NeedsBack(size int64) bool { return d.Left() < 0 && size > max(d.Size/50, Small) }

// Spills reports whether the rest of a dump or a chain, of which the store has so many bytes, goes to a remote. That begins well
// below Comfort, so that history gives way first. A small database stays as long as it can, since it would free nothing.
// passing is what other work will soon free again.
func (d Disk) Spills(stored, passing int64) bool {
	tight, large := d.Free+passing < (Comfort(d.Size)+Reserve(d.Size))/2, stored > d.Size/50
	return stored > Small && tight && large || d.MustSpill(stored)
}

// MustSpill is Spills for a dump whose service is stopped, and would wait for the upload.
func (d Disk) MustSpill(stored int64) bool { return stored > Small && d.Left() < Small }

// Place is where a new snapshot is kept.
type Place int

// A node's own store, or a remote.
const (
	Store Place = iota
	Remote
)

// Places returns where to try, in turn, files that would grow the store by so many bytes, on a node that has a remote.
// hurried says that their service is stopped, and that the remote has nothing of them yet.
func (d Disk) Places(growth int64, hurried bool) []Place {
	switch fits := d.Admits(growth); {
	case !d.CrowdedBy(growth), fits && hurried:
		return []Place{Store, Remote}
	case fits:
		return []Place{Remote, Store}
	}
	return []Place{Remote}
}
