package pgserver

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/internal/wait"
)

const (
	// imageSetupModuleName is the module name under which the keeper (process supervisor) runs an image's entry point to initialise new data.
	imageSetupModuleName = Type + "-setup"
	// minEntryPointTimeout is the least time allowed for an image's entry point, whose scripts may load a dump.
	minEntryPointTimeout = 30 * time.Minute
)

// runEntryPoint lets the image's entry point initialise an empty PGDATA. The server that it then starts listens on no port, and is shut down.
func (m *Module) runEntryPoint(ctx context.Context, fresh Server) error {
	in := fresh.Process()
	in.Spec.Command, in.Spec.Args, in.Spec.Dir = fresh.In.Spec.Command, []string{"-c", "listen_addresses="}, fresh.In.Spec.Dir
	in.Spec.Launch.Bare, in.Spec.Launch.Own, in.Spec.Ports, in.Spec.Closed, in.Exclusive = fresh.In.Spec.Launch.Bare, "", nil, nil, false
	err := m.setups.Launch(ctx, in)
	if err == nil {
		err = m.awaitEntryPoint(ctx, fresh.Layout, in)
	}
	if err != nil {
		in.Spec.Grace = time.Second
	}
	if err = cmp.Or(err, m.setups.Stop(context.WithoutCancel(ctx), in)); err != nil {
		return err
	}
	_, err = fresh.recoverData(ctx, true)
	return err
}

// awaitEntryPoint waits until the entry point has exec'd the server. The temporary server for init scripts has another PID, and does not count.
func (m *Module) awaitEntryPoint(ctx context.Context, fresh Layout, in activate.Instance) error {
	within := max(in.Spec.ReadyWithin(), minEntryPointTimeout)
	for began := time.Now(); time.Since(began) < within; wait.For(ctx, growingPollInterval(began)) {
		r, launched, err := m.setups.Launched(ctx, in)
		switch pid, status := fresh.postmasterStatus(); {
		case err != nil || !launched:
			return cmp.Or(err, errors.New("the image's entry point was stopped because the keeper process exited"))
		case r.Exit != nil:
			output, _ := m.setups.Output(ctx, in) // the exit error is useful even if the entry point's output cannot be read
			return &activate.ExitedError{Exit: *r.Exit, Output: output, Cause: "if the image's entry point needs root, deploy the service once without replicas"}
		case pid == r.PID && status == "ready":
			return nil
		}
	}
	return fmt.Errorf("the image's entry point did not exec the PostgreSQL server within %v: deploy the service once without replicas", within)
}
