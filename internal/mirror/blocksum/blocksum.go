// Package blocksum finds the blocks in which the two copies of a mirror differ, while both take writes.
//
// DRBD's online verification is not used, because it only ever marks blocks. A second run cannot clear a false alarm, and the
// next connection overwrites the marked blocks before anybody has saved them.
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
	// BlockSize is the smallest write of the mirrored file system. So a block that changes on one side is written whole on both.
	BlockSize = 4096
	// PartSize is the most that is compared at once.
	PartSize = 16 << 20

	readSize = 1 << 20
	sumSize  = 4

	firstPause = 125 * time.Millisecond
	// rechecks, each after twice the last pause, take 32 s. The kernel rewrites a page within 30 s if it has changed during its last write.
	rechecks = 8
)

// Part is a range of a disk in bytes, aligned to BlockSize.
type Part struct {
	Offset int64 `json:"offset"`
	Length int64 `json:"length"`
}

// Sums has a CRC-32C for each block of a Part. Both nodes compute it, so no release may change that.
type Sums []byte

var (
	castagnoli = crc32.MakeTable(crc32.Castagnoli)
	sumOfZeros = crc32.Checksum(make([]byte, BlockSize), castagnoli)
)

func (s Sums) blocks() int         { return len(s) / sumSize }
func (s Sums) at(block int) uint32 { return binary.BigEndian.Uint32(s[block*sumSize:]) }

// DataBytes returns the size of the blocks that are not all zeros. Reading the others rarely reaches the disk.
func (s Sums) DataBytes() (bytes int64) {
	for block := range s.blocks() {
		if s.at(block) != sumOfZeros {
			bytes += BlockSize
		}
	}
	return bytes
}

// SumFile reads a part of a file from the disk itself, past the page cache, if the file system allows that.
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
	buffer, err := unix.Mmap(-1, 0, readSize, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_ANON|unix.MAP_PRIVATE) // direct I/O needs alignment
	if err != nil {
		return nil, os.NewSyscallError("mmap", err)
	}
	defer unix.Munmap(buffer) //nolint:errcheck // it fails only for what is no mapping
	sums := make(Sums, 0, part.Length/BlockSize*sumSize)
	for done := int64(0); done < part.Length; done += readSize {
		chunk := buffer[:min(readSize, part.Length-done)]
		if _, err := file.ReadAt(chunk, part.Offset+done); err != nil {
			return nil, fmt.Errorf("at byte %d: %w", part.Offset+done, err)
		}
		for block := range slices.Chunk(chunk, BlockSize) {
			sums = binary.BigEndian.AppendUint32(sums, crc32.Checksum(block, castagnoli))
		}
	}
	return sums, nil
}

// Look returns the Sums of the same Part of both copies. It fails unless the copies are connected and in sync.
type Look func(context.Context) (own, peer Sums, _ error)

// Differences returns how many blocks differ for good. A write that is under way has reached only one copy, so a block counts only
// if it has stayed as it is on both sides for half a minute. If none does, Differences returns much sooner.
func Differences(ctx context.Context, look Look) (blocks int, _ error) {
	own, peer, err := look(ctx)
	if err != nil {
		return 0, err
	}
	if len(peer) != len(own) {
		return 0, errLength
	}
	var suspects []int
	for block := range own.blocks() {
		if own.at(block) != peer.at(block) {
			suspects = append(suspects, block)
		}
	}
	for i := 0; i < rechecks && len(suspects) > 0; i++ {
		if wait.For(ctx, firstPause<<i); ctx.Err() != nil {
			return 0, ctx.Err()
		}
		ownNow, peerNow, err := look(ctx)
		if err != nil {
			return 0, err
		}
		if len(ownNow) != len(own) || len(peerNow) != len(own) {
			return 0, errLength
		}
		suspects = slices.DeleteFunc(suspects, func(block int) bool {
			return ownNow.at(block) != own.at(block) || peerNow.at(block) != peer.at(block)
		})
	}
	return len(suspects), nil
}

var errLength = errors.New("the two copies of the mirrored disk cannot be compared, because their nodes returned different numbers of checksums")
