package snapshotstore

import (
	"errors"
	"io"
	"os"
	"strings"
	"testing"
)

// spillOf streams a file from one store, which may keep room bytes of it, to another.
func spillOf(t *testing.T, here, far *lending, content string, room int64, sent ID) (info StateInfo, parcels int) {
	t.Helper()
	fetch := func(root ID) error { return far.Fetch(t.Context(), root, []Source{here}, FetchOptions{}) }
	d, err := here.NewDraft(&streamedKey)
	check(t, err)
	defer d.Close()
	d.SpillTo(t.Context(), Spill{Sent: sent, Begins: func(stored int64) (bool, error) { return stored >= room, nil },
		Send: func(parcel ID) error { parcels++; return fetch(parcel) }})
	check(t, d.AddFile("rows", text("of a try that was given up", nil)))
	check(t, d.AddFile("rows", text(content, nil)))
	info, err = d.Finish(t.Context(), files(t, map[string]string{"rows": "", "schema": "small"}), nil)
	check(t, err)
	check(t, fetch(info.Root))
	check(t, far.ReadThrough(t.Context(), info.Root, nil))
	return info, parcels
}

func text(content string, then error) func(io.Writer) error {
	return func(w io.Writer) error {
		if _, err := io.WriteString(w, content); err != nil {
			return errors.New("broken pipe")
		}
		return then
	}
}

func TestAStreamSpillsInParcels(t *testing.T) {
	t.Parallel()
	const room = 1 << 20
	here, far, rows := lendingStore(t), lendingStore(t), noise(1, spillBatchBytes+4*room)
	info, parcels := spillOf(t, here, far, rows, room, ID{})
	if kept := here.Stats().Disk; parcels != 1 || kept < room || kept > 2*room {
		t.Errorf("%d parcels, and %d bytes in the store", parcels, kept)
	}
	if lacking, err := here.Lacking(t.Context(), info.Root); err != nil || lacking < spillBatchBytes+2*room || lacking > spillBatchBytes+4*room-room/2 {
		t.Errorf("the store lacks %d bytes: %v", lacking, err)
	}
	written, err := far.PutState(t.Context(), files(t, map[string]string{"rows": rows, "schema": "small"}), StateOptions{Key: &streamedKey, Quiet: true})
	if err != nil || written.Content != info.Content || written.Totals != info.Totals {
		t.Errorf("as files it is %+v, as a stream %+v: %v", written, info, err)
	}
	if _, parcels := spillOf(t, here, far, rows+"one more row", 0, info.Root); parcels != 0 {
		t.Errorf("what the receiver has was sent again, in %d parcels", parcels)
	}
}

func TestADraftTellsWhichEndFailed(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ store, writer error }{{store: os.ErrInvalid}, {writer: io.ErrUnexpectedEOF}} {
		d, err := lendingStore(t).NewDraft(&streamedKey)
		check(t, err)
		d.SpillTo(t.Context(), Spill{Begins: func(int64) (bool, error) { return false, c.store }})
		if err := d.AddFile("rows", text(noise(1, 3<<20), c.writer)); err == nil || !errors.Is(err, c.store) && !errors.Is(err, c.writer) {
			t.Errorf("%+v: %v", c, err)
		}
		d.Close()
	}
}

func TestMeasure(t *testing.T) {
	t.Parallel()
	const size = 4 << 20
	s, opts := lendingStore(t), StateOptions{Name: "a", Key: &streamedKey, Quiet: true}
	dir := files(t, map[string]string{"photo": noise(1, size), "copy": noise(1, size), "log": strings.Repeat("line\n", size)})
	measure := func(limit int64) int64 {
		n, err := s.Measure(t.Context(), dir, opts, limit)
		check(t, err)
		return n
	}
	if whole, part := measure(2*size), measure(1); whole < size || whole > size+size/50 || part <= 1 || part > size*3/4 || s.Stats().Objects > 0 {
		t.Errorf("%d bytes, %d up to the limit, and the store has %+v", whole, part, s.Stats())
	}
	_, err := s.PutState(t.Context(), dir, opts)
	if n := measure(size); err != nil || n > 0 {
		t.Errorf("what is stored would take %d bytes more: %v", n, err)
	}
}
