package snapgroup

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/isonomia-mesh/isonomia/node/rpc"
)

func TestBarrierLeavesOutALateNode(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b := &barrier{arrived: map[string]bool{"quick": false, "slow": false, "hung": false}, stepDone: make(chan struct{}), moment: time.Now,
			timeout: func(string, rpc.CutStep) time.Duration { return time.Minute }}
		began := time.Now()
		slow := make(chan error)
		time.AfterFunc(time.Second, func() {
			_, err := b.waitForAllNodes(t.Context(), "slow", rpc.CutWarm, nil)
			b.removeNode("slow")
			slow <- err
		})
		for _, step := range []rpc.CutStep{rpc.CutWarm, rpc.CutHeld} {
			if _, err := b.waitForAllNodes(t.Context(), "quick", step, nil); err != nil || time.Since(began) != time.Minute {
				t.Errorf("step %d ended after %v: %v", step, time.Since(began), err)
			}
		}
		if err := <-slow; err != nil {
			t.Errorf("the node that came in time: %v", err)
		}
		if _, err := b.waitForAllNodes(t.Context(), "hung", rpc.CutFrozen, nil); !errors.Is(err, errLeftOutOfGroup) {
			t.Errorf("the late node: %v", err)
		}
	})
}
