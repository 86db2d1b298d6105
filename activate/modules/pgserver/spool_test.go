package pgserver

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

func TestSpoolIsBounded(t *testing.T) {
	s, bin := Server{Layout: Layout(t.TempDir())}, t.TempDir()
	if err := errors.Join(s.MakeDirs(), s.OwnDir(s.Data()), s.prepareWALSpool(), s.NewLineage(), s.WriteData("wal", strings.Repeat("x", 100<<10)),
		os.WriteFile(filepath.Join(bin, "stat"), []byte("#!/bin/sh\necho 1024 $BLOCKS\n"), 0o755)); err != nil {
		t.Fatal(err)
	}
	for i, step := range []struct {
		sizeAndFree string
		want        int
	}{{"9000 9000", 1}, {"9000 9000", 2}, {"600 600", 1}, {"9000 9000", 2}, {"9000 150", 1}} {
		cmd := exec.Command("/bin/sh", "-c", strings.NewReplacer("%p", "wal", "%f", walSegment{1, uint64(i)}.String()).Replace(archiveCommand))
		cmd.Dir, cmd.Env = s.Data(), []string{"PATH=" + bin, "BLOCKS=" + step.sizeAndFree}
		out, err := cmd.CombinedOutput()
		if left, _ := s.PruneSpool(func(string) string { return "" }); err != nil || left != step.want {
			t.Fatalf("step %d: %d segments, want %d: %v %s", i, left, step.want, err, out)
		}
	}
	if left, err := s.PruneSpool(func(string) string { return walSegment{2, 3}.String() }); left != 0 || err != nil {
		t.Errorf("%d segments of an earlier timeline are left: %v", left, err)
	}
}

func TestAStuckSpoolLeavesTheReserve(t *testing.T) {
	s, bin := Server{Layout: Layout(t.TempDir())}, t.TempDir()
	if err := errors.Join(s.MakeDirs(), s.OwnDir(s.Data()), s.OwnDir(s.Spool()), s.NewLineage(), s.WriteData("wal", strings.Repeat("x", 300<<10)),
		os.WriteFile(filepath.Join(bin, "stat"), []byte("#!/bin/sh\necho 1024 20000 $FREE\n"), 0o755)); err != nil {
		t.Fatal(err)
	}
	for i, step := range []struct {
		freeKiB, waited string
		copying         bool
		want            int
	}{{"9000", "1 hour", false, 1}, {"9000", "1 hour", false, 2}, {"1500", "1 minute", false, 3}, {"1500", "1 hour", true, 4}, {"1500", "1 hour", false, 1}} {
		if step.copying && s.WriteConf(baseBackupMarkerFile, "") != nil {
			t.Fatal("no mark of a base backup")
		}
		cmd := exec.CommandContext(t.Context(), "/bin/sh", "-c", `touch -c -d "$WAITED ago" ../spool/*; `+walArchiveScriptBody, "sh", "wal", walSegment{1, uint64(i)}.String())
		cmd.Dir, cmd.Env = s.Data(), []string{"PATH=" + bin + ":/bin", "FREE=" + step.freeKiB, "WAITED=" + step.waited, "reserve=2048000"}
		out, err := cmd.CombinedOutput()
		if left, _ := s.PruneSpool(func(string) string { return "" }); err != nil || left != step.want {
			t.Fatalf("step %d: %d segments, want %d: %v %s", i, left, step.want, err, out)
		}
	}
}
