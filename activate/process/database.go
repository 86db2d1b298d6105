package process

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"io"
	"maps"
	"os"
	"path"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/image/database"
	"github.com/isonomia-mesh/isonomia/activate/image/hostpath"
	"github.com/isonomia-mesh/isonomia/activate/image/volumes"
	"github.com/isonomia-mesh/isonomia/activate/keeper"
	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/rights"
	"github.com/isonomia-mesh/isonomia/model/state"
)

const (
	// databaseAnswerTimeout limits the wait for a database that seems ready but does not answer, because the readiness query itself may be wrong.
	databaseAnswerTimeout = 5 * time.Minute
	pingTimeout           = 10 * time.Second
	maxFileHeadBytes      = 16 << 10
	maxCommandOutputBytes = 64 << 20
)

// DatabaseOf returns the database server that an instance runs from its image, if any.
func DatabaseOf(in activate.Instance) (database.Server, bool) {
	if !in.Spec.Launch.Image || in.Type != Type {
		return database.Server{}, false
	}
	return recogniseDatabaseServer(in)
}

func recogniseDatabaseServer(in activate.Instance) (database.Server, bool) {
	l := in.Spec.Launch
	filled, c, err := asImageSays(in)
	if err != nil { // the image is not on this node yet, or the start will report the error
		return database.Server{}, false
	}
	p := database.Program{Named: l.Database, Command: c.Command(in.Spec.Command, true), Default: c.Cmd,
		Env: filled.Spec.Env, Dir: filled.Spec.Dir, Volumes: slices.Concat(volumes.Of(l, c.Volumes), in.HostPathMounts)}
	if !l.Bare {
		p.Entrypoint = c.Entrypoint
	}
	return database.Recognise(p)
}

// VolumeFiles returns a function that reads the files which an instance would find in its volumes on this node.
func VolumeFiles(in activate.Instance) database.Files {
	c, _ := ImageConfig(in.Package) // the error is ignored, as in DatabaseOf
	all := volumesOf(in, c)
	var binds []state.Bind
	for _, v := range all {
		binds = append(binds, v.Bind)
	}
	mounts := rights.Mounts(in.Spec.Launch)
	for _, m := range mounts {
		binds = append(binds, state.Bind{At: m.At})
	}
	return func(at string) string {
		i, below := database.VolumeAt(binds, at)
		if i < 0 {
			return ""
		}
		if i >= len(all) {
			return readHostFileHead(mounts[i-len(all)].From, below)
		}
		if note, _ := all[i].stored.Note(); note != nil && note.HasWriters() { // these files are from an unfinished first start, and a changed container moves them aside
			return ""
		}
		return readFileHead(all[i].stored.Dir(), path.Join(all[i].Subpath, below))
	}
}

func readHostFileHead(dir, name string) string {
	fd, err := hostpath.Open(dir)
	if err != nil {
		return ""
	}
	defer syscall.Close(fd)
	return readFileHead(fmt.Sprint("/proc/self/fd/", fd), name)
}

// readFileHead returns the beginning of a regular file below dir, or "" if there is no such file.
func readFileHead(dir, name string) string {
	root, err := os.OpenRoot(dir)
	if err != nil {
		return ""
	}
	defer root.Close()
	f, err := root.OpenFile(name, os.O_RDONLY|syscall.O_NONBLOCK, 0)
	if err != nil {
		return ""
	}
	defer f.Close()
	if info, err := f.Stat(); err != nil || !info.Mode().IsRegular() {
		return ""
	}
	head, _ := io.ReadAll(io.LimitReader(f, maxFileHeadBytes))
	return string(head)
}

// SessionWith returns a session for querying the database of the instance whose main process is pid.
func SessionWith(in activate.Instance, server database.Server, pid int) database.Session {
	s := database.Session{Server: server, Root: fmt.Sprintf("/proc/%d/root", pid), Ports: slices.Collect(maps.Values(in.Spec.Launch.OwnPorts()))}
	if usesNetworkGateway(in) { // only for a container with its own network, because the host network also has the ports of other programs
		s.Ports = reachableTCPPorts(pid)
	}
	s.Console = func(ctx context.Context, c database.Command) (database.Result, error) {
		return runInImage(ctx, in, pid, c)
	}
	return s
}

func runInImage(ctx context.Context, in activate.Instance, pid int, c database.Command) (res database.Result, err error) {
	if in, _, err = asImageSays(in); err != nil {
		return res, err
	}
	// The environment is rebuilt from the spec, because a database server overwrites its own with its process title.
	b := Beside{Env: c.Env, Given: &Environment{Dir: in.Spec.Dir}}
	for name, value := range in.Spec.Env {
		b.Given.Variables = append(b.Given.Variables, name+"="+value)
	}
	if b.Argv, err = find(in, c.Argv, b.Given.Variables); err != nil {
		return res, err
	}
	null, err := os.OpenFile(os.DevNull, os.O_RDWR, 0)
	if err != nil {
		return res, err
	}
	defer func() { _ = null.Close() }()
	b.Stdin, b.Stdout = cmp.Or(c.Stdin, null), cmp.Or(c.Stdout, null)
	var stdout, stderr func() string
	if b.Stderr, stderr, err = collect(maxSaid); err != nil {
		return res, err
	}
	defer func() { res.Stderr = stderr() }()
	if !c.Discard && c.Stdout == nil {
		if b.Stdout, stdout, err = collect(maxCommandOutputBytes); err != nil {
			return res, err
		}
		defer func() { res.Stdout = stdout() }()
	}
	res.Code, err = b.Run(ctx, pid)
	return res, cmp.Or(ctx.Err(), err)
}

// awaitDatabase waits, after the usual readiness check, while an image's database initializes, recovers or loads its data. Only an exit fails the
// start, so that a server which worked without this check does not fail because of it.
func (m *Module) awaitDatabase(ctx context.Context, in activate.Instance, id string) error {
	server, ok := DatabaseOf(in)
	if !ok || in.Spec.Launch.Supervision.NoImageHealth {
		return nil
	}
	began := time.Now()
	deadline := min(in.Spec.ReadyWithin(), databaseAnswerTimeout)
	for pause := firstProbe; ctx.Err() == nil; pause = min(2*pause, max(knockAtMost, min(time.Since(began)/10, probeAtMost))) {
		attempts, err := m.attempts(ctx, in)
		if err != nil {
			return err
		}
		switch i := slices.IndexFunc(attempts, func(s keeper.Status) bool { return s.ID == id && s.State == keeper.Running }); {
		case i < 0:
			return m.ended(ctx, in, id)
		case databaseAcceptsClients(ctx, in, server, attempts[i].PID):
			return nil
		case attempts[i].Age > deadline && extraStartTime(ctx, attempts[i].Age, deadline) <= 0 && ctx.Err() == nil:
			m.log.Warn("a database does not answer the readiness check, and is treated as ready anyway", "service", in.Service)
			return nil
		}
		wait.For(ctx, pause)
	}
	return context.Cause(ctx)
}

// databaseAcceptsClients reports whether the database is serving. It ignores the temporary server with which an entry point initializes a new database: that
// server has no public port, and is not the main process.
func databaseAcceptsClients(ctx context.Context, in activate.Instance, server database.Server, pid int) bool {
	ctx, cancel := context.WithTimeout(ctx, pingTimeout)
	defer cancel()
	listens := func() bool {
		if usesNetworkGateway(in) {
			return len(reachableTCPPorts(pid)) > 0
		}
		return probeAllPorts(in)(ctx, pid) == nil
	}
	listened := listens()
	name, _ := os.ReadFile(fmt.Sprintf("/proc/%d/comm", pid))
	if !listened && database.EngineOf(string(bytes.TrimSpace(name))) == "" {
		return false
	}
	switch SessionWith(in, server, pid).Ping(ctx) {
	case database.Serving:
		return true
	case database.Starting:
		return false
	default:
		return listened && ctx.Err() == nil && listens() // check the port again, because the server may have just exited
	}
}

// reachableTCPPorts returns the TCP ports to which others can connect in the network of a container.
func reachableTCPPorts(pid int) (ports []int) {
	for _, table := range []string{"tcp", "tcp6"} {
		text, _ := os.ReadFile(fmt.Sprintf("/proc/%d/net/%s", pid, table))
		for line := range strings.Lines(string(text)) {
			if s, ok := activate.ParseSocket(line); ok && s.Listens() && !s.Local.Addr().IsLoopback() {
				ports = append(ports, int(s.Local.Port()))
			}
		}
	}
	return ports
}
