package proxy

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"os"

	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/activate/net/routing"
)

// approvalsPipe is the named pipe through which proxies send the agent one routing.Approval per line. The kernel bounds the queue, keeps short lines
// whole, and tells the writer if no agent reads.
const approvalsPipe File = "approvals"

// sendApproval never blocks. It fails if the agent is down or far behind.
func sendApproval(a routing.Approval) error {
	line, _ := json.Marshal(a) // cannot fail: an Approval has only strings
	fd, err := unix.Open(string(approvalsPipe), unix.O_WRONLY|unix.O_NONBLOCK|unix.O_CLOEXEC, 0)
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	_, err = unix.Write(fd, append(line, '\n'))
	return err
}

// ReadApprovals calls handle for each approval that a proxy sends, until ctx ends or reading fails.
func (h Home) ReadApprovals(ctx context.Context, handle func(routing.Approval)) error {
	const mode = 0o620
	if err := h.Prepare(); err != nil {
		return err
	}
	path := h.path(approvalsPipe)
	if err := unix.Mkfifo(path, mode); err != nil && !errors.Is(err, fs.ErrExist) {
		return &fs.PathError{Op: "mkfifo", Path: path, Err: err}
	}
	pipe, err := os.OpenFile(path, os.O_RDWR, 0) // as a writer too, so that the pipe does not end between two messages
	if err != nil {
		return err
	}
	defer pipe.Close()
	defer context.AfterFunc(ctx, func() { pipe.Close() })()
	if err := pipe.Chmod(mode); err != nil { // the umask has reduced it
		return err
	}
	lines := bufio.NewScanner(pipe)
	for lines.Scan() {
		var a routing.Approval
		if json.Unmarshal(lines.Bytes(), &a) == nil {
			handle(a)
		}
	}
	return lines.Err()
}
