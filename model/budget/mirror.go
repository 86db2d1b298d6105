package budget

const (
	// leastMirrorRoom is what programs may write while a mirror grows.
	leastMirrorRoom = 512 << 20
	leastMirror     = 1 << 30
	// MirrorStep is the unit of a mirror's size.
	MirrorStep = 64 << 20
)

// MirrorRoom returns the free bytes below which a mirror grows.
func MirrorRoom(used int64) int64 { return max(leastMirrorRoom, used/5) }

// MirrorSize returns the size to which it then grows.
func MirrorSize(used int64) int64 {
	size := max(leastMirror, used+2*MirrorRoom(used))
	return size / MirrorStep * MirrorStep
}
