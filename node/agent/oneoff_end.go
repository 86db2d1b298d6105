package agent

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// This file tells State how one-off commands have ended.

const (
	// oneOffPatience is how long a recorded container waits for its command.
	oneOffPatience = time.Minute
	// endedOneOffPatience is that time for a record from before the agent's start, or for one whose end could not be reported.
	endedOneOffPatience = 2 * time.Second
	// endReportPatience limits the wait for the record of an end, so that a lost quorum holds up no command.
	endReportPatience = time.Second

	reasonCallerGone = "its caller has disconnected, or the agent of its node was stopped"
)

func (a *Agent) recordEndOfCommand(r state.InstanceSpec, c OneOffCommand, code int, err error) {
	exit := &state.Exit{Code: code, At: time.Now().UTC()}
	if notExecuted, ok := errors.AsType[*activate.NotExecutedError](err); ok {
		exit.Code, exit.Reason = notExecuted.ExitCode, err.Error()
	} else if errors.Is(err, context.Canceled) {
		exit.Code, exit.Reason = state.ExitUnknown, reasonCallerGone
	} else if err != nil {
		exit.Code, exit.Reason = state.ExitUnknown, a.instances.withoutSecrets(a.cfg.Replica.State(), r, err.Error())
	}
	if c.IsDetached {
		a.cfg.emit("run", r, "%s", describeEndOfCommand(exit))
	}
	a.endOneOff(state.EndOneOff{Key: c.Record, Exit: exit, WasSeen: !c.IsDetached && !errors.Is(err, context.Canceled)})
}

func describeEndOfCommand(exit *state.Exit) string {
	if exit.Reason != "" {
		return "a one-off command has ended early: " + exit.Reason
	}
	return fmt.Sprint("a one-off command has exited with code ", exit.Code)
}

// ForgetOneOff removes the record of a container in which no command is going to run.
func (a *Agent) ForgetOneOff(key string) { a.endOneOff(state.EndOneOff{Key: key}) }

// endOneOff proposes the end of a command. If that fails, endAbandonedOneOffs proposes it again.
func (a *Agent) endOneOff(end state.EndOneOff) {
	attended := &a.instances.oneOffs.attended
	attended.Store(end.Key, attendance{end: new(end)})
	if !a.cfg.Replica.State().IsUpgraded() {
		end = state.EndOneOff{Key: end.Key}
	}
	if _, isOpen := a.cfg.Replica.State().OpenOneOff(end.Key); !isOpen || proposeAndAwait(context.Background(), a.cfg.Replica, end, endReportPatience) == nil {
		attended.Delete(end.Key)
	}
}

// endAbandonedOneOffs ends the records whose command has never come, has ended with an earlier agent, or has ended without a quorum.
func (a *Agent) endAbandonedOneOffs(ctx context.Context) {
	tracker := &a.instances.oneOffs
	unattended := func() (keys []string) {
		for o := range a.cfg.Replica.State().Commands("") {
			if known, hasArrived := tracker.attendanceOf(o.Key); (!hasArrived || known.end != nil) && o.Node == a.cfg.Node {
				keys = append(keys, o.Key)
			}
		}
		return keys
	}
	a.takeOverCommandsOnce(ctx)
	began := time.Now()
	isOver := func(key string) bool {
		known, _ := tracker.attendanceOf(key)
		return known.end != nil || a.cfg.Replica.State().OneOffs.At(key).Since.Before(began)
	}
	for ctx.Err() == nil {
		wait.While(ctx, a.cfg.Replica.Watch, func() bool { return len(unattended()) == 0 })
		before, patience := unattended(), oneOffPatience
		if slices.ContainsFunc(before, isOver) {
			before, patience = slices.DeleteFunc(before, func(key string) bool { return !isOver(key) }), endedOneOffPatience
		}
		waiting, cancel := context.WithTimeout(ctx, patience)
		wait.While(waiting, a.cfg.Replica.Watch, func() bool {
			return slices.ContainsFunc(unattended(), func(key string) bool { return slices.Contains(before, key) })
		})
		cancel()
		for _, key := range unattended() {
			if !slices.Contains(before, key) || ctx.Err() != nil {
				continue
			}
			known, _ := tracker.attendanceOf(key)
			end := known.end
			if o := a.cfg.Replica.State().OneOffs.At(key); end == nil {
				end = &state.EndOneOff{Key: key, Exit: &state.Exit{Code: state.ExitUnknown, At: time.Now().UTC(), Reason: reasonCallerGone}}
				a.removeTemporaryData(a.instances.dir.state(o.System, temporaryDataPrefix+filepath.Base(key)))
				a.cfg.emit("run", o.InstanceSpec, "%s", describeEndOfCommand(end.Exit))
			}
			a.endOneOff(*end)
		}
	}
}
