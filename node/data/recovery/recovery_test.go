package recovery

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"filippo.io/age"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/data/backup"
	"github.com/isonomia-mesh/isonomia/node/security/trust"
	"github.com/isonomia-mesh/isonomia/snapshotstore"
	"github.com/isonomia-mesh/isonomia/snapshotstore/backup/remote"
	"github.com/isonomia-mesh/isonomia/snapshotstore/backup/repository"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func TestSelectBackups(t *testing.T) {
	noon := time.Date(2026, 12, 24, 12, 0, 0, 500, time.UTC)
	all := []repository.BackupRef{{ID: "ab12", Time: noon.Add(time.Hour)}, {ID: "ab34", Time: noon}}
	for selector, want := range map[string]string{"": "ab12", "latest": "ab12", "ab3": "ab34", "2026-12-24T13:00:00+01:00": "ab34",
		"2026-12-24T11:59:59Z": api.CodeNotFound, "yesterday": api.CodeNotFound, "ab": api.CodeUsage} {
		if found, err := selectBackups(all, selector); err != nil && api.CodeOf(err) != want || err == nil && found[0].ID != want {
			t.Errorf("%q: %v, %v", selector, found, err)
		}
	}
}

func TestPickTakesABadSnapshotOnlyByNumber(t *testing.T) {
	good := state.Snapshot{System: "s", Service: "db", Container: "t", Generation: 1, Of: 1}
	bad, imported := good, good
	bad.Generation, bad.Verification.Verdict, imported.Generation, imported.Of = 2, state.VerdictBad, 3, 0
	all := []state.Snapshot{imported, bad, good}
	for asked, want := range map[uint64]uint64{0: 1, 2: 2, 3: 3, 4: 0} {
		if got, err := pickSnapshot(all, "s/db/t", asked, "here"); got.Generation != want || (err != nil) != (want == 0) {
			t.Errorf("%d: %d, %v", asked, got.Generation, err)
		}
	}
	if got, err := pickSnapshot(all[:2], "s/db/t", 0, "here"); err == nil {
		t.Errorf("without a good one: %d", got.Generation)
	}
}

func TestAnOutageIsNoDamage(t *testing.T) {
	for cause, want := range map[error]bool{remote.ErrUnavailable: false, remote.ErrLogin: false, snapshotstore.ErrNoKey: false, repository.ErrDamaged: true} {
		if err := errors.Join(&snapshotstore.SourceError{Err: cause}, &snapshotstore.MissingError{}); isBackupDamage(err) != want {
			t.Errorf("%v: %t", cause, !want)
		}
	}
}

// The first release did not encrypt snapshots, and named their objects with a key of the cluster.
func TestDownloadOfAnUnencryptedSnapshot(t *testing.T) {
	ctx, dir, storeKey := t.Context(), t.TempDir(), [32]byte{1}
	testkit.Check(t, os.WriteFile(filepath.Join(dir, "rows"), []byte("three"), 0o640))
	old := must(snapshotstore.Open(t.TempDir(), snapshotstore.Options{Keys: [][32]byte{storeKey}}))
	defer old.Close()
	root := must(old.PutState(ctx, dir, snapshotstore.StateOptions{})).Root
	url, scope := must(remote.ParseURL("file://"+t.TempDir())), backup.ScopeOf("s/db/t")
	key := must(trust.ParseRecoveryKey(must(age.GenerateX25519Identity()).String()))
	repo := must(repository.Open(ctx, must(remote.Open(ctx, url, remote.Login{}, remote.Options{Create: true})), repository.NewKeyRing(), repository.Options{}))
	testkit.Check(t, repo.PublishKeys(ctx, []repository.Recipient{{Recipient: key.Recipient, Signer: key.Signer}}, make([]byte, 32)))
	upload := must(repo.Begin(ctx, repository.UploadOptions{Store: old}))
	defer upload.Close()
	testkit.Check(t, upload.Add(ctx, scope, root, nil))
	must(upload.Commit(ctx, []repository.Item{{Scope: scope, Roots: []snapshotstore.ID{root}}}))

	src := &openedBackup{reader: must(backup.Unlock(ctx, url, remote.Login{}, key, false)), state: &state.State{Cluster: state.Cluster{StoreKey: storeKey[:]}}}
	defer src.close()
	store := must(snapshotstore.Open(t.TempDir(), snapshotstore.Options{Keys: [][32]byte{{2}}}))
	defer store.Close()
	r := New(Config{Store: store, Scratch: filepath.Join(t.TempDir(), "stage", "scratch")})
	snap := must(r.downloadSnapshot(ctx, src, state.Snapshot{System: "s", Service: "db", Container: "t", ID: fmt.Sprint(root)}, &[32]byte{3}, nil))
	var was, is bytes.Buffer
	if err := errors.Join(old.ExportTar(ctx, root, &was), store.ExportTar(ctx, must(snapshotstore.ParseID(snap.ID)), &is)); err != nil || !bytes.Equal(was.Bytes(), is.Bytes()) {
		t.Errorf("the copy differs: %v", err)
	}
	if checkSnapshotKeys(ctx, store, snap, [][32]byte{{3}}) != nil || checkSnapshotKeys(ctx, store, snap, nil) == nil {
		t.Error("the copy is not encrypted with the new key")
	}
}
