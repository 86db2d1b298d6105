package data

import (
	"context"
	"fmt"
	"io"
	"mime/multipart"

	"github.com/fxamacker/cbor/v2"

	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/snapshotstore"
)

// A directory that no module manages moves as a snapshot that State never lists. The stream has two parts: the snapshot's objects, and a
// directoryEnd. The sender writes nothing to its disk, which may be full.

const (
	partBoundary    = "0f6b1c8e54d7a92c3be7d1094a68f25ec7d3b0a9"
	maxDirectoryEnd = 256 << 20 // bytes
)

type directoryEnd[Extra any] struct {
	Root    string
	Extra   Extra
	Failure string
}

// SendDirectory writes a directory that nothing uses for ReceiveDirectory, together with extra. Its reader learns of every error.
func SendDirectory[Extra any](ctx context.Context, d *Store, s *state.State, w io.Writer, dir string, extra Extra) {
	d.UseKey(s)
	out := multipart.NewWriter(w)
	_ = out.SetBoundary(partBoundary) // the constant is valid
	objects, err := out.CreatePart(nil)
	if err != nil {
		return
	}
	info, err := d.cfg.Objects.SendState(ctx, dir, snapshotstore.StateOptions{}, func(frames io.Reader) error {
		_, err := io.Copy(objects, frames)
		return err
	})
	end := directoryEnd[Extra]{Root: info.Root.String(), Extra: extra}
	if err != nil {
		end.Failure = err.Error()
	} else if info.Changed > 0 {
		end.Failure = "another program is writing to " + dir
	}
	if last, err := out.CreatePart(nil); err == nil && cbor.NewEncoder(last).Encode(end) == nil {
		_ = out.Close() // the reader notices a stream that is cut off
	}
}

// ReceiveDirectory atomically replaces dir by what SendDirectory has written.
func ReceiveDirectory[Extra any](ctx context.Context, d *Store, s *state.State, r io.Reader, dir string) (extra Extra, err error) {
	d.UseKey(s)
	defer d.cfg.Objects.Hold().Release() // State does not know this copy
	in := multipart.NewReader(r, partBoundary)
	part, err := in.NextRawPart()
	if err != nil {
		return extra, err
	}
	if _, err := d.cfg.Objects.ReceiveObjects(ctx, part); err != nil {
		return extra, err
	}
	if part, err = in.NextRawPart(); err != nil {
		return extra, err
	}
	var end directoryEnd[Extra]
	decoding, _ := cbor.DecOptions{MaxArrayElements: maxDirectoryEnd}.DecMode() // the options are valid
	if err := decoding.NewDecoder(io.LimitReader(part, maxDirectoryEnd)).Decode(&end); err != nil {
		return extra, err
	}
	if end.Failure != "" {
		return extra, fmt.Errorf("%.500s", end.Failure)
	}
	root, err := snapshotstore.ParseID(end.Root)
	if err != nil {
		return extra, err
	}
	_, err = d.cfg.Objects.RestoreState(ctx, root, dir, snapshotstore.RestoreOptions{Discard: true})
	return end.Extra, err
}
