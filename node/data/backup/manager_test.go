package backup

import (
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/snapshotstore"
)

func TestSlowUploadNamesItsSnapshots(t *testing.T) {
	onSite(t, func(t *testing.T, s *site) {
		line := make(chan []snapshotstore.Source)
		s.cfg.Sources = func([]string) []snapshotstore.Source { return <-line }
		s.snapshot("a")
		pass(time.Minute)
		s.snapshot("b")
		if keys := s.Uploading(); len(keys) != 2 || !keys[state.SnapshotKey("default", "a", "process", 2)] || !keys[state.SnapshotKey("default", "b", "process", 1)] {
			t.Errorf("during the upload: %v", keys)
		}
		close(line)
		if pass(2 * time.Minute); len(s.Uploading()) > 0 {
			t.Errorf("after it: %v", s.Uploading())
		}
	})
}
