package agent

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// Strangers tracks the ports that were allocated to services but are used by other programs. They are announced in State, so that the
// leader allocates different ones.
type Strangers struct {
	changed chan struct{} // capacity 1: a number was found

	mu    sync.Mutex // guards what follows
	ports map[int]bool
}

func newStrangers() *Strangers {
	return &Strangers{changed: make(chan struct{}, 1), ports: map[int]bool{}}
}

// meet records the taken port that err names, if any.
func (s *Strangers) meet(err error) {
	var taken *activate.PortTakenError
	if !errors.As(err, &taken) {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.ports[taken.Port] {
		s.ports[taken.Port] = true
		wait.Wake(s.changed)
	}
}

// PortsTaken returns the found and announced ports that are still taken, sorted. It forgets the others.
func (s *Strangers) PortsTaken(ctx context.Context, have state.Node) []int {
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

// Changed returns a channel that signals when another port is found to be taken.
func (s *Strangers) Changed() <-chan struct{} { return s.changed }
