package agent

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

// A web server opens its port whatever its data are. So a drill asks programs without a health check for their first page.

const (
	httpPort = 80
	// otherProtocolPatience bounds the visit of a port that may not speak HTTP.
	otherProtocolPatience = 10 * time.Second
)

// visitAll returns the errors of the programs that are up, in the order of the members.
func (c *scratchSite) visitAll(ctx context.Context) []error {
	errs := make([]error, len(c.members))
	var visits sync.WaitGroup
	for i, m := range c.members {
		if c.Whole && m.program && m.phase == memberUp {
			visits.Go(func() { errs[i] = c.visit(ctx, m) })
		}
	}
	visits.Wait()
	return errs
}

func (c *scratchSite) visit(ctx context.Context, m *siteMember) error {
	for _, port := range state.SortedKeys(m.Spec.Spec.Ports) {
		v := state.Visit{Port: port, Host: "localhost", Path: "/"}
		published := slices.IndexFunc(m.Visits, func(v state.Visit) bool { return v.Port == port })
		if published >= 0 {
			v = m.Visits[published]
		}
		isHTTP := published >= 0 || m.Spec.Spec.Launch.OwnPorts()[port] == httpPort
		if err := c.awaitPage(ctx, m, v, isHTTP); err != nil {
			return err
		}
	}
	return nil
}

// awaitPage returns an error if a port keeps answering with a server error, or speaks HTTP and does not answer.
func (c *scratchSite) awaitPage(ctx context.Context, m *siteMember, v state.Visit, isHTTP bool) error {
	r, in := c.instance(m.Member)
	visitable, ok := c.module(m.Member).(activate.Visitable)
	if !ok || !health.GetsRequest(r, v) {
		return nil
	}
	timeout := otherProtocolPatience
	if isHTTP {
		timeout = in.Spec.ReadyWithin()
	}
	for began := time.Now(); ; wait.For(ctx, visitPause) {
		limited, cancel := context.WithTimeout(ctx, timeout)
		status, err := visitable.Visit(limited, in, v, true)
		cancel()
		isClosed := errors.Is(err, activate.ErrNotRunning) || errors.As(err, &activate.UnreachableError{}) // the start has judged that
		isLate := time.Since(began) > in.Spec.ReadyWithin()
		switch {
		case isClosed, err != nil && !isHTTP, err == nil && !health.IsServerError(status):
			return nil
		case err != nil && isLate:
			return fmt.Errorf("%s does not answer GET %s: %w", r.Service, v.Path, err)
		case isLate, health.ReceptionOf(status) == health.Erring && time.Since(began) > warmUp:
			return fmt.Errorf("%s answers GET %s with %d %s", r.Service, v.Path, status, http.StatusText(status))
		}
	}
}

// soughtOutside names something beyond the sandbox that a member has tried to reach; "" if none has.
func (c *scratchSite) soughtOutside() string {
	if name := c.unknownHost.Load(); name != nil {
		return *name
	}
	text, _ := os.ReadFile("/proc/self/net/snmp") // without it nothing is known
	header, rest, _ := strings.Cut(string(text), "\n")
	counts := strings.Fields(rest)
	if i := slices.Index(strings.Fields(header), "OutNoRoutes"); i >= 0 && i < len(counts) && counts[i] != "0" {
		return "an address outside its application"
	}
	return ""
}
