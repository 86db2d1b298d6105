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
	l.isSent.Store(true)
	driver := logs.NewCursor(l.path, 0)
	defer driver.Close()
	driver.AskKeeper = l.heldAfter
	text, sent := bytes.Repeat([]byte("x"), 1000), 0
	for written := 1; written <= 3*size/len(text); written++ {
		if l.append(time.Now(), 'o', false, text); written%64 != 0 {
			continue
		}
		l.sync(time.Minute)
		var fs unix.Statfs_t
		err := unix.Statfs(dir, &fs)
		if free := int64(fs.Bavail) * fs.Bsize; err != nil || l.lostLines() > 0 || free < budget.Reserve(size)-reserveLogSize {
			t.Fatalf("after %d lines, %d bytes are free and %d lines were lost: %v", written, free, l.lostLines(), err)
		}
		if written < 2*size/len(text) || written%(64*64) == 0 { // at last, the driver is further behind than the small files reach
			testkit.Check(t, driver.Refresh())
			for _, err := driver.Next(); err == nil; _, err = driver.Next() {
				sent++
			}
			if sent != written {
				t.Fatalf("the driver has %d of %d lines, and has missed %+v", sent, written, driver.TakeMissed())
			}
		}
	}
}
