package agent

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"time"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/keeper"
	"github.com/isonomia-mesh/isonomia/internal/durable"
	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// This file keeps programs with the restart policy "no" from being launched twice: see model/state/once.go. State has the claim of the start. A note
// on the node's disk tells whether the launch has followed, so that an agent that dies between the two costs no run.

func unknownExit() activate.Exit {
	return activate.Exit{Code: state.ExitUnknown, At: time.Now(), Unknown: true}
}

// onlyAttempt returns the start number under which a program that runs once is launched or awaited, or an error if it has been launched and is gone.
func (i *instances) onlyAttempt(r state.Instance, next int) (attempt int, err error) {
	begun := cmp.Or(r.Begun, r.Claim) // r is older than its own claim in a first attempt
	if last, runs := i.own.lastAttempt(r.Key); runs || last != 0 && claimOf(last) >= begun {
		return last, nil
	}
	note := filepath.Join(string(i.dir), "launched", fmt.Sprintf("%s.%s.%d", r.System, r.Service, r.Index))
	want := r.Key + " " + strconv.FormatUint(begun, 10)
	has, err := os.ReadFile(note)
	switch {
	case string(has) == want || r.Phase == state.Active:
		gone := &activate.ExitedError{Exit: unknownExit()}
		if f := i.own.failure(r.Key); f.Of(r) {
			gone.Cause = f.Reason
		}
		return 0, gone
	case err != nil && !errors.Is(err, fs.ErrNotExist):
		return 0, err
	}
	if err := os.MkdirAll(filepath.Dir(note), 0o700); err != nil {
		return 0, err
	}
	return next, durable.WriteFile(note, []byte(want), 0o600)
}

// showsLaunch reports whether the error of a start shows that the program was launched.
func showsLaunch(err error) bool {
	return errors.As(err, new(*activate.ExitedError)) || errors.As(err, new(*activate.NotReadyError)) || errors.As(err, new(*keeper.ExecError))
}

// withVanished returns what a module runs, with an unknown exit for each active program that runs once and is gone without having exited by itself.
// Everything else then treats it like any failed program. o.mu is held.
func (o *own) withVanished(s *state.State, l look, before map[string]activate.Running) []activate.Running {
	var newest map[string]activate.Running
	for key, r := range s.Instances.Refs(o.node + "/") {
		step, isBusy := o.running[key]
		readsExit := step.kind == reconcile.StepFinish || step.kind == reconcile.StepGiveUp || step.kind == reconcile.StepProve
		if r.Spec.Type != l.typ || !r.HasUsedItsStart() || r.Phase != state.Active || r.Exit != nil || isBusy && !readsExit {
			continue
		}
		if newest == nil {
			newest = map[string]activate.Running{}
			for _, p := range l.running {
				newest[p.ID] = p
			}
		}
		p, isKnown := newest[key]
		switch {
		case isKnown && (p.Exit == nil || !p.Exit.Stopped && !p.Exit.Unleased):
		case before[key].Exit != nil && before[key].Exit.Unknown:
			l.running = append(l.running, before[key])
		default:
			l.running = append(l.running, activate.Running{ID: key, Attempt: max(p.Attempt, int(r.Claim)<<tryBits), Exit: new(unknownExit())})
		}
	}
	return l.running
}
