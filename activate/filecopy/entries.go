package filecopy

import (
	"archive/tar"
	"errors"
	"fmt"
	"io"
	"io/fs"
)

// EachEntry calls unpack with every entry of a tar archive, until unpack returns an error. fs.SkipAll ends the reading without an error.
// Global headers, such as the one that git archive writes, are left out. It is up to unpack to keep names inside its directory, and to limit sizes.
func EachEntry(archive io.Reader, unpack func(h *tar.Header, content io.Reader) error) error {
	for entries := tar.NewReader(archive); ; {
		h, err := entries.Next()
		switch {
		case err == io.EOF: //nolint:errorlint // a wrapped one is a failure of the sender
			return nil
		case err != nil:
			return fmt.Errorf("read the archive: %w", err)
		case h.Typeflag == tar.TypeXGlobalHeader:
			continue
		}
		if err := unpack(h, entries); errors.Is(err, fs.SkipAll) {
			return nil
		} else if err != nil {
			return err
		}
	}
}
