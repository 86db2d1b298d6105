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
	// runtimeTestTimeout is short, because it also delays the node's report of a failing disk.
	runtimeTestTimeout = 2 * time.Second
)

func tryContainer(ctx context.Context, cfg Config, patience time.Duration) (runtime string, err error) {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	return keeper.TryContainer(ctx, cfg.Dir)
}

// awaitFirstTrial waits for the container runtime test before a new node joins, because a deploy may follow at once.
func awaitFirstTrial(ctx context.Context, cfg Config) error {
	if _, err := tryContainer(ctx, cfg, runtimeTestTimeout); errors.Is(err, context.DeadlineExceeded) {
		cfg.Log.Info("testing whether this node can run containers")
		_, _ = tryContainer(ctx, cfg, firstRuntimeTestTimeout) // workingRuntime reports the result
	}
	return ctx.Err()
}

// workingRuntime returns the name of the runtime that has run a container here, or "". While that is undecided the node
// keeps what it has announced: a full disk or a busy minute must not make the next deploy move its containers.
func workingRuntime(cfg Config, announced map[string]string) string {
	runtime, err := tryContainer(context.Background(), cfg, runtimeTestTimeout)
	if errors.Is(err, keeper.ErrUndecided) {
		runtime = cmp.Or(runtime, announced[state.AttrRuntime])
	}
	isNews := announced == nil || runtime != announced[state.AttrRuntime]
	if err != nil && isNews {
		cfg.Log.Info("the test of whether this node can run containers reported an error", "runtime", cmp.Or(runtime, state.None), "err", err)
	}
	return runtime
}
