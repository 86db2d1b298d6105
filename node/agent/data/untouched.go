package data

import (
	"os"
	"path/filepath"

	"github.com/isonomia-mesh/isonomia/internal/durable"
)

// A failed restore is rolled back by restoring the snapshot of the data that it was to replace. That load could fail for the same reason, such as a
// lack of space. It is not needed while the data has not been touched.

// untouchedFile has the ID of the snapshot that was taken of the stopped data, for as long as nothing has changed that data.
const untouchedFile = "untouched"

// MarkUntouched records that the stopped data is exactly the snapshot with this ID. If that fails, a return to the snapshot only takes a load.
func (s Stage) MarkUntouched(id string) {
	if path, err := s.path(untouchedFile); err == nil && id != "" {
		_ = durable.WriteFile(path, []byte(id), 0o600)
	}
}

// UntouchedSince returns the ID of the snapshot that equals the data, or "" if none is known to.
func (s Stage) UntouchedSince() string {
	id, _ := os.ReadFile(filepath.Join(string(s), untouchedFile))
	return string(id)
}

// Touch must be called before the data is changed, or is opened to its users. It needs no disk space.
func (s Stage) Touch() error { return s.discard(untouchedFile) }
