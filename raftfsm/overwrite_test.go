package raftfsm

import (
	"bytes"
	"log/slog"
	"os"
	"path/filepath"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
	"github.com/isonomia-mesh/isonomia/raftfsm/diskwatch"
)

func TestLogGrowsOnFullBtrfs(t *testing.T) {
	t.Parallel()
	dir := testkit.MountDisk(t, "btrfs", 128<<20)
	entry := func(index uint64) *raft.Log {
		return &raft.Log{Index: index, Data: bytes.Repeat([]byte{byte(index)}, 8<<10)}
	}
	earlier, err := openLog(LogPath(dir)) // as earlier releases have made it
	testkit.Check(t, err)
	testkit.Check(t, earlier.StoreLog(entry(1)), earlier.Close())
	s, err := openStores(dir, diskwatch.New(LAN().Election, nil, slog.New(slog.DiscardHandler)), hclog.NewNullLogger())
	testkit.Check(t, err)
	defer s.close()

	log, err := os.OpenFile(LogPath(dir), os.O_WRONLY, 0)
	testkit.Check(t, err)
	testkit.Check(t, unix.Fallocate(int(log.Fd()), unix.FALLOC_FL_KEEP_SIZE, 0, 2<<20), log.Close())
	junk, err := os.Create(filepath.Join(dir, "junk"))
	testkit.Check(t, err)
	defer junk.Close()
	var taken int64
	for index := uint64(2); index < 20; index++ {
		for _, size := range []int64{1 << 20, 4096} {
			for unix.Fallocate(int(junk.Fd()), 0, taken, size) == nil {
				taken += size
			}
		}
		testkit.Check(t, s.bolt.StoreLog(entry(index)))
	}
	var first raft.Log
	if err := s.bolt.GetLog(1, &first); err != nil || !bytes.Equal(first.Data, entry(1).Data) {
		t.Errorf("the earlier entry is lost: %v", err)
	}
}
