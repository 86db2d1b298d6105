package disk

import (
	"log/slog"
	"os"
	"path/filepath"
	"strconv"
	"testing"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
)

// takeAll uses up the bytes and the inodes of a disk, as a container does that never stops trying.
func takeAll(t *testing.T, dir string) {
	t.Helper()
	junk, _ := os.OpenFile(filepath.Join(dir, "junk", "log"), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	defer junk.Close()
	for err := error(nil); err == nil; {
		_, err = junk.Write(make([]byte, 4096))
	}
	for n := 0; os.WriteFile(filepath.Join(dir, "junk", strconv.Itoa(n)), nil, 0o600) == nil; n++ {
	}
}

func TestRoomOnAFullDisk(t *testing.T) {
	dir := testkit.MountTmpfs(t, t.TempDir(), "size=16m,nr_inodes=2000")
	w := New(Config{Dir: dir, LogFile: filepath.Join(dir, "log"), Log: slog.New(slog.DiscardHandler)})
	log, err := os.Create(w.cfg.LogFile)
	testkit.Check(t, err)
	defer log.Close()
	testkit.Check(t, os.Mkdir(filepath.Join(dir, "junk"), 0o700))
	keepRoom := func(logIsFull bool) { w.keepRoom(checkDisk(dir, false).Space, logIsFull) }
	releases := func(p Purpose) (n int) {
		for ; ; n++ {
			takeAll(t, dir)
			keepRoom(false)
			if ReleaseSpare(dir, p); TryWrite(dir) != nil {
				return n
			}
		}
	}
	keepRoom(false)
	ReleaseSpare(dir, ForNode) // there is room, so nothing goes
	if repairs, commands := releases(ForRepair), releases(ForCommand); repairs != 2 || commands != 2 {
		t.Errorf("room for %d repairs, and then for %d commands", repairs, commands)
	}
	if _, err := log.Write(make([]byte, 160<<10)); err != nil {
		t.Errorf("the log does not grow on a full disk: %v", err)
	}
	if _, err := log.Write(make([]byte, 16<<10)); !IsFull(err) {
		t.Errorf("the disk is not full: %v", err)
	}
	if New(w.cfg).Sick() == "" {
		t.Error("a new agent takes the disk for healthy")
	}
	keepRoom(true)
	if _, err := log.Write(make([]byte, 16<<10)); err != nil {
		t.Errorf("the log gets no spare space: %v", err)
	}

	testkit.Check(t, os.RemoveAll(filepath.Join(dir, "junk")))
	testkit.Check(t, os.Mkdir(filepath.Join(dir, "junk"), 0o700))
	if keepRoom(false); releases(ForNode) != 4 {
		t.Error("the spare files were not replaced")
	}
}
