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
	"github.com/isonomia-mesh/isonomia/node/disk"
)

const (
	// dumpLook is short, because a copy of a file takes a gigabyte a second.
	dumpLook = 5 * time.Millisecond
	// smallDump is how much a dump may write whatever room there is.
	smallDump = 4 << 20
)

// dumpWithinRoom has the module dump a state that is in use into dir, and ends that before it takes the services' part of the disk.
func dumpWithinRoom(ctx context.Context, t Target, dir string) (activate.Payload, error) {
	before, err := disk.SpaceAt(dir)
	if err != nil {
		return activate.Payload{}, err
	}
	dumping, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	go func() {
		for ; dumping.Err() == nil; wait.For(dumping, dumpLook) {
			if now, err := disk.SpaceAt(dir); err == nil && before.Free-now.Free > smallDump && disk.IsFull(roomForTest(t.Stage, 0)) && hasFiles(dir) {
				cancel(fmt.Errorf("its dump is larger than the %s that it may take of the %s that are free; make room with isonomia gc, or use a larger disk: %w",
					units.Bytes(before.Free-now.Free), units.Bytes(before.Free), syscall.ENOSPC))
			}
		}
	}()
	p, err := t.Module.Dump(dumping, t.Instance, dir, false)
	if cause := context.Cause(dumping); err != nil && disk.IsFull(cause) {
		err = cause
	}
	return p, err
}

// hasFiles is false for a module that gives its own directory as the dump.
func hasFiles(dir string) bool {
	entries, _ := os.ReadDir(dir) // the dump meets that error too
	return len(entries) > 0
}
