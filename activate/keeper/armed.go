package keeper

import (
	"fmt"

	"github.com/isonomia-mesh/isonomia/activate/net/address"
)

// An armed start is only a stored spec, until a client connects to an address that has it as a target. Then the keeper
// launches it, with or without an agent.

// HeadStart is how long an agent waits before it acts on a start that a caller woke.
const HeadStart = address.HeadStart

// arm stores spec as an armed start. An existing start with the same id stays as it is.
func (k *keeper) arm(spec Spec) (Status, error) {
	if spec.Leased {
		return Status{}, fmt.Errorf("%w: the keeper process cannot start %q on demand, because that service needs a lease (the cluster's time-limited permission to run on this node)", ErrBadRequest, spec.ID)
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	k.launched(spec.ID)
	if _, known := k.instances[spec.ID]; !known {
		switch {
		case k.closing:
			return Status{}, ErrClosing
		case len(k.instances)+len(k.starting)+len(k.armed) >= maxInstances:
			return Status{}, fmt.Errorf("%w: the keeper process on this node has reached its limit of %d instances, including exited ones", ErrFull, maxInstances)
		}
		spec.Woken = true
		k.armed[spec.ID] = spec
		k.wake(spec.ID)
	}
	return k.status(spec.ID), nil
}

// disarm drops an armed start, and reports whether id was armed.
func (k *keeper) disarm(id string) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.launched(id)
	_, armed := k.armed[id]
	if armed {
		delete(k.armed, id)
		k.wake(id)
	}
	return armed
}

// Wake launches an armed start, and reports whether id was armed. It does not wait.
func (b behind) Wake(id string) bool {
	b.k.mu.Lock()
	defer b.k.mu.Unlock()
	spec, armed := b.k.armed[id]
	if !armed || b.k.starting[id] != nil {
		return armed
	}
	b.k.minders.Go(func() {
		if _, err := b.k.start(spec); err != nil {
			b.k.log.Warn("cannot start a service on demand", "id", id, "error", err)
			b.k.disarm(id) // the agent tries again, and says why it fails
		}
	})
	return true
}
