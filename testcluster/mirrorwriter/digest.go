package main

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"slices"

	"golang.org/x/sys/unix"
)

// printDiskImageDigest prints a line for each 16 MiB of an image that are not all zeros. It shares no code with the product's comparison.
func printDiskImageDigest(path string) error {
	const partSize, blockSize = 16 << 20, 4096
	image, err := os.OpenFile(path, os.O_RDONLY|unix.O_DIRECT, 0)
	if err != nil {
		return err
	}
	defer image.Close()
	part, err := unix.Mmap(-1, 0, partSize, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_ANON|unix.MAP_PRIVATE)
	if err != nil {
		return err
	}
	zeros := make([]byte, blockSize)
	hasData := func(block []byte) bool { return !bytes.Equal(block, zeros) }
	for offset := int64(0); ; offset += partSize {
		offset, err = image.Seek(offset, unix.SEEK_DATA)
		if errors.Is(err, unix.ENXIO) {
			return nil
		}
		if err != nil {
			return err
		}
		offset -= offset % partSize
		if _, err := image.ReadAt(part, offset); err != nil {
			return err
		}
		if slices.ContainsFunc(slices.Collect(slices.Chunk(part, blockSize)), hasData) {
			fmt.Printf("%d MiB: %.6x\n", offset>>20, sha256.Sum256(part))
		}
	}
}
