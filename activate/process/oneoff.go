package process

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"math"
	"os"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/confine"
	"github.com/isonomia-mesh/isonomia/activate/keeper"
	"github.com/isonomia-mesh/isonomia/activate/oci"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// OneOffs starts the instances of "isonomia run". Their main program only sleeps, and the user's command runs next to it (see Beside). So they are
// set up like any other instance, and the command's input and output bypass the keeper (process supervisor) and the logs.
type OneOffs struct{ programs *Module }

// NewOneOffs returns a OneOffs whose instances no other module sees.
func NewOneOffs(k *keeper.Client, log *slog.Logger) OneOffs {
	return OneOffs{NewFor(keeper.OneOffModule, k, log)}
}

// OneOff is a running instance that OneOffs has started.
type OneOff struct {
	PID        int
	Given      *Environment
	Entrypoint []string // the image's entry point, unless the model disables it
	Command    []string // the command that the service itself runs, as its model gives it
	Default    []string // the whole command line of the service, with what its image adds
	Outcome    *os.File // for Beside.Outcome; nil unless the command is detached
}

// Signal sends a signal to the command in a one-off container, and reports whether there is one. Under Docker, that command is process 1 unless the
// container has an init. So it gets only the signals that it handles, and those that cannot be handled.
func (o OneOff) Signal(signal syscall.Signal, hasInit bool) bool {
	container, ok := oci.BundleOf(o.PID)
	if !ok {
		return false
	}
	commands := container.Commands()
	for _, pid := range commands {
		if hasInit || signal == syscall.SIGKILL || signal == syscall.SIGSTOP || signal == syscall.SIGCONT || handlesSignal(pid, signal) {
			_ = syscall.Kill(pid, signal) // it may have ended by itself
		}
	}
	return len(commands) > 0
}

// HasCommand reports whether the command has been launched in a one-off container. For a plain process, whose launch is quick, it is always true.
func (o OneOff) HasCommand() bool {
	container, ok := oci.BundleOf(o.PID)
	return !ok || len(container.Commands()) > 0
}

// EndWithCommand kills what the command in a one-off container leaves running, as the end of process 1 does under Docker. It returns when ctx ends.
func (o OneOff) EndWithCommand(ctx context.Context) {
	if container, ok := oci.BundleOf(o.PID); ok {
		container.KillLeftovers(ctx, o.PID)
	}
}

// handlesSignal reports whether a process has a handler for a signal, or blocks it in order to wait for it.
func handlesSignal(pid int, signal syscall.Signal) bool {
	status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid)) // a process that has ended handles none
	for line := range strings.Lines(string(status)) {
		name, value, _ := strings.Cut(strings.TrimSpace(line), ":\t")
		if mask, _ := strconv.ParseUint(value, 16, 64); (name == "SigCgt" || name == "SigBlk") && mask>>(signal-1)&1 == 1 {
			return true
		}
	}
	return false
}

// StartID returns the id under which the keeper (process supervisor) knows a one-off instance.
func (o OneOffs) StartID(in activate.Instance) string { return o.programs.keeperID(in.ID, in.Attempt) }

// Start starts a one-off instance, which must have a unique id. Call Stop afterwards, even after an error.
func (o OneOffs) Start(ctx context.Context, in activate.Instance) (out OneOff, err error) {
	if in, err = o.programs.onItsPorts(ctx, in); err != nil {
		return out, err
	}
	in = withoutClientEndpoints(in)
	spec, err := o.programs.spec(in)
	if err != nil {
		return out, err
	}
	if err := replaceCommandWithSleep(in, &spec); err != nil {
		return out, err
	}
	out.Command, out.Default = in.Spec.Command, in.Spec.Command
	if in.Spec.Launch.Image {
		c, err := ImageConfig(in.Package)
		if err != nil {
			return out, err
		}
		if out.Default = c.Command(in.Spec.Command, in.Spec.Launch.Bare); !in.Spec.Launch.Bare {
			out.Entrypoint = c.Entrypoint
		}
	}
	defer lockVolumes(in)()
	if err := fetchAnonymousVolumes(in, spec.User); err != nil {
		return out, err
	}
	if err := makeVolumesKeepWrites(in); err != nil {
		return out, err
	}
	if err := makeDirs(in, spec.User); err != nil {
		return out, err
	}
	loadImageProfile(in)
	ctx, cancel := withinLaunch(context.WithoutCancel(ctx), in) // not cancellable, because Stop would miss a launch that is in progress
	defer cancel()
	st, err := o.programs.keeper.Start(ctx, spec)
	if err != nil {
		return out, explain(err, spec.Root)
	}
	out.PID = st.PID
	out.Given, err = o.programs.keeper.Environment(ctx, st.ID)
	return out, err
}

// withoutClientEndpoints removes the sockets, ports and host name, so that no client reaches a one-off instance.
func withoutClientEndpoints(in activate.Instance) activate.Instance {
	s, l := &in.Spec, &in.Spec.Launch
	s.Sockets, s.Closed, s.Watchdog = nil, nil, 0
	l.Sockets, l.Datagrams, l.Accept, l.Supervision.NotifyAccess = "", "", "", state.NotifyNone
	if !s.Floating {
		s.Ports, l.Own = nil, ""
	}
	if isContainer(in) {
		l.Container.Hostname = fmt.Sprintf("%.59s-run", in.Service)
	}
	return in
}

const (
	sleepBinaryPath    = "/.isonomia-idle" // where this binary is mounted in an image that has no sleep program
	oneOffSleepSeconds = math.MaxInt32
)

func replaceCommandWithSleep(in activate.Instance, spec *keeper.Spec) (err error) {
	sleep := []string{"sleep", strconv.Itoa(oneOffSleepSeconds)}
	if spec.Argv, err = find(in, sleep, []string{"PATH=" + defaultPath}); err == nil || spec.Root == nil {
		return err
	}
	self, _ := os.Executable()
	if !oci.RunsAnywhere(self) {
		return fmt.Errorf("the image has no program sleep, and %s cannot be used in its place: that file must be statically linked, and executable for all users", self)
	}
	spec.Argv, spec.Root.Binds = []string{sleepBinaryPath}, append(spec.Root.Binds, confine.Bind{From: self, At: sleepBinaryPath, ReadOnly: true})
	return nil
}

func init() {
	if len(os.Args) == 1 && os.Args[0] == sleepBinaryPath {
		time.Sleep(oneOffSleepSeconds * time.Second)
		os.Exit(0)
	}
}

// minimalStopGrace is the shortest grace time: as process 1, sleep ignores SIGTERM.
const minimalStopGrace = time.Millisecond

// Stop kills what is left of an instance, and removes its files.
func (o OneOffs) Stop(ctx context.Context, in activate.Instance) error {
	in.Spec.Grace = minimalStopGrace
	return o.programs.Stop(ctx, in)
}

// Running returns a one-off instance that an earlier agent has started, by its StartID.
func (o OneOffs) Running(ctx context.Context, id string) (out OneOff, err error) {
	all, err := o.programs.keeper.ListBelow(ctx, id)
	if err != nil || len(all) == 0 || all[0].State != keeper.Running {
		return out, cmp.Or(err, activate.ErrNotRunning)
	}
	out.PID = all[0].PID
	out.Given, err = o.programs.keeper.Environment(ctx, id)
	return out, err
}

// Sweep kills the one-off instances that an earlier agent process has left, except those with the given StartIDs.
func (o OneOffs) Sweep(ctx context.Context, spared []string) error {
	left, err := o.programs.keeper.ListBelow(ctx, o.programs.prefix)
	if err != nil {
		return err
	}
	left = slices.DeleteFunc(left, func(s keeper.Status) bool { return slices.Contains(spared, s.ID) })
	return o.programs.end(ctx, activate.Instance{Spec: activate.Spec{Grace: minimalStopGrace}}, left)
}
