package content

import (
	"bytes"
	"context"
	"io"
	"slices"
	"testing"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
	"github.com/isonomia-mesh/isonomia/snapshotstore"
)

// askedNode answers from a store, or fails if it has none.
type askedNode struct {
	name  string
	store *snapshotstore.Store
}

func (n askedNode) String() string { return n.name }

func (n askedNode) Objects(ctx context.Context, ids []snapshotstore.ID) (io.ReadCloser, error) {
	if n.store == nil {
		return nil, io.ErrUnexpectedEOF
	}
	var frames bytes.Buffer
	return io.NopCloser(&frames), n.store.SendObjects(ctx, &frames, ids)
}

func TestATreeLacksOnlyIfNoNodeHasIt(t *testing.T) {
	t.Parallel()
	keyed := snapshotstore.Options{Keys: [][32]byte{{1}}}
	holder := objects(t, keyed)
	held, err := holder.PutState(t.Context(), t.TempDir(), snapshotstore.StateOptions{})
	testkit.Check(t, err)
	gone := snapshotstore.ID{1}.String()
	nodes := []snapshotstore.Source{askedNode{"n2", objects(t, keyed)}, askedNode{"n3", holder}, askedNode{"n4", nil}}
	lacking, silent := findTreesMissingFromAll(t.Context(), nodes, []string{held.Root.String(), gone})
	if !slices.Equal(lacking, []string{gone}) || !slices.Equal(silent, []string{"n4"}) {
		t.Errorf("%v are lacking, and %v silent", lacking, silent)
	}
}
