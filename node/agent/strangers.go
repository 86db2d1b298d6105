package agent

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// strangers tracks the ports that were allocated to services but are used by other programs. They are announced in State, so that the
// leader allocates different ones.
type strangers struct {
	changed chan struct{} // capacity 1: a number was found

	mu    sync.Mutex // guards what follows
	ports map[int]bool
}

func newStrangers() *strangers {
	return &strangers{changed: make(chan struct{}, 1), ports: map[int]bool{}}
}

// meet records the taken port that err names, if any.
func (s *strangers) meet(err error) {
	var taken *activate.PortTakenError
	if !errors.As(err, &taken) {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.ports[taken.Port] {
		s.ports[taken.Port] = true
		select {
		case s.changed <- struct{}{}:
		default:
		}
	}
}

// still returns the found and announced ports that are still taken, sorted. It forgets the others.
func (s *strangers) still(ctx context.Context, have state.Node) []int {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, port := range have.Taken {
		s.ports[port] = true
	}
	var taken []int
	for port := range s.ports {
		if activate.CheckPort(ctx, "", cmp.Or(have.Attributes[state.AttrListen], have.Host), port, func(int) bool { return false }) == nil {
			delete(s.ports, port)
		} else {
			taken = append(taken, port)
		}
	}
	slices.Sort(taken)
	return taken[:min(len(taken), state.MaxTaken)]
}

// PortsTaken returns the ports of this node that other programs use. have is the node's record in State.
func (a *Agent) PortsTaken(ctx context.Context, have state.Node) []int {
	return a.strangers.still(ctx, have)
}

// PortTaken returns a channel that signals when another port is found to be taken.
func (a *Agent) PortTaken() <-chan struct{} { return a.strangers.changed }
