package state

import (
	"testing"
	"time"
)

// Take-overs, backups and restores without a number all choose the newest snapshot.
func TestFailedRestoreLeavesThePresentDataNewest(t *testing.T) {
	for version, want := range map[int]string{thirdRelease: "ancient", fourthRelease: "present"} {
		s, key := &State{Version: version}, CustodyKey("shop", "db", "")
		s.Systems = s.Systems.Set("shop", System{Name: "shop", Generation: 1})
		for _, id := range []string{"ancient", "present"} {
			addSnapshot(s, Snapshot{ID: id, System: "shop", Service: "db", Of: 1})
		}
		setCustody(s, key, Custody{Snapshot: "ancient", Timeline: "2 from 1"}, time.Time{})
		setCustody(s, key, Returned(s.Custody.At(key), Return{Snapshot: "present"}), time.Time{})
		if got, _ := s.NewestSnapshot(key, nil); got.ID != want {
			t.Errorf("version %d: the newest snapshot is %q, want %q", version, got.ID, want)
		}
	}
}
