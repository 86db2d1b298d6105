package build

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/activate/runner"
	"github.com/isonomia-mesh/isonomia/internal/linux/feature"
	"github.com/isonomia-mesh/isonomia/internal/linux/ownthread"
	"github.com/isonomia-mesh/isonomia/node/api"
)

const (
	maxLine     = 8 << 10 // bytes of a line of output; the rest of it is cut off
	lastLines   = 20      // of a failed build in its error
	lastLineLen = 200     // bytes of each
	probeTime   = 10 * time.Second
	endPatience = 10 * time.Second // for what is left of a build to be gone
)

// initSpec is what the first process in the sandbox, its init, reads from its stdin. The agent holds the other end
// open: when that closes, the build is to end.
type initSpec struct {
	Namespaces bool
	Probe      bool // set everything up, run nothing
	Network    bool // the machine's; without it the build has one of its own, with nobody else in it

	Data            string // the data directory, to be hidden
	Box, Cache, Tmp string

	Dir       string
	Argv, Env []string
	UID       int   // -1: the agent's own
	FileSize  int64 // bytes that one file may have
}

// initStatus is what the init writes to descriptor 3 before it ends.
type initStatus struct {
	Setup     string // why the sandbox could not be set up
	Transient bool   // a later setup may succeed
	Exit      string // how the command ended; "" for exit status 0
	Cut       bool   // it failed, and tried to reach the network that it does not have
}

func (b *sandbox) spec() initSpec {
	return initSpec{Namespaces: b.mode != isolateNone, Network: b.network, Data: string(b.dir), Box: b.dir.work("box"), Cache: b.cache,
		Tmp: b.dir.work("tmp"), Dir: b.seen("src"), UID: b.uid, FileSize: b.limits.disk}
}

// probe tries which isolation works here. It returns the best, and why a better one does not work.
func (b *sandbox) probe(ctx context.Context) (mode isolation, why error) {
	mode = isolateRoot
	if b.uid < 0 {
		mode = isolateUser
	}
	ctx, cancel := context.WithTimeout(ctx, probeTime)
	defer cancel()
	try := *b
	try.mode = mode
	spec := try.spec()
	spec.Probe = true
	st, err := try.launch(ctx, spec, func(string) {})
	switch {
	case err != nil:
		return isolateNone, cmp.Or(ctx.Err(), feature.NamespaceError(err))
	case st.Transient:
		return isolateNone, fmt.Errorf("%w: %s", feature.ErrTransient, st.Setup)
	case st.Setup != "":
		return isolateNone, errors.New(st.Setup)
	}
	return mode, nil
}

// run executes the command and passes its output on, line by line. When it returns, no process of the build is left.
func (b *sandbox) run(ctx context.Context, req api.BuildRequest, log func(string)) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	spec := b.spec()
	spec.Env = b.env(req)
	for _, a := range req.Command {
		spec.Argv = append(spec.Argv, b.expand(a))
	}
	watched, err := b.watchDisk(ctx, cancel)
	if err != nil {
		return err
	}
	var last tail
	st, err := b.launch(ctx, spec, func(line string) { last.add(line); log(line) })
	cancel(nil)
	watched()
	switch {
	case errors.Is(context.Cause(ctx), errDisk):
		return &failure{why: b.limits.exceeded(), last: last}
	case err != nil:
		return &failure{why: strings.Join(req.Command, " ") + ": " + err.Error(), last: last}
	case st.Setup != "":
		return errors.New("set up the build's sandbox: " + st.Setup)
	case st.Exit != "":
		f := &failure{why: strings.Join(req.Command, " ") + ": " + st.Exit, last: last}
		if st.Cut {
			f.hint = "The build tried to reach the network, but has no network access. If the build must download something, add network = true to its build block."
		}
		return f
	}
	return nil
}

// tail is the last lines of an output.
type tail []string

func (t *tail) add(line string) {
	if len(line) > lastLineLen {
		line = strings.ToValidUTF8(line[:lastLineLen], "") + " ..."
	}
	if *t = append(*t, line); len(*t) > lastLines {
		*t = slices.Delete(*t, 0, 1)
	}
}

// launch runs a sandbox's init from start to end. When it returns, no process of the sandbox is left: the kernel ends a
// process namespace as a whole, and waits for it.
func (b *sandbox) launch(ctx context.Context, spec initSpec, line func(string)) (st initStatus, err error) {
	inside, err := runner.Enclose(ctx, b.system)
	if err != nil {
		return st, err
	}
	defer inside.Close()
	err = ownthread.Run(func() (err error) { // the init dies with its parent, which is this thread for the kernel
		st, err = b.runInit(ctx, inside, spec, line)
		return err
	})
	return st, err
}

func (b *sandbox) runInit(ctx context.Context, inside runner.Enclosure, spec initSpec, line func(string)) (initStatus, error) {
	cmd, err := b.initCommand(ctx)
	if err != nil {
		return initStatus{}, err
	}
	pipes, err := newInitPipes(cmd)
	if err != nil {
		return initStatus{}, err
	}
	defer pipes.close()
	cmd.Cancel = func() error {
		if spec.Namespaces {
			return cmd.Process.Kill()
		}
		return pipes.life.Close() // it ends what it started, then itself
	}
	if err := inside.Start(cmd.SysProcAttr, cmd.Start); err != nil {
		return initStatus{}, fmt.Errorf("start a sandbox: %w", err)
	}
	pipes.started()
	var logged sync.WaitGroup
	logged.Go(func() { copyLines(pipes.output, line) })
	_, sendErr := pipes.life.Write(encode(spec))
	waitErr := cmd.Wait()
	_ = pipes.output.SetReadDeadline(time.Now().Add(endPatience)) // should anything still hold the other end
	logged.Wait()
	st, err := pipes.status()
	if err != nil { // the init exited without writing a status
		err = errors.Join(sendErr, waitErr, err)
		if waitErr != nil {
			err = waitErr
		}
	}
	return st, err
}

// initCommand is this binary again, as the first process in new namespaces where they are allowed. It gets no
// environment: the spec has all that a build may know.
func (b *sandbox) initCommand(ctx context.Context) (*exec.Cmd, error) {
	exe, err := os.Executable()
	if err != nil {
		return nil, fmt.Errorf("find this program: %w", err)
	}
	cmd := exec.CommandContext(ctx, exe, "build-sandbox")
	cmd.Env, cmd.Dir, cmd.WaitDelay = []string{}, "/", endPatience
	attr := &syscall.SysProcAttr{Setsid: true}
	if b.mode != isolateNone { // without isolation it must live on to kill what it started; it notices our death by itself
		attr.Pdeathsig = syscall.SIGKILL
		attr.Cloneflags = unix.CLONE_NEWNS | unix.CLONE_NEWPID | unix.CLONE_NEWIPC
	}
	if b.mode == isolateUser {
		attr.Cloneflags |= unix.CLONE_NEWUSER
		attr.UidMappings = []syscall.SysProcIDMap{{ContainerID: os.Geteuid(), HostID: os.Geteuid(), Size: 1}}
		attr.GidMappings = []syscall.SysProcIDMap{{ContainerID: os.Getegid(), HostID: os.Getegid(), Size: 1}}
		attr.AmbientCaps = []uintptr{unix.CAP_SYS_ADMIN, unix.CAP_NET_ADMIN} // to mount, and for its loopback; given up before the command starts
	}
	if !b.network && b.mode != isolateNone {
		attr.Cloneflags |= unix.CLONE_NEWNET
	}
	cmd.SysProcAttr = attr
	return cmd, nil
}

// initPipes connect the agent with a sandbox's init.
type initPipes struct {
	life   io.WriteCloser // its stdin: the spec, then nothing until the build is to end
	output *os.File       // its stdout and stderr
	said   *os.File       // its descriptor 3
	theirs []*os.File
}

func newInitPipes(cmd *exec.Cmd) (*initPipes, error) {
	life, err := cmd.StdinPipe()
	if err != nil {
		return nil, err
	}
	p := &initPipes{life: life}
	var outW, saidW *os.File
	if p.output, outW, err = os.Pipe(); err != nil {
		p.close()
		return nil, err
	}
	p.theirs = append(p.theirs, outW)
	if p.said, saidW, err = os.Pipe(); err != nil {
		p.close()
		return nil, err
	}
	p.theirs = append(p.theirs, saidW)
	cmd.Stdout, cmd.Stderr, cmd.ExtraFiles = outW, outW, []*os.File{saidW}
	return p, nil
}

// started closes this process's copies of the init's ends.
func (p *initPipes) started() {
	for _, f := range p.theirs {
		_ = f.Close()
	}
	p.theirs = nil
}

func (p *initPipes) close() {
	p.started()
	_ = p.life.Close()
	for _, f := range []*os.File{p.output, p.said} {
		if f != nil {
			_ = f.Close()
		}
	}
}

// status reads the report of an init that has ended.
func (p *initPipes) status() (initStatus, error) {
	var st initStatus
	_ = p.said.SetReadDeadline(time.Now().Add(endPatience))
	b, err := io.ReadAll(io.LimitReader(p.said, 16<<10))
	if err == nil {
		err = json.Unmarshal(b, &st)
	}
	if err != nil {
		return st, errors.New("the sandbox ended early, before the build command had finished")
	}
	return st, nil
}

// copyLines passes on complete lines, and cuts those that are too long.
func copyLines(r io.Reader, line func(string)) {
	br := bufio.NewReaderSize(r, maxLine)
	for {
		text, more, err := br.ReadLine()
		if err != nil {
			return
		}
		line(string(text))
		for more && err == nil {
			_, more, err = br.ReadLine()
		}
	}
}
