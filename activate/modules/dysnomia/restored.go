package dysnomia

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/isonomia-mesh/isonomia/activate/modules/statedir"
	"github.com/isonomia-mesh/isonomia/internal/durable"
	"github.com/isonomia-mesh/isonomia/internal/wait"
)

// minHashDigits is the length of an MD5 sum, the shortest hash that modules name snapshots by.
const minHashDigits = 32

// snapshotIdentity tells snapshots apart. The name alone does not: it may be a revision or a time, which can recur with other data.
type snapshotIdentity struct{ name, digest string }

// hasSameData reports whether two snapshots are known to hold the same data. Equal names count if they are hashes, because a module's own hash may ignore
// the dump's date.
func (a snapshotIdentity) hasSameData(b snapshotIdentity) bool {
	isHash := len(a.name) >= minHashDigits && strings.Trim(a.name, "0123456789abcdef") == ""
	return a.digest == b.digest || isHash && a.name == b.name
}

func identifySnapshot(dir, name string) (snapshotIdentity, error) {
	sum := sha256.New()
	err := statedir.Walk(dir, func(e *statedir.Entry) error {
		fmt.Fprintf(sum, "%q", e.Path)
		switch {
		case e.Is(syscall.S_IFLNK):
			to, err := os.Readlink(filepath.Join(dir, e.Path))
			fmt.Fprintf(sum, "->%q", to)
			return err
		case e.Is(syscall.S_IFREG):
			f, err := e.Open()
			if err != nil {
				return err
			}
			defer f.Close()
			fmt.Fprintf(sum, "%d:", e.Size)
			_, err = io.Copy(sum, f)
			return err
		}
		return nil
	})
	return snapshotIdentity{name, hex.EncodeToString(sum.Sum(nil))}, err
}

// identifyCurrentData has the module take a snapshot, and returns the snapshot's identity.
func (w *work) identifyCurrentData(ctx context.Context) (snapshotIdentity, error) {
	name, err := w.snapshot(ctx)
	if err != nil {
		return snapshotIdentity{}, err
	}
	dir, _ := w.snapshots()
	return identifySnapshot(filepath.Join(dir, name), name)
}

// checkRestored returns an error if a restore left the service's data unchanged, although the data should have changed. Restored data need not dump
// to the same bytes again, so the result is recorded, which allows the same restore to be repeated.
func (w *work) checkRestored(ctx context.Context, before, wanted snapshotIdentity) error {
	now, err := w.identifyCurrentData(ctx)
	if err != nil {
		return err
	}
	record, result := filepath.Join(w.in.StateDir, "restored"), wanted.digest+" "+now.digest
	last, _ := os.ReadFile(record) // the file does not exist before the first restore
	if now.hasSameData(before) && !now.hasSameData(wanted) && string(last) != result {
		wait.For(ctx, time.Second) // wait and dump again, because dumps that contain a timestamp are equal within one second, which proves nothing
		if now, err = w.identifyCurrentData(ctx); err != nil {
			return err
		}
		if now.hasSameData(before) {
			return fmt.Errorf("module %s reported success, but has restored nothing: the service's data is the same as before the restore", name(w.in))
		}
	}
	return durable.WriteFile(record, []byte(result), 0o600)
}
