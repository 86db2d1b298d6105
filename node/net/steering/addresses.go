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
	"github.com/isonomia-mesh/isonomia/node/monitor/notify"
)

const (
	hookTimeout         = time.Minute
	holderProbeInterval = time.Second // how often to probe a node that still serves its floating address although its agent is down
)

// LeadAddresses runs on the leader until ctx ends. It chooses which node holds each floating IP address, and runs the address's hook.
func (m *Manager) LeadAddresses(ctx context.Context, _ uint64) {
	runWorkers(ctx, m, nil, func(s *state.State) map[string]string {
		addresses := map[string]string{}
		for ip, a := range s.Addresses.Refs("") {
			if a.Floating != nil || !s.IsMember(a.Node) {
				addresses[ip] = ip
			}
		}
		return addresses
	}, func() stepFunc[string] { return (&floatingAddressMover{Manager: m}).reconcileAddress })
}

type floatingAddressMover struct {
	*Manager
	routesWhenUp routingInputs // the routing inputs when the address's node was last seen up
	retries      retrySchedule // attempts of the hook. Each new leader runs the hook once, because the previous leader may have died while running it
	begun        bool
}

func (v *floatingAddressMover) reconcileAddress(ctx context.Context, ip string) (wake time.Time) {
	s := v.cfg.Known()
	a, known := s.Addresses.Get(ip)
	if !s.Nodes.At(a.Node).Down {
		v.routesWhenUp = stateInputsOf(s).routingInputs
	}
	if isRouted := a.HasHook() && a.Routed == a.Node && a.Fault.Reason == ""; isRouted && !v.begun {
		// Delay the hook: the address's node may be the leader that has just died, and a slow hook call for it would delay the move.
		v.retries.recordSuccess(addressHookFingerprint(a), time.Now().Add(firstDNSRecordCheckDelay))
	}
	v.begun = true
	var err error
	switch next := serving.Holder(s, a); {
	case !known:
	case a.Floating == nil && !s.IsMember(a.Node):
		err = v.cfg.Propose(ctx, state.SetAddress{Address: a, Drop: true})
	case next != a.Node && next != "" && v.servesWithoutAgent(ctx, s, a.Node):
		return time.Now().Add(holderProbeInterval)
	case next != a.Node:
		err = v.moveAddress(ctx, s, a, next)
	case a.HasHook() && a.Node != "":
		wake, err = v.runHookForHolder(ctx, a)
	}
	if err != nil {
		v.cfg.Log.Debug("a step for a floating address is repeated", "address", ip, "err", err)
		return time.Now().Add(stepRetryPause)
	}
	return wake
}

// servesWithoutAgent reports whether a node's agent is down while its proxy still serves, and the routes have not changed since then.
func (v *floatingAddressMover) servesWithoutAgent(ctx context.Context, s *state.State, holder string) bool {
	n := s.Nodes.At(holder)
	return n.Down && !n.Off && !n.Draining && s.IsMember(holder) && v.routesWhenUp == stateInputsOf(s).routingInputs && v.cfg.Answers(ctx, s, holder)
}

func (v *floatingAddressMover) moveAddress(ctx context.Context, s *state.State, a state.Address, to string) error {
	if a.Node = to; to == "" {
		a.Routed, a.Fault, v.retries = "", state.ProviderFault{}, retrySchedule{}
	}
	err := v.cfg.Propose(ctx, state.SetAddress{Address: a})
	if err == nil && to != "" {
		v.emitf(api.EventFloating, "", "the floating address %s moves to %s", a.IP, s.NodeName(to))
	}
	return err
}

func addressHookFingerprint(a state.Address) string { return fmt.Sprint(a.Node, *a.Floating) }

// runHookForHolder runs the hook that tells the hosting provider to send the address's packets to the node that holds it.
func (v *floatingAddressMover) runHookForHolder(ctx context.Context, a state.Address) (wake time.Time, err error) {
	goal := addressHookFingerprint(a)
	if !v.retries.isDue(goal) {
		return v.retries.next, nil
	}
	s, err := v.cfg.Read(ctx)
	if err != nil || s.Addresses.At(a.IP).Revision != a.Revision { // the State cannot be read without a quorum, and then the hook must not run
		return time.Time{}, err
	}
	next, tried := a, v.retries
	output, err := v.runHook(ctx, s, a)
	switch {
	case ctx.Err() != nil:
		return time.Time{}, ctx.Err()
	case err == nil:
		next.Routed, next.Fault = a.Node, state.ProviderFault{}
		tried.recordSuccess(goal, time.Time{})
	default:
		if next.Fault = tried.recordFailure(goal, a.Fault, err); next.Fault != a.Fault {
			v.emitf(api.EventFloatingFailed, "", "the floating address %s cannot be moved: %s. The hook wrote: %s", a.IP, err, cmp.Or(output, "nothing"))
		}
	}
	if next != a {
		if err := v.cfg.Propose(ctx, state.SetAddress{Address: next}); err != nil {
			v.retries = retrySchedule{}
			return time.Time{}, err
		}
	}
	v.retries = tried
	return tried.next, nil
}

// runHook returns the hook's output separately from the error, because the error is stored in State, where every node can read it.
func (v *floatingAddressMover) runHook(ctx context.Context, s *state.State, a state.Address) (output string, err error) {
	user, err := notify.CommandUser(a.Floating.User, v.cfg.Allowed.Now().Root)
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
