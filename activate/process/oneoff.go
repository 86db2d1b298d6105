package process

import (
	"context"
	"fmt"
	"log/slog"
	"math"
	"os"
	"strconv"
	"time"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/confine"
	"github.com/isonomia-mesh/isonomia/activate/internal/oci"
	"github.com/isonomia-mesh/isonomia/activate/keeper"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// OneOffs starts the instances of isonomia run. Their main program is idle, and the command runs Beside it. So the keeper
// builds them like any other, and the command's streams pass neither the keeper nor a log.
type OneOffs struct{ programs *Module }

// NewOneOffs makes them invisible to all modules.
func NewOneOffs(k *keeper.Client, log *slog.Logger) OneOffs {
	return OneOffs{NewFor(keeper.OneOffModule, k, log)}
}

// OneOff is such an instance.
type OneOff struct {
	PID        int
	Given      *Environment
	Entrypoint []string // of its image, unless the model leaves that out
}

// StartID returns the keeper's id for an instance.
func (o OneOffs) StartID(in activate.Instance) string { return o.programs.keeperID(in.ID, in.Attempt) }

// Start starts an instance with an id of its own. Call Stop also after an error.
func (o OneOffs) Start(ctx context.Context, in activate.Instance) (out OneOff, err error) {
	if in, err = o.programs.onItsPorts(ctx, in); err != nil {
		return out, err
	}
	in = withoutClients(in)
	spec, err := o.programs.spec(in)
	if err != nil {
		return out, err
	}
	if err := makeIdle(in, &spec); err != nil {
		return out, err
	}
	if in.Spec.Launch.Image && !in.Spec.Launch.Bare {
		c, err := readImage(in.Package)
		if err != nil {
			return out, err
		}
		out.Entrypoint = c.Entrypoint
	}
	defer lockVolumes(in)()
	if err := refuseFirstStart(in); err != nil {
		return out, fmt.Errorf("%s must have started at least once before a one-off command can run, because the first start initializes the service's volumes: %w", in.Service, err)
	}
	if err := makeDirs(in, spec.User); err != nil {
		return out, err
	}
	loadImageProfile(in)
	ctx, cancel := withinLaunch(context.WithoutCancel(ctx), in) // Stop would miss a launch that is under way
	defer cancel()
	st, err := o.programs.keeper.Start(ctx, spec)
	if err != nil {
		return out, explain(err, spec.Root)
	}
	out.PID = st.PID
	out.Given, err = o.programs.keeper.Environment(ctx, st.ID)
	return out, err
}

// withoutClients takes away the sockets and the name that belong to the instances that serve.
func withoutClients(in activate.Instance) activate.Instance {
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
	idlePath    = "/.isonomia-idle" // of this program in an image that has no sleep
	idleSeconds = math.MaxInt32
)

func makeIdle(in activate.Instance, spec *keeper.Spec) (err error) {
	sleep := []string{"sleep", strconv.Itoa(idleSeconds)}
	if spec.Argv, err = find(in, sleep, []string{"PATH=" + defaultPath}); err == nil || spec.Root == nil {
		return err
	}
	self, _ := os.Executable()
	if !oci.RunsAnywhere(self) {
		return fmt.Errorf("the image has no program sleep, and %s cannot be used in its place: that file must be statically linked, and executable for all users", self)
	}
	spec.Argv, spec.Root.Binds = []string{idlePath}, append(spec.Root.Binds, confine.Bind{From: self, At: idlePath, ReadOnly: true})
	return nil
}

func init() {
	if len(os.Args) == 1 && os.Args[0] == idlePath {
		time.Sleep(idleSeconds * time.Second)
		os.Exit(0)
	}
}

// noGrace is the shortest grace time: as process 1, sleep ignores SIGTERM.
const noGrace = time.Millisecond

// Stop kills what is left of an instance, and removes its files.
func (o OneOffs) Stop(ctx context.Context, in activate.Instance) error {
	in.Spec.Grace = noGrace
	return o.programs.Stop(ctx, in)
}

// Sweep kills the instances of an earlier agent.
func (o OneOffs) Sweep(ctx context.Context) error {
	left, err := o.programs.keeper.ListBelow(ctx, o.programs.prefix)
	if err != nil {
		return err
	}
	return o.programs.end(ctx, activate.Instance{Spec: activate.Spec{Grace: noGrace}}, left)
}
