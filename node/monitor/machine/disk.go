package machine

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/activate/confine"
	"github.com/isonomia-mesh/isonomia/activate/keeper"
	"github.com/isonomia-mesh/isonomia/node/monitor/disk"
	"github.com/isonomia-mesh/isonomia/node/monitor/doctor"
)

const (
	maxSyncSamples = 5
	syncBudget     = time.Second // no further fsync test begins after this time
)

// TryDisk tests the file system that holds or would hold dir, and records in m whether overlays and containers work. It gives up on a hung disk.
func TryDisk(ctx context.Context, dir string, m *doctor.Machine) *doctor.Disk {
	type result struct {
		disk    doctor.Disk
		scratch string
	}
	measured := make(chan result)
	abandoned := make(chan struct{})
	defer close(abandoned)
	go func() {
		d, scratch := probeDisk(dir)
		select {
		case measured <- result{d, scratch}:
		case <-abandoned:
			os.RemoveAll(scratch)
		}
	}()
	select {
	case r := <-measured:
		defer os.RemoveAll(r.scratch)
		if r.disk.WriteErr == nil {
			probeImageSupport(ctx, r.scratch, m)
		}
		return &r.disk
	case <-time.After(doctor.Timeout):
		return &doctor.Disk{Stalls: true}
	}
}

// probeImageSupport tests overlay mounts and containers. It has no timeout: unmounting flushes the disk, and a busy disk is not a broken one.
func probeImageSupport(ctx context.Context, scratch string, m *doctor.Machine) {
	if err, tried := m.Features[doctor.CodeMounts]; !tried || err != nil {
		return
	}
	m.Features[doctor.CodeOverlay] = probeOverlayMount(scratch)
	if m.Containers == nil {
		runtime, err := keeper.TryContainer(ctx, scratch)
		m.Containers = &doctor.Containers{Runtime: runtime, Err: err, RuntimeFails: errors.Is(err, keeper.ErrRuntimeFails)}
	}
}

// probeDisk measures and tests the file system of dir. It also returns its temporary directory, if it could make one.
func probeDisk(dir string) (d doctor.Disk, scratch string) {
	d.Path = nearestExistingAncestor(dir)
	d.InMemory = disk.InMemory(d.Path)
	if s, err := disk.SpaceAt(d.Path); err == nil {
		d.Size, d.Free, d.Inodes, d.InodesFree = s.Size, s.Free, s.Inodes, s.InodesFree
		reserve := s.FileSystem().NodeReserve()
		d.Reserve, d.InodesReserve = reserve.Bytes, uint64(reserve.Inodes)
	}
	if os.Geteuid() == 0 {
		d.Closed = untraversableDirs(d.Path)
	}
	if scratch, d.WriteErr = os.MkdirTemp(d.Path, ".isonomia-doctor"); d.WriteErr != nil {
		return d, ""
	}
	a, b, program := filepath.Join(scratch, "a"), filepath.Join(scratch, "b"), filepath.Join(scratch, "program")
	if d.WriteErr = cmp.Or(os.Mkdir(a, 0o700), os.Mkdir(b, 0o700), os.WriteFile(program, nil, 0o700)); d.WriteErr == nil {
		d.ExecErr = unix.Access(program, unix.X_OK)
		d.ExchangeErr = unix.Renameat2(unix.AT_FDCWD, a, unix.AT_FDCWD, b, unix.RENAME_EXCHANGE)
		d.Sync, d.WriteErr = medianFsyncDuration(scratch)
	}
	return d, scratch
}

func nearestExistingAncestor(path string) string {
	for ; ; path = filepath.Dir(path) {
		if _, err := os.Lstat(path); !errors.Is(err, fs.ErrNotExist) || path == filepath.Dir(path) {
			return path
		}
	}
}

func untraversableDirs(path string) (closed []string) {
	path, err := filepath.EvalSymlinks(path)
	for ; err == nil && path != filepath.Dir(path); path = filepath.Dir(path) {
		if info, err := os.Stat(path); err == nil && info.IsDir() && info.Mode()&0o001 == 0 {
			closed = append(closed, path)
		}
	}
	return closed
}

func medianFsyncDuration(dir string) (time.Duration, error) {
	var times []time.Duration
	for total := time.Duration(0); len(times) < maxSyncSamples && total < syncBudget; total += times[len(times)-1] {
		began := time.Now()
		if err := disk.TryWrite(dir); err != nil {
			return 0, err
		}
		times = append(times, time.Since(began))
	}
	slices.Sort(times)
	return times[(len(times)-1)/2], nil
}

// probeOverlayMount tests overlay mounts, by making the root directory of an empty image.
func probeOverlayMount(scratch string) error {
	root := confine.Root{Files: filepath.Join(scratch, "image"), Tmp: filepath.Join(scratch, "tmp"), Work: scratch, Dir: "/"}
	if err := cmp.Or(os.Mkdir(root.Files, 0o755), os.Mkdir(root.Tmp, 0o755)); err != nil {
		return err
	}
	ns, err := root.Make(nil, confine.User{})
	if errno, ok := errors.AsType[unix.Errno](err); ok {
		return errno // return only the errno, because the rest of the message just names temporary files
	} else if err != nil {
		return err
	}
	return ns.Close()
}
