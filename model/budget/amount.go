package budget

const (
	// FewInodes is to inodes what Small is to bytes.
	FewInodes = 50

	maxNodeReserveInodes = 1000

	// SpareParts is the number of equal parts in which a node sets spare space aside, and gives it up on a full disk.
	SpareParts = 8
	// PartsOfStart is how many of them are enough to start a container.
	PartsOfStart       = 2
	maxSparePartBytes  = 1 << 20
	maxSparePartInodes = 32
	maxLogAheadBytes   = 8 << 20
)

// Amount is a part of a file system, which can run out of either bytes or inodes.
type Amount struct{ Bytes, Inodes int64 }

// Plus returns the sum of two amounts.
func (a Amount) Plus(b Amount) Amount { return Amount{a.Bytes + b.Bytes, a.Inodes + b.Inodes} }

// Beyond returns how much a has more than b. Neither number is negative.
func (a Amount) Beyond(b Amount) Amount {
	return Amount{max(a.Bytes-b.Bytes, 0), max(a.Inodes-b.Inodes, 0)}
}

// FileSystem has the size and the free part of a file system. Size.Inodes is 0 if their number is not limited.
type FileSystem struct{ Size, Free Amount }

// NodeReserve returns what must be free for the disk not to count as full.
func (f FileSystem) NodeReserve() Amount {
	return Amount{NodeReserve(f.Size.Bytes), min(f.Size.Inodes/100, maxNodeReserveInodes)}
}

// Lack returns what would have to be freed for need to fit.
func (f FileSystem) Lack(need Amount) Amount {
	if f.Size.Inodes == 0 {
		need.Inodes = 0
	}
	return need.Beyond(f.Free)
}

// IsFull reports whether less than the node's reserve is free.
func (f FileSystem) IsFull() bool { return f.Lack(f.NodeReserve()) != Amount{} }

// AfterBeingFull returns the file system as a node sees it whose disk has been full. That node needs a quarter more than its reserve to recover.
func (f FileSystem) AfterBeingFull() FileSystem {
	reserve := f.NodeReserve()
	f.Free = f.Free.Beyond(Amount{reserve.Bytes / 4, reserve.Inodes / 4})
	return f
}

// IsFilledBy reports whether the disk is full, and would have the node's reserve of what it lacks most without these files.
func (f FileSystem) IsFilledBy(files Amount) bool {
	reserve := f.NodeReserve()
	if f.LacksInodes() {
		return files.Inodes >= reserve.Inodes
	}
	return f.IsFull() && files.Bytes >= reserve.Bytes
}

// LacksInodes reports whether the disk is full because of its inodes, rather than its bytes.
func (f FileSystem) LacksInodes() bool {
	lack, reserve := f.Lack(f.NodeReserve()), f.NodeReserve()
	return lack.Inodes > 0 && float64(lack.Inodes)/float64(reserve.Inodes) > float64(lack.Bytes)/float64(max(reserve.Bytes, 1))
}

// SparePart returns the size of one of the SpareParts.
func (f FileSystem) SparePart() Amount {
	return Amount{min(f.Size.Bytes/400, maxSparePartBytes), min(f.Size.Inodes/400, maxSparePartInodes)}
}

// IsExhausted reports whether so little is free that even the few small files of a container's start may not fit.
func (f FileSystem) IsExhausted() bool { return f.Lack(f.Spare(PartsOfStart)) != Amount{} }

// PartsForContainer returns how many of the SpareParts must be released for a new container to fit. That exceeds PartsOfStart on a very small disk,
// whose parts are smaller.
func (f FileSystem) PartsForContainer() (parts int64) {
	lack := f.Lack(Amount{PartsOfStart * maxSparePartBytes, PartsOfStart * maxSparePartInodes})
	for parts < SpareParts && lack.Beyond(f.Spare(parts)) != (Amount{}) {
		parts++
	}
	return parts
}

// Spare returns the size of so many of the SpareParts.
func (f FileSystem) Spare(parts int64) Amount {
	part := f.SparePart()
	return Amount{parts * part.Bytes, parts * part.Inodes}
}

// LogAhead returns how many bytes the file of the raft log keeps allocated beyond its end. That is enough for some ten thousand entries.
func (f FileSystem) LogAhead() int64 { return min(f.Size.Bytes/100, maxLogAheadBytes) }
