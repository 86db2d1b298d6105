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
	// firstTrialPatience is enough for one runtime to time out, and for the other to work.
	firstTrialPatience = 45 * time.Second
	// trialPatience is short, because the news of a sick disk waits as long.
	trialPatience = 2 * time.Second
)

func tryContainer(ctx context.Context, cfg Config, patience time.Duration) (runtime string, err error) {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	return keeper.TryContainer(ctx, cfg.Dir)
}

// awaitFirstTrial lets a new node enter with its runtime known: a deploy may follow at once.
func awaitFirstTrial(ctx context.Context, cfg Config) error {
	if _, err := tryContainer(ctx, cfg, trialPatience); errors.Is(err, context.DeadlineExceeded) {
		cfg.Log.Info("testing whether this node can run containers")
		_, _ = tryContainer(ctx, cfg, firstTrialPatience) // workingRuntime reports the result
	}
	return ctx.Err()
}

// workingRuntime returns the name of the runtime that has run a container here, or "". While that is undecided the node
// keeps what it has announced: a full disk or a busy minute must not make the next deploy move its containers.
func workingRuntime(cfg Config, announced map[string]string) string {
	runtime, err := tryContainer(context.Background(), cfg, trialPatience)
	if errors.Is(err, keeper.ErrUndecided) {
		runtime = cmp.Or(runtime, announced[state.AttrRuntime])
	}
	isNews := announced == nil || runtime != announced[state.AttrRuntime]
	if err != nil && isNews {
		cfg.Log.Info("the test of whether this node can run containers reported an error", "runtime", cmp.Or(runtime, state.None), "err", err)
	}
	return runtime
}
