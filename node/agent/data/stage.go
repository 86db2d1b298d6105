package data

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/isonomia-mesh/isonomia/internal/durable"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// restoringFile marks a stage whose state is being replaced.
const restoringFile = "restoring.json"

// scansDir has the scan cache of a state on a mirror.
const scansDir = "scans"

// Stage is a private directory that holds one state between its module and the store. It is created on first use.
type Stage string

func (s Stage) path(what string) (string, error) {
	if err := os.MkdirAll(string(s), 0o700); err != nil {
		return "", fmt.Errorf("make stage: %w", err)
	}
	return filepath.Join(string(s), what), nil
}

// empty returns a directory of the stage with nothing in it.
func (s Stage) empty(what string) (string, error) {
	dir, err := s.path(what)
	if err == nil {
		err = os.RemoveAll(dir)
	}
	if err == nil {
		err = os.Mkdir(dir, 0o700)
	}
	return dir, err
}

// Sweep removes the leftovers of interrupted work, but keeps the receipt and the markers of a restore. Losing a warm copy
// only costs time, unless that is what a restore in place has left of the state.
func (s Stage) Sweep() error {
	if s.InPlace() {
		return nil
	}
	entries, err := os.ReadDir(string(s))
	for _, e := range entries {
		if e.Name() != restoringFile && e.Name() != snapshotReceiptFile && e.Name() != untouchedFile && e.Name() != scansDir {
			err = errors.Join(err, os.RemoveAll(filepath.Join(string(s), e.Name())))
		}
	}
	return err
}

// restoreMarker was written by releases that restored without a deployment. The service must not start until its snapshot is loaded. It counts only
// in one epoch of the data's custody.
type restoreMarker struct {
	state.Snapshot
	CustodyEpoch uint64 `json:",omitempty"`
}

// EndRestore removes the marker, if there is one.
func (s Stage) EndRestore() error {
	path, err := s.path(restoringFile)
	if err == nil {
		if err = os.Remove(path); errors.Is(err, fs.ErrNotExist) {
			return nil
		}
	}
	return cmp.Or(err, durable.SyncDir(string(s)))
}

// RestoringIn returns the snapshot of a restore that did not come to its end in an epoch, and removes the marker of any other epoch. Without one the
// error is fs.ErrNotExist.
func (s Stage) RestoringIn(epoch uint64) (state.Snapshot, error) {
	var m restoreMarker
	b, err := os.ReadFile(filepath.Join(string(s), restoringFile))
	if err == nil {
		err = json.Unmarshal(b, &m)
	}
	if err == nil && m.CustodyEpoch != epoch {
		return state.Snapshot{}, cmp.Or(s.EndRestore(), fs.ErrNotExist)
	}
	return m.Snapshot, err
}
