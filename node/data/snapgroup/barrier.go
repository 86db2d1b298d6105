package snapgroup

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/rpc"
)

// errLeftOutOfGroup says that the other nodes of a snapshot group have continued without this node.
var errLeftOutOfGroup = errors.New("this node is too late for the snapshot group: the application's other volumes and databases are snapshotted without waiting for it")

// barrier makes the nodes of a snapshot group take each step together. A node that fails or is late is left out from then on.
type barrier struct {
	// timeout returns how long a node that has reached a step waits for the other nodes. 0 means no limit.
	timeout func(node string, step rpc.CutStep) time.Duration
	moment  func() time.Time

	mu       sync.Mutex
	cut      state.Cut
	step     rpc.CutStep
	arrived  map[string]bool // for each node that still takes part, whether it has reached the step
	stepDone chan struct{}   // closed when the current step ends
}

// waitForAllNodes waits until all nodes have reached a step. apart names the node's volumes and databases that drop out of the snapshot group.
func (b *barrier) waitForAllNodes(ctx context.Context, node string, step rpc.CutStep, apart []string) (state.Cut, error) {
	passed, inTime := b.recordArrival(node, step, apart)
	if !inTime {
		return state.Cut{}, errLeftOutOfGroup
	}
	if patience := b.timeout(node, step); patience > 0 {
		defer time.AfterFunc(patience, func() { b.dropLateNodes(step) }).Stop()
	}
	select {
	case <-passed:
	case <-ctx.Done():
		b.removeNode(node)
		return state.Cut{}, context.Cause(ctx)
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if _, takesPart := b.arrived[node]; !takesPart {
		return state.Cut{}, errLeftOutOfGroup
	}
	return b.cut, nil
}

func (b *barrier) recordArrival(node string, step rpc.CutStep, apart []string) (passed <-chan struct{}, inTime bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if _, takesPart := b.arrived[node]; !takesPart || step != b.step {
		return nil, false
	}
	b.arrived[node] = true
	b.cut.Stores = slices.DeleteFunc(slices.Clone(b.cut.Stores), func(service string) bool { return slices.Contains(apart, service) })
	passed = b.stepDone
	b.endStepIfAllArrived()
	return passed, true
}

func (b *barrier) removeNode(node string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	delete(b.arrived, node)
	b.endStepIfAllArrived()
}

func (b *barrier) dropLateNodes(step rpc.CutStep) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.step == step {
		maps.DeleteFunc(b.arrived, func(_ string, isThere bool) bool { return !isThere })
		b.endStepIfAllArrived()
	}
}

// endStepIfAllArrived ends the current step if all remaining nodes have reached it. The caller holds b.mu.
func (b *barrier) endStepIfAllArrived() {
	for _, isThere := range b.arrived {
		if !isThere {
			return
		}
	}
	if b.step == rpc.CutHeld {
		b.cut.At = b.moment()
	}
	for node := range b.arrived {
		b.arrived[node] = false
	}
	b.step++
	close(b.stepDone)
	b.stepDone = make(chan struct{})
}
