package process

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/internal/text/suggest"
)

// explainImageHealthError adds to a health check's error that the check is the image's HEALTHCHECK, which the model does not show.
func explainImageHealthError(h *activate.Health, isCompose bool, err error) error {
	if err == nil || !h.OfImage {
		return err
	}
	return fmt.Errorf("%w (this check is the image's HEALTHCHECK; %s turns it off)", err,
		suggest.InLanguage(isCompose, "healthcheck replaces it, and healthcheck: {disable: true}", "a health block replaces it, and health { disabled = true }"))
}

// checkOnceListening delays a health check until a port is open. A check written for Docker expects to run only after its interval. Run at once, it
// might reach the temporary server with which an entry point initializes a database.
func checkOnceListening(in activate.Instance, check probe) probe {
	h := in.Spec.Health
	if h == nil || len(h.Command) == 0 || !h.OfImage && !isContainer(in) || !needsOpenPorts(in) {
		return check
	}
	listens := probeAllPorts(in)
	if len(in.Spec.Ports) == 0 && usesNetworkGateway(in) {
		if c, _ := ImageConfig(in.Package); len(c.Ports) > 0 && len(c.Volumes) > 0 {
			listens = probeAnyListener
		}
	}
	always, until := h.OfImage && len(in.Spec.Ports) > 0, time.Now().Add(min(h.Interval, in.Spec.ReadyWithin()/2))
	return func(ctx context.Context, pid int) error {
		if always || time.Now().Before(until) {
			if err := listens(ctx, pid); err != nil && !errors.As(err, &partlyOpenError{}) {
				return notListeningError{err}
			}
		}
		return check(ctx, pid)
	}
}

// notListeningError says that a health check was not run, because no port is open yet.
type notListeningError struct{ error }

// probeAnyListener succeeds if others can connect to some port in the network of a container.
func probeAnyListener(_ context.Context, pid int) error {
	if len(reachableTCPPorts(pid)) > 0 {
		return nil
	}
	return errors.New("the program listens on no port")
}
