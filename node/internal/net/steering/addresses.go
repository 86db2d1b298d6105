package steering

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/activate/runner"
	"github.com/isonomia-mesh/isonomia/model/health"
	"github.com/isonomia-mesh/isonomia/model/serving"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/internal/monitor/notify"
)

const (
	hookTimeout = time.Minute
	knockEvery  = time.Second // at a holder that serves without its agent
)

// LeadAddresses chooses the holders of the floating addresses, and runs their hooks, until ctx ends.
func (m *Manager) LeadAddresses(ctx context.Context, _ uint64) {
	lead(ctx, m, nil, func(s *state.State) map[string]string {
		addresses := map[string]string{}
		for ip, a := range s.Addresses.Refs("") {
			if a.Floating != nil || !s.IsMember(a.Node) {
				addresses[ip] = ip
			}
		}
		return addresses
	}, func() step[string] { return (&mover{Manager: m}).step })
}

// mover looks after one address.
type mover struct {
	*Manager
	followed routes // as they were when the holder was last seen up
	tries    tries  // of the hook. Each leader runs it once: the last one may have died in the middle
	begun    bool
}

func (v *mover) step(ctx context.Context, ip string) (wake time.Time) {
	s := v.cfg.Known()
	a, known := s.Addresses.Get(ip)
	if !s.Nodes.At(a.Node).Down {
		v.followed = inputsOf(s).routes
	}
	if isRouted := a.HasHook() && a.Routed == a.Node && a.Fault.Reason == ""; isRouted && !v.begun {
		// The holder may be the leader that has just died. A slow call for it would hold up the move.
		v.tries.succeeded(hookGoal(a), time.Now().Add(firstCheck))
	}
	v.begun = true
	var err error
	switch next := serving.Holder(s, a); {
	case !known:
	case a.Floating == nil && !s.IsMember(a.Node):
		err = v.cfg.Propose(ctx, state.SetAddress{Address: a, Drop: true})
	case next != a.Node && next != "" && v.servesAlone(ctx, s, a.Node):
		return time.Now().Add(knockEvery)
	case next != a.Node:
		err = v.move(ctx, s, a, next)
	case a.HasHook() && a.Node != "":
		wake, err = v.route(ctx, a)
	}
	if err != nil {
		v.cfg.Log.Debug("a step for a floating address is repeated", "address", ip, "err", err)
		return time.Now().Add(stepPause)
	}
	return wake
}

// servesAlone reports whether a holder has lost only its agent. Its proxy cannot follow State, so it must also have missed nothing.
func (v *mover) servesAlone(ctx context.Context, s *state.State, holder string) bool {
	n := s.Nodes.At(holder)
	return n.Down && !n.Off && !n.Draining && s.IsMember(holder) && v.followed == inputsOf(s).routes && v.cfg.Answers(ctx, s, holder)
}

func (v *mover) move(ctx context.Context, s *state.State, a state.Address, to string) error {
	if a.Node = to; to == "" {
		a.Routed, a.Fault, v.tries = "", state.ProviderFault{}, tries{}
	}
	err := v.cfg.Propose(ctx, state.SetAddress{Address: a})
	if err == nil && to != "" {
		v.emitf(api.EventFloating, "", "the floating address %s moves to %s", a.IP, s.NodeName(to))
	}
	return err
}

func hookGoal(a state.Address) string { return fmt.Sprint(a.Node, *a.Floating) }

// route has the provider send the address's packets to its holder.
func (v *mover) route(ctx context.Context, a state.Address) (wake time.Time, err error) {
	goal := hookGoal(a)
	if !v.tries.due(goal) {
		return v.tries.next, nil
	}
	s, err := v.cfg.Read(ctx)
	if err != nil || s.Addresses.At(a.IP).Revision != a.Revision { // nothing changes without a quorum
		return time.Time{}, err
	}
	next, tried := a, v.tries
	output, err := v.runHook(ctx, s, a)
	switch {
	case ctx.Err() != nil:
		return time.Time{}, ctx.Err()
	case err == nil:
		next.Routed, next.Fault = a.Node, state.ProviderFault{}
		tried.succeeded(goal, time.Time{})
	default:
		if next.Fault = tried.failed(goal, a.Fault, err); next.Fault != a.Fault {
			v.emitf(api.EventFloatingFailed, "", "the floating address %s cannot be moved: %s. The hook wrote: %s", a.IP, err, cmp.Or(output, "nothing"))
		}
	}
	if next != a {
		if err := v.cfg.Propose(ctx, state.SetAddress{Address: next}); err != nil {
			v.tries = tries{}
			return time.Time{}, err
		}
	}
	v.tries = tried
	return tried.next, nil
}

// runHook keeps the hook's output out of its error, which every node can read in State.
func (v *mover) runHook(ctx context.Context, s *state.State, a state.Address) (output string, err error) {
	user, err := notify.CommandUser(a.Floating.User, v.cfg.AllowRoot)
	if err == nil {
		err = runner.Run(ctx, runner.Command{Program: a.Floating.Hook[0], Args: slices.Concat(a.Floating.Hook[1:], []string{a.IP, s.NodeName(a.Node)}), User: user, Timeout: hookTimeout})
	}
	if failed, ok := errors.AsType[*runner.Error](err); ok {
		output, err = health.PlainText(failed.Stderr, state.MaxOutput), failed.Err
	}
	if err != nil {
		err = fmt.Errorf("the address's hook failed on %s: %w", s.NodeName(v.cfg.Node), err)
	}
	return output, err
}
