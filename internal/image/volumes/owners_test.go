package volumes

import "testing"

func TestNoImportHasAnIDOfTheMachine(t *testing.T) {
	t.Parallel()
	for id, want := range map[uint32]uint32{0: DiskBase, 999: DiskBase + 999, DiskBase + 5: DiskBase + 5, Unowned: Unowned,
		IDs: DiskBase + nobody, DiskBase + IDs: DiskBase + nobody} {
		if got := (ImportedIDs{}).Stored(id); got != want {
			t.Errorf("%d is stored as %d", id, got)
		}
	}
}
