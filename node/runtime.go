package node

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/isonomia-mesh/isonomia/activate/keeper"
	"github.com/isonomia-mesh/isonomia/model/state"
)

const (
	// firstRuntimeTestTimeout is long enough for one container runtime to time out, and for the other to work.
	firstRuntimeTestTimeout = 45 * time.Second
	// containerRuntimeTestTimeout is short, because it also delays the node's report of a failing disk.
	containerRuntimeTestTimeout = 2 * time.Second
)

func testContainerRuntime(ctx context.Context, cfg Config, patience time.Duration) (runtime string, err error) {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	return keeper.TryContainer(ctx, cfg.Dir)
}

// awaitContainerRuntimeTest waits for the container runtime test before a new node joins, because a deploy may follow at once.
func awaitContainerRuntimeTest(ctx context.Context, cfg Config) error {
	if _, err := testContainerRuntime(ctx, cfg, containerRuntimeTestTimeout); errors.Is(err, context.DeadlineExceeded) {
		cfg.Log.Info("testing whether this node can run containers")
		_, _ = testContainerRuntime(ctx, cfg, firstRuntimeTestTimeout) // the test's result is reported later, by workingContainerRuntime
	}
	return ctx.Err()
}

// workingContainerRuntime returns the name of the runtime that has run a container here, or "". While that is undecided, it returns the runtime that
// the node last reported: a full disk or a busy minute must not make the next deploy move its containers.
func workingContainerRuntime(cfg Config, announced map[string]string) string {
	runtime, err := testContainerRuntime(context.Background(), cfg, containerRuntimeTestTimeout)
	if errors.Is(err, keeper.ErrUndecided) {
		runtime = cmp.Or(runtime, announced[state.AttrRuntime])
	}
	isNews := announced == nil || runtime != announced[state.AttrRuntime]
	if err != nil && isNews {
		cfg.Log.Info("the test of whether this node can run containers reported an error", "runtime", cmp.Or(runtime, state.None), "err", err)
	}
	return runtime
}
