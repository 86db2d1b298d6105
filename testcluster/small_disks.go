//go:build linux

package testcluster

import (
	"errors"
	"os"
)

// smallDiskBytes is the least that mkfs.xfs accepts.
const smallDiskBytes = 320 << 20

// smallDiskFormats has the commands that make a file system with some thousand inodes, by its type.
var smallDiskFormats = map[string][]string{
	"ext4": {"mkfs.ext4", "-q", "-m0", "-Tdefault", "-N6000", "-Elazy_journal_init"},
	"xfs":  {"mkfs.xfs", "-q", "-imaxpct=1"},
}

// WithSmallDisk gives each node an "ext4" or "xfs" disk whose bytes and inodes are quickly used up. Unlike with WithExt4, a power cut loses nothing.
func WithSmallDisk(fileSystem string) Option {
	return func(c *config) { c.smallDisk = fileSystem }
}

func mountSmallDisk(fileSystem, dir string) error {
	image, format := dir+".img", smallDiskFormats[fileSystem]
	if err := errors.Join(os.WriteFile(image, nil, 0o600), os.Truncate(image, smallDiskBytes)); err != nil {
		return err
	}
	if err := runTool(format[0], append(format[1:], image)...); err != nil {
		return err
	}
	if err := runTool("mount", "-t", fileSystem, "-o", "loop", image, dir); err != nil {
		return err
	}
	return os.RemoveAll(dir + "/lost+found")
}
