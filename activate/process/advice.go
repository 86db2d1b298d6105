package process

import (
	"context"
	"time"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/keeper"
)

// Advice holds optional callbacks with which the caller of Start influences readiness checks. Each may be nil.
type Advice struct {
	// Serves reports whether a program without a health check has opened all the ports that it is expected to open.
	Serves func(pid int) bool
	// Overtime returns how much longer to wait for a start that has missed its deadline. It is called again after that time.
	Overtime func(ctx context.Context, age, deadline time.Duration) time.Duration
}

type adviceKey struct{}

// WithAdvice returns a context that passes the Advice to Start.
func WithAdvice(ctx context.Context, a Advice) context.Context {
	return context.WithValue(ctx, adviceKey{}, a)
}

func adviceFromContext(ctx context.Context) Advice {
	a, _ := ctx.Value(adviceKey{}).(Advice)
	return a
}

func extraStartTime(ctx context.Context, age, deadline time.Duration) time.Duration {
	if ask := adviceFromContext(ctx).Overtime; ask != nil {
		return ask(ctx, age, deadline)
	}
	return 0
}

// MainProcess returns the pid and the age of an instance's program, or activate.ErrNotRunning.
func (m *Module) MainProcess(ctx context.Context, instance string) (pid int, age time.Duration, err error) {
	attempts, err := m.attempts(ctx, activate.Instance{ID: instance})
	if err != nil {
		return 0, 0, err
	}
	for _, st := range attempts {
		if st.State == keeper.Running && st.PID != 0 {
			return st.PID, st.Age, nil
		}
	}
	return 0, 0, activate.ErrNotRunning
}
