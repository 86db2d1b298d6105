package budget

const (
	// minMirrorFreeBytes is the free space that programs can still write to while a mirror (replicated disk) is being enlarged.
	minMirrorFreeBytes = 512 << 20
	minMirrorSizeBytes = 1 << 30
	// MirrorStep is the granularity of a mirrored disk's size, in bytes.
	MirrorStep = 64 << 20
	// AmpleMirrorRoom is the free space that a mirrored disk keeps if its nodes can spare it. Some programs check for free space first.
	AmpleMirrorRoom = 4 << 30
)

// MirrorRoom returns the free space, in bytes, below which a mirrored disk is enlarged.
func MirrorRoom(used int64) int64 { return max(minMirrorFreeBytes, used/5) }

// MirrorSize returns the size to which a mirrored disk is enlarged, given the bytes in use.
func MirrorSize(used int64) int64 {
	size := max(minMirrorSizeBytes, used+2*MirrorRoom(used))
	return size / MirrorStep * MirrorStep
}

// MirrorSizeWith is like MirrorSize, but leaves at least the given number of bytes free.
func MirrorSizeWith(used, free int64) int64 {
	if free == 0 {
		return MirrorSize(used)
	}
	return max(MirrorSize(used), (used+free+minMirrorFreeBytes)/MirrorStep*MirrorStep)
}

// SpareMirrorRoom returns how much free space a mirror should have, given its current free space and the disks that store it. A mirror never shrinks,
// so it takes at most a third of the space that it shares with the other users of a disk.
func SpareMirrorRoom(free int64, disks ...Disk) int64 {
	room := int64(AmpleMirrorRoom)
	for _, d := range disks {
		room = min(room, (d.Left()+free)/3)
	}
	return room
}

// GrowthReason says why a mirror should grow.
type GrowthReason int

// Values of GrowthReason, from least to most urgent. Only ForData accepts a partial growth, because a mirror never gives space back.
const (
	NoGrowth   GrowthReason = iota
	ForSpare                // the nodes that store the mirrored disk have space to spare
	ForSetting              // the service's configuration asks for more free space
	ForData                 // the mirrored disk is almost full
)

// Growth says by how many bytes a mirror should grow, and why.
type Growth struct {
	Reason GrowthReason
	Wanted int64
}

// MirrorGrowth decides whether and how much to enlarge a mirrored disk. asked is the free space that the model requests; if it is 0, the argument
// spare is the target.
func MirrorGrowth(used, free, asked, spare int64) Growth {
	switch {
	case free < MirrorRoom(used):
		return Growth{ForData, MirrorSize(used) - used - free}
	case free < asked:
		return Growth{ForSetting, MirrorSizeWith(used, asked) - used - free}
	case asked == 0 && free < spare/4*3:
		return Growth{ForSpare, spare - free}
	}
	return Growth{}
}
