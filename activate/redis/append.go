package redis

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/runner"
	"github.com/isonomia-mesh/isonomia/activate/statedir"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// If a package asks for an append-only file, that file exists only while the server runs. It is created from the RDB
// file, and removed once the RDB file has all data. So a stopped state is always one file. A killed server leaves the
// append-only file, and the next one resumes from it.

const appendDir = "appendonlydir"

// appends returns an error if the package asks for an append-only file, and the server is too old to say when it is complete.
func appends(ctx context.Context, in activate.Instance, server string) error {
	w, err := wishesOf(in)
	if err != nil || !w.appendOnly {
		return err
	}
	owner, err := statedir.OwnerOf(in.Spec) // the model chooses the program
	if err != nil {
		return err
	}
	said, err := runner.Output(ctx, runner.Command{Program: server, Args: []string{"--version"}, Dirs: []string{types.RedisPrograms.In(in.Settings)}, User: owner.User(), View: &runner.View{}})
	if err != nil {
		return err
	}
	var major int
	if _, version, ok := strings.Cut(said, "v="); ok {
		_, _ = fmt.Sscanf(version, "%d.", &major) // 0: not known
	}
	if major > 0 && major < 7 {
		return fmt.Errorf("redis %q: its configuration says appendonly yes, which needs Redis 7.0 or newer; %s is %d", in.Service, server, major)
	}
	return nil
}

func appended(in activate.Instance) string {
	return filepath.Join(statedir.Place(in.StateDir).Live(), appendDir)
}

// hasAppended reports whether a server left an append-only file that is complete: its manifest comes last.
func hasAppended(in activate.Instance) (bool, error) {
	_, err := os.Stat(filepath.Join(appended(in), "appendonly.aof.manifest"))
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	return err == nil, err
}

// beginAppending turns on the append-only file of a server that has loaded its RDB file. Writes are paused until the file is complete.
func (c *conn) beginAppending(ctx context.Context) error {
	if _, err := c.do("CLIENT", "PAUSE", fmt.Sprint(pauseFor.Milliseconds()), "WRITE"); err != nil {
		return err
	}
	defer func() { _, _ = c.do("CLIENT", "UNPAUSE") }()
	if _, err := c.do("CONFIG", "SET", "appendonly", "yes"); err != nil {
		return err
	}
	for wait := time.Millisecond; ; wait = min(2*wait, time.Second) {
		info, err := c.persistence()
		if err != nil {
			return err
		}
		if info["aof_rewrite_in_progress"] == "0" && info["aof_rewrite_scheduled"] == "0" {
			if info["aof_last_bgrewrite_status"] != "ok" {
				return errors.New("the server could not write its append-only file; its log says why")
			}
			return nil
		}
		select {
		case <-time.After(wait):
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// gather saves the data of a killed server's append-only file into the RDB file. It uses a temporary server that no client can reach.
func gather(ctx context.Context, in activate.Instance) error {
	left, err := hasAppended(in)
	if err != nil || !left {
		return errors.Join(err, os.RemoveAll(appended(in)))
	}
	live := statedir.Place(in.StateDir).Live()
	// Connected to by a short name: that of a socket has at most 107 bytes.
	dir, err := os.Open(live)
	if err != nil {
		return err
	}
	defer dir.Close()
	fi, err := dir.Stat()
	if err != nil {
		return err
	}
	const socket = "gather.sock"
	c := runner.Command{Program: "redis-server", Dirs: []string{types.RedisPrograms.In(in.Settings)}, Args: []string{"-"}, Dir: live, View: &runner.View{Write: []string{live}}, Timeout: saveWithin,
		Stdin: strings.NewReader(fmt.Sprintf("port 0\nunixsocket %s\nunixsocketperm 700\nappendonly yes\nappenddirname %s\nrdbcompression no\ndbfilename %s\nsave \"\"\n", socket, appendDir, rdbFile))}
	if st, ok := fi.Sys().(*syscall.Stat_t); ok && os.Geteuid() == 0 {
		c.User = &runner.User{UID: st.Uid, GID: st.Gid}
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	wait, err := runner.Start(ctx, c)
	if err != nil {
		return err
	}
	ended := make(chan error, 1)
	go func() { ended <- wait() }()
	path := fmt.Sprintf("/proc/self/fd/%d/%s", dir.Fd(), socket)
	for {
		again, err := saveAndEnd(ctx, path)
		if err == nil {
			break
		}
		if !again {
			return fmt.Errorf("save the append-only file of %q: %w", in.Service, err)
		}
		select {
		case err := <-ended:
			return fmt.Errorf("read the append-only file of %q: %w", in.Service, errors.Join(err, errors.New("its server ended")))
		case <-time.After(20 * time.Millisecond):
		}
	}
	if err := <-ended; err != nil {
		return err
	}
	return errors.Join(os.RemoveAll(appended(in)), os.RemoveAll(filepath.Join(live, socket)))
}

// saveAndEnd has a server save and exit. again says that the server is not ready yet.
func saveAndEnd(ctx context.Context, path string) (again bool, err error) {
	c, err := dialPlain(ctx, "unix", path)
	if err != nil {
		return true, err
	}
	defer c.close()
	if _, err := c.within(saveWithin, "SAVE"); err != nil {
		return strings.Contains(err.Error(), "LOADING"), err
	}
	_, _ = c.do("SHUTDOWN", "NOSAVE") // the end of the connection is the answer
	return false, nil
}
