package process

import (
	"context"

	"github.com/isonomia-mesh/isonomia/activate"
)

// Launch stops all earlier attempts of the instance, and starts this one. It does not wait until the process is ready; the caller watches it.
func (m *Module) Launch(ctx context.Context, in activate.Instance) error {
	attempts, err := m.attempts(ctx, in)
	if err == nil {
		err = m.end(ctx, in, attempts)
	}
	if err == nil {
		in, err = m.onItsPorts(ctx, in)
	}
	if err != nil {
		return err
	}
	spec, err := m.spec(in)
	if err == nil {
		_, err = m.launch(ctx, in, spec, false)
	}
	return err
}

// Launched returns the status of the process from the last Launch. ok is false if there was no Launch since Stop.
func (m *Module) Launched(ctx context.Context, in activate.Instance) (_ activate.Running, ok bool, err error) {
	attempts, err := m.attempts(ctx, in)
	if err != nil || len(attempts) == 0 {
		return activate.Running{}, false, err
	}
	_, attempt, _ := m.parseID(attempts[0].ID)
	return running(in.ID, attempt, attempts[0]), true, nil
}
