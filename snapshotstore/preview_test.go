package snapshotstore

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

func TestPreviewFindsWhatACaptureWouldRead(t *testing.T) {
	t.Parallel()
	now := time.Now().Add(time.Hour) // so that the scan cache trusts the times of the files
	s := stateStore(t, Options{Now: func() time.Time { return now }})
	dir := files(t, map[string]string{"quiet": noise(1, 1<<20), "sub/busy": noise(2, 2<<20)})
	_, err := s.PutState(ctxb, dir, StateOptions{})
	check(t, err)
	writeInto(t, filepath.Join(dir, "sub/busy"), 2<<20, "more")
	for _, c := range []struct {
		age  time.Duration
		busy uint64
	}{{0, 1}, {time.Minute, 0}} {
		now = time.Now().Add(c.age)
		p, err := s.PreviewState(ctxb, dir, StateOptions{}, 100, time.Now().Add(time.Hour))
		var sampled int64
		p.Uncloned.Sample(func(r io.Reader) { sampled, _ = io.Copy(io.Discard, r) })
		if err != nil || p.Partial || p.Entries != 3 || p.Changed.Files != 1 || p.Grown != 4 || p.Uncloned.Bytes != 2<<20+4 || p.Busy.Files != c.busy || sampled != 2<<20+4 {
			t.Errorf("after %v: %+v, with a sample of %d bytes: %v", c.age, p, sampled, err)
		}
	}
	if p, err := s.PreviewState(ctxb, dir, StateOptions{}, 1, time.Now().Add(time.Hour)); err != nil || !p.Partial {
		t.Errorf("with a limit: %+v, %v", p, err)
	}
}

func TestAScanIsAtRestOnlyIfNothingHasChangedLately(t *testing.T) {
	t.Parallel()
	var now time.Time
	s := stateStore(t, Options{Now: func() time.Time { return now }})
	dir := files(t, map[string]string{"new/letter": "1", "old/": ""})
	for name, change := range map[string]func() error{
		"nothing": func() error { return nil },
		"a write": func() error { return os.WriteFile(filepath.Join(dir, "new/letter"), []byte("2"), 0) },
		"a file that came and went": func() error {
			return errors.Join(os.WriteFile(filepath.Join(dir, "old/brief"), nil, 0o600), os.Remove(filepath.Join(dir, "old/brief")))
		},
	} {
		settled := afterATick(t)
		afterATick(t)
		check(t, change())
		now = settled.Add(2 * time.Second) // the scan begins as soon as earlier times can be trusted
		if info, err := s.PutState(ctxb, dir, StateOptions{}); err != nil || info.AtRest != (name == "nothing") {
			t.Errorf("after %s it is at rest: %v, %v", name, info.AtRest, err)
		}
	}
}

// afterATick returns a time of the file system's clock that is later than all so far.
func afterATick(t *testing.T) time.Time {
	probe := filepath.Join(t.TempDir(), "probe")
	for began := time.Now(); ; {
		check(t, os.WriteFile(probe, []byte("x"), 0o600))
		info, err := os.Stat(probe)
		check(t, err)
		if info.ModTime().After(began) {
			return info.ModTime()
		}
	}
}

func TestWhatLiesTooDeepIsLeftOut(t *testing.T) {
	t.Parallel()
	s := stateStore(t, Options{StateLimits: Limits{Depth: 3, Path: 20}})
	dir := files(t, map[string]string{"a/b/c/kept": "1", "a/b/c/d/deep": "2", "a/" + strings.Repeat("x", 20): "3"})
	info, err := s.PutState(ctxb, dir, StateOptions{})
	check(t, err)
	_, err = s.RestoreState(ctxb, info.Root, filepath.Join(t.TempDir(), "to"), RestoreOptions{})
	check(t, err)
	check(t, s.ExportTar(ctxb, info.Root, io.Discard))
	if info.Files != 1 || len(info.Left) != 2 || !strings.Contains(info.Left[0], "a/b/c/d") {
		t.Errorf("it has %d files, and leaves out %q", info.Files, info.Left)
	}
}
