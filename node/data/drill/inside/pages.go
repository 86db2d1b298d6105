package inside

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/health"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// A web server opens its port even if its data is broken. So a drill requests the first page of each program that has no health check.

const (
	httpPort          = 80
	pageRetryInterval = 500 * time.Millisecond
	// nonHTTPPortProbeTimeout limits a test request to a port that may not speak HTTP.
	nonHTTPPortProbeTimeout = 10 * time.Second
)

func (c *sandboxDrill) requestAllPages(ctx context.Context) []error {
	errs := make([]error, len(c.members))
	var visits sync.WaitGroup
	for i, m := range c.members {
		if c.Whole && m.isProgram && m.phase == serviceUp {
			visits.Go(func() { errs[i] = c.requestPages(ctx, m) })
		}
	}
	visits.Wait()
	return errs
}

func (c *sandboxDrill) requestPages(ctx context.Context, m *drilledService) error {
	for _, port := range state.SortedKeys(m.Spec.Spec.Ports) {
		v := state.Visit{Port: port, Host: "localhost", Path: "/"}
		published := slices.IndexFunc(m.Visits, func(v state.Visit) bool { return v.Port == port })
		if published >= 0 {
			v = m.Visits[published]
		}
		isHTTP := published >= 0 || m.Spec.Spec.Launch.OwnPorts()[port] == httpPort
		if err := c.awaitHTTPResponse(ctx, m, v, isHTTP); err != nil {
			return err
		}
	}
	return nil
}

// awaitHTTPResponse returns an error if a port keeps answering with a server error, or speaks HTTP and does not answer.
func (c *sandboxDrill) awaitHTTPResponse(ctx context.Context, m *drilledService, v state.Visit, isHTTP bool) error {
	r, in := c.instanceOf(m.Member)
	visitable, ok := c.moduleOf(m.Member).(activate.Visitable)
	if !ok || !health.GetsRequest(r, v) {
		return nil
	}
	timeout := nonHTTPPortProbeTimeout
	if isHTTP {
		timeout = in.Spec.ReadyWithin()
	}
	for began := time.Now(); ; wait.For(ctx, pageRetryInterval) {
		limited, cancel := context.WithTimeout(ctx, timeout)
		status, err := visitable.Visit(limited, in, v, true)
		cancel()
		isClosed := errors.Is(err, activate.ErrNotRunning) || errors.As(err, &activate.UnreachableError{}) // a port that refuses connections was already handled when the service started
		isLate := time.Since(began) > in.Spec.ReadyWithin()
		switch {
		case isClosed, err != nil && !isHTTP, err == nil && !health.IsServerError(status):
			return nil
		case err != nil && isLate:
			return fmt.Errorf("%s does not answer GET %s: %w", r.Service, v.Path, err)
		case isLate, health.ReceptionOf(status) == health.Erring && time.Since(began) > warmUpPeriod:
			return fmt.Errorf("%s answers GET %s with %d %s", r.Service, v.Path, status, http.StatusText(status))
		}
	}
}

// attemptedOutsideAccess names a host outside the sandbox that a service has tried to reach, or returns "" if none has tried.
func (c *sandboxDrill) attemptedOutsideAccess() string {
	if name := c.unknownHost.Load(); name != nil {
		return *name
	}
	text, _ := os.ReadFile("/proc/self/net/snmp") // if the file is unreadable, no attempt is reported
	header, rest, _ := strings.Cut(string(text), "\n")
	counts := strings.Fields(rest)
	if i := slices.Index(strings.Fields(header), "OutNoRoutes"); i >= 0 && i < len(counts) && counts[i] != "0" {
		return "an address outside its application"
	}
	return ""
}
