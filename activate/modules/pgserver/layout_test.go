package pgserver

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/isonomia-mesh/isonomia/activate/modules/engine"
)

func TestDataLeadNowhereElse(t *testing.T) {
	t.Parallel()
	r, s, outside := &rig{t: t}, Server{Layout: Layout(t.TempDir())}, t.TempDir()
	end := walSegment{timeline: 2, number: 3}
	r.must(os.Mkdir(s.Data(), 0o700), s.WriteData(lineageFile, "../../other/spool/ABC\n"),
		os.WriteFile(filepath.Join(outside, end.historyFile()), []byte("1 0/2000000\n"), 0o600), os.Symlink(outside, filepath.Join(s.Data(), walDir)))
	_, err := s.Lineage()
	r.refused(err, "is damaged")
	_, err = s.WAL("", "", engine.Cut{Segment: end.String()})
	r.refused(err, "escapes")
}
