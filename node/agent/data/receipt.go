package data

import (
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/isonomia-mesh/isonomia/activate/modules/statedir"
	"github.com/isonomia-mesh/isonomia/internal/durable"
	"github.com/isonomia-mesh/isonomia/model/reconcile"
)

// snapshotReceiptFile records up to which snapshot this node's copy of the data is saved. It is in the stage, so that an older release, which would not
// update it, deletes it before starting any service.
const snapshotReceiptFile = "receipt.json"

// Receipt returns the record of which snapshot contains this node's copy of the data. A missing or damaged file gives a record of no snapshot.
func (s Stage) Receipt() reconcile.Receipt {
	var x reconcile.Receipt
	text, err := os.ReadFile(filepath.Join(string(s), snapshotReceiptFile))
	if err != nil || json.Unmarshal(text, &x) != nil {
		return reconcile.Receipt{}
	}
	return x
}

// PutReceipt replaces the record of which snapshot contains this node's copy of the data.
func (s Stage) PutReceipt(x reconcile.Receipt) error {
	path, err := s.path(snapshotReceiptFile)
	if err != nil {
		return err
	}
	text, err := json.Marshal(x)
	if err != nil {
		return err
	}
	return durable.WriteFile(path, text, 0o600)
}

// DiscardReceipt durably removes the record of which snapshot contains this node's copy of the data, if there is one.
func (s Stage) DiscardReceipt() error { return s.discard(snapshotReceiptFile) }

func (s Stage) discard(file string) error {
	path := filepath.Join(string(s), file)
	if _, err := os.Lstat(path); errors.Is(err, fs.ErrNotExist) || statedir.Place(s).IsAway() { // check first, because Remove would fail on a read-only disk
		return nil
	}
	if err := os.Remove(path); err != nil {
		return err
	}
	return durable.SyncDir(string(s))
}
