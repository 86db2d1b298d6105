package pack

import (
	"testing"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
	"github.com/isonomia-mesh/isonomia/internal/upload"
	"github.com/isonomia-mesh/isonomia/snapshotstore/directory"
	"github.com/isonomia-mesh/isonomia/snapshotstore/tree"
)

func (l layered) stage(to *upload.Stage) error {
	_, err := l.unpackTo(to)
	return err
}

// wantSameStaged checks that fill ends as unpacking into dir did: with an error, or with the same package.
func wantSameStaged(t *testing.T, dir string, failure error, fill func(*upload.Stage) error) {
	t.Helper()
	stage, err := upload.NewStage()
	testkit.Check(t, err)
	defer stage.Close()
	if err := fill(stage); err != nil || failure != nil {
		if err == nil || failure == nil {
			t.Errorf("staged: %v; on disk: %v", err, failure)
		}
		return
	}
	name := func(plain []byte) (tree.ID, error) { return tree.PlainName(plain), nil }
	want, err := directory.Scan(t.Context(), dir, tree.NewPackage(1, name), directory.ScanOptions{Limits: tree.PackageLimits})
	testkit.Check(t, err)
	if got, err := upload.Scan(stage, nil)(t.Context(), name); err != nil || got != want.Top.Dir.ID {
		t.Errorf("staged, it is another package than %q: %v", listing(t, dir), err)
	}
}
