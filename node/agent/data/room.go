package data

import (
	"context"
	"fmt"
	"os"
	"syscall"
	"time"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/internal/text/units"
	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/disk"
)

const (
	// dumpLook is short, because a copy of a file takes a gigabyte a second.
	dumpLook = 5 * time.Millisecond
	// smallDump is how much a dump may write whatever room there is.
	smallDump = 4 << 20
)

// withinRoom ends work on a state that is in use before it takes the services' part of the disk at dir. wrote tells that the
// work is what fills the disk.
func withinRoom(ctx context.Context, dir string, wrote func() bool, work func(context.Context) error) error {
	before, err := disk.SpaceAt(dir)
	if err != nil {
		return err
	}
	working, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	go func() {
		for ; working.Err() == nil; wait.For(working, dumpLook) {
			if now, err := disk.SpaceAt(dir); err == nil && before.Free-now.Free > smallDump && now.Budget() < 0 && wrote() {
				cancel(fmt.Errorf("its copy is larger than the %s that it may take of the %s that are free; see isonomia df: %w",
					units.Bytes(before.Free-now.Free), units.Bytes(before.Free), syscall.ENOSPC))
			}
		}
	}()
	err = work(working)
	if cause := context.Cause(working); err != nil && disk.IsFull(cause) {
		return cause
	}
	return err
}

// putHere is put for this node's store. A move or a restore waits for a stopped state, so that may use the services' part of the disk.
func (d *Store) putHere(ctx context.Context, s *state.State, t Target, p activate.Payload, users Users, here destination) (out Dumped, err error) {
	put := func(ctx context.Context) (err error) {
		out, err = d.put(ctx, s, t, p, users, here)
		return err
	}
	if users == Ended {
		err = put(ctx)
	} else {
		err = withinRoom(ctx, string(t.Stage), func() bool { return true }, put)
	}
	if disk.IsFull(err) {
		d.makeRoom(ctx, smallDump) // frees what it has left
		err = fmt.Errorf("%w; a snapshot needs no room if it can go to a remote on another disk", err)
	}
	return out, err
}

func (d *Store) makeRoom(ctx context.Context, bytes int64) {
	if d.cfg.MakeRoom != nil {
		d.cfg.MakeRoom(ctx, bytes)
	}
}

// hasFiles is false for a module that gives its own directory as the dump.
func hasFiles(dir string) bool {
	entries, _ := os.ReadDir(dir) // the dump meets that error too
	return len(entries) > 0
}
