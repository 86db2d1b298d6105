package activate

import (
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
)

// StreamDumper is a module that can stream its dumps, so that they need no disk space.
type StreamDumper interface {
	// DumpInto is like Dump, but writes the large files to a sink, which may leave those files empty in dir.
	DumpInto(ctx context.Context, in Instance, dir string, final bool, large FileSink) (Payload, error)
}

// DumpSizer is a module that knows a lower bound of a dump's size, so that the caller can refuse a dump that cannot fit on the disk.
type DumpSizer interface {
	// LeastDump returns how many bytes Dump writes at least.
	LeastDump(in Instance) int64
}

// FileSink creates one file of a dump from the output of write. It may be as slow as an upload.
type FileSink func(name string, write func(io.Writer) error) error

// FilesIn returns a FileSink that writes the dump's files into a directory.
func FilesIn(dir string) FileSink {
	return func(name string, write func(io.Writer) error) error {
		f, err := os.OpenFile(filepath.Join(dir, name), os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
		if err != nil {
			return err
		}
		err = write(f)
		return errors.Join(err, f.Close())
	}
}
