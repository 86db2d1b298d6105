package keeper

import (
	"fmt"
	"testing"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
)

// TestListSeesWhatWasDone holds a client's list against what it did last.
func TestListSeesWhatWasDone(t *testing.T) {
	inEachMode(t, func(b *bench) {
		b.start(b.sh("other", "exec sleep 1000"))
		for i := range 50 {
			id := fmt.Sprint("a", i%2)
			b.start(b.sh(id, "exec sleep 1000"))
			if list, err := b.ListBelow(b.Context(), "a"); err != nil || len(list) != 1 || list[0].ID != id || list[0].State != Running {
				b.Fatalf("after start %d: %+v, %v", i, list, err)
			}
			testkit.Check(b, b.Stop(b.Context(), id, 0))
			b.exited(id)
			testkit.Check(b, b.Forget(b.Context(), id))
			if list, err := b.List(b.Context()); err != nil || len(list) != 1 || list[0].ID != "other" {
				b.Fatalf("after forget %d: %+v, %v", i, list, err)
			}
		}
	})
}
