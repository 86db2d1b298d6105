package keeper

import (
	"fmt"
	"testing"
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
			if err := b.Stop(b.Context(), id, 0); err != nil {
				b.Fatal(err)
			}
			b.exited(id)
			if err := b.Forget(b.Context(), id); err != nil {
				b.Fatal(err)
			}
			if list, err := b.List(b.Context()); err != nil || len(list) != 1 || list[0].ID != "other" {
				b.Fatalf("after forget %d: %+v, %v", i, list, err)
			}
		}
	})
}
