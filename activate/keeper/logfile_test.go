package keeper

import (
	"bytes"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/activate/keeper/logs"
	"github.com/isonomia-mesh/isonomia/internal/testkit"
	"github.com/isonomia-mesh/isonomia/model/budget"
)

func TestALogLeavesTheReserveToTheServices(t *testing.T) {
	t.Parallel()
	const size = 32 << 20
	dir := testkit.MountTmpfs(t, t.TempDir(), "size=32m")
	l := newLogFile(logs.Path(dir, "a"))
	defer l.close()
	batch := bytes.Repeat(logs.Append(nil, time.Now(), 'o', false, bytes.Repeat([]byte("x"), 1000)), 64)
	for written := 0; written < 3*size; written += len(batch) {
		refused := l.put(batch)
		var fs unix.Statfs_t
		err := unix.Statfs(dir, &fs)
		if free := int64(fs.Bavail) * fs.Bsize; err != nil || refused > 0 || free < budget.Reserve(size)-reserveLogSize {
			t.Fatalf("after %d bytes, %d are free and %d lines were refused: %v", written, free, refused, err)
		}
	}
}
