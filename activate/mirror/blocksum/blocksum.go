// Package blocksum finds the blocks in which the two copies of a mirrored disk differ, while both are being written.
//
// It replaces DRBD's online verification, which marks blocks but never unmarks them. A second run of that cannot clear a false alarm, and the next
// connection overwrites the marked blocks before anybody has saved them.
package blocksum

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"os"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/internal/wait"
)

const (
	// BlockSize is the smallest write of the mirrored file system, so a block that changes on one node is written completely on both.
	BlockSize = 4096
	// PartSize is the most bytes that are compared at once.
	PartSize = 16 << 20

	readBufferBytes = 1 << 20
	checksumBytes   = 4

	firstRecheckDelay = 125 * time.Millisecond
	// maxRechecks rechecks with doubling pauses take 32 s, longer than the 30 s in which the kernel rewrites a page that changed during a write.
	maxRechecks = 8
)

// Part is a range of a disk in bytes, aligned to BlockSize.
type Part struct {
	Offset int64 `json:"offset"`
	Length int64 `json:"length"`
}

// Sums holds a CRC-32C for each block of a Part. The two nodes may run different releases, so the algorithm must never change.
type Sums []byte

var (
	castagnoli        = crc32.MakeTable(crc32.Castagnoli)
	zeroBlockChecksum = crc32.Checksum(make([]byte, BlockSize), castagnoli)
)

func (s Sums) blockCount() int             { return len(s) / checksumBytes }
func (s Sums) checksumAt(block int) uint32 { return binary.BigEndian.Uint32(s[block*checksumBytes:]) }

// DataBytes returns the total size of the blocks that are not all zeros. Reading zero blocks rarely causes disk I/O.
func (s Sums) DataBytes() (bytes int64) {
	for block := range s.blockCount() {
		if s.checksumAt(block) != zeroBlockChecksum {
			bytes += BlockSize
		}
	}
	return bytes
}

// SumFile computes the block checksums of a part of a file. It bypasses the page cache if the file system allows that.
func SumFile(path string, part Part) (Sums, error) {
	if part.Offset < 0 || part.Length <= 0 || part.Length > PartSize || (part.Offset|part.Length)%BlockSize != 0 {
		return nil, fmt.Errorf("internal error: checksums were requested for an invalid range of the mirrored disk (%d bytes at offset %d)", part.Length, part.Offset)
	}
	file, err := os.OpenFile(path, os.O_RDONLY|unix.O_DIRECT, 0)
	if errors.Is(err, unix.EINVAL) {
		file, err = os.Open(path)
	}
	if err != nil {
		return nil, err
	}
	defer file.Close()
	buffer, err := unix.Mmap(-1, 0, readBufferBytes, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_ANON|unix.MAP_PRIVATE) // the buffer comes from mmap, because direct I/O needs aligned memory
	if err != nil {
		return nil, os.NewSyscallError("mmap", err)
	}
	defer unix.Munmap(buffer) //nolint:errcheck // it fails only for what is no mapping
	sums := make(Sums, 0, part.Length/BlockSize*checksumBytes)
	for done := int64(0); done < part.Length; done += readBufferBytes {
		chunk := buffer[:min(readBufferBytes, part.Length-done)]
		if _, err := file.ReadAt(chunk, part.Offset+done); err != nil {
			return nil, fmt.Errorf("at byte %d: %w", part.Offset+done, err)
		}
		for block := range slices.Chunk(chunk, BlockSize) {
			sums = binary.BigEndian.AppendUint32(sums, crc32.Checksum(block, castagnoli))
		}
	}
	return sums, nil
}

// Look is a function that returns the checksums of one disk range on both nodes. It fails unless the two copies are connected and in sync.
type Look func(context.Context) (own, peer Sums, _ error)

// Differences returns how many blocks differ permanently. A write in progress may have reached only one copy, so a block counts only if it stays
// unchanged on both sides for half a minute. If no such block remains, Differences returns much sooner.
func Differences(ctx context.Context, look Look) (blocks int, _ error) {
	own, peer, err := look(ctx)
	if err != nil {
		return 0, err
	}
	if len(peer) != len(own) {
		return 0, errChecksumCountMismatch
	}
	var suspects []int
	for block := range own.blockCount() {
		if own.checksumAt(block) != peer.checksumAt(block) {
			suspects = append(suspects, block)
		}
	}
	for i := 0; i < maxRechecks && len(suspects) > 0; i++ {
		if wait.For(ctx, firstRecheckDelay<<i); ctx.Err() != nil {
			return 0, ctx.Err()
		}
		ownNow, peerNow, err := look(ctx)
		if err != nil {
			return 0, err
		}
		if len(ownNow) != len(own) || len(peerNow) != len(own) {
			return 0, errChecksumCountMismatch
		}
		suspects = slices.DeleteFunc(suspects, func(block int) bool {
			return ownNow.checksumAt(block) != own.checksumAt(block) || peerNow.checksumAt(block) != peer.checksumAt(block)
		})
	}
	return len(suspects), nil
}

var errChecksumCountMismatch = errors.New("the two copies of the mirrored disk cannot be compared, because their nodes returned different numbers of checksums")
