package process

import (
	"context"
	"fmt"
	"net/http"
	"time"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/keeper"
	addresses "github.com/isonomia-mesh/isonomia/activate/net/address"
	"github.com/isonomia-mesh/isonomia/activate/net/gateway"
	"github.com/isonomia-mesh/isonomia/model/state"
)

var _ activate.Visitable = (*Module)(nil)

// Visit implements activate.Visitable. It connects to the instance's own socket, so it works before the service's address leads there.
func (m *Module) Visit(ctx context.Context, in activate.Instance, v state.Visit, request bool) (status int, err error) {
	attempts, err := m.attempts(ctx, in)
	if err != nil {
		return 0, fmt.Errorf("%w: %w", activate.ErrNotRunning, err)
	}
	for _, a := range attempts {
		if a.State != keeper.Running {
			continue
		}
		if in.Spec.Floating {
			in = fill(in, a.Ports)
		}
		err = probeInInstanceNetwork(in, func(ctx context.Context, s activate.Spec) (err error) {
			status, err = probeLikeIngress(ctx, s, v, request)
			return err
		})(ctx, a.PID)
		return status, err
	}
	return 0, activate.ErrNotRunning
}

func probeLikeIngress(ctx context.Context, s activate.Spec, v state.Visit, request bool) (status int, err error) {
	c, err := dial(ctx, s, v.Port)
	if err != nil {
		return 0, activate.UnreachableError{Err: fmt.Errorf("port %q on %s: %w", v.Port, s.Host, shorten(err))}
	}
	defer c.Close()
	if !request {
		return 0, nil
	}
	defer context.AfterFunc(ctx, func() { _ = c.Close() })()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+address(s, v.Port), nil)
	if err != nil {
		return 0, err
	}
	req.URL.Path = v.Path
	req.Header.Set("User-Agent", probeAgent)
	addIngressHeaders(req, v)
	resp, err := exchange(c, req) //nolint:bodyclose // closing the body would first read all of it
	if err != nil {
		return 0, shorten(err)
	}
	return resp.StatusCode, nil
}

// addIngressHeaders makes a request look as if it had come through the ingress.
func addIngressHeaders(req *http.Request, v state.Visit) {
	scheme := "http"
	if v.HTTPS {
		scheme = "https"
	}
	req.Host = v.Host
	req.Header.Set("X-Forwarded-Host", v.Host)
	req.Header.Set("X-Forwarded-Proto", scheme)
	req.Header.Set("X-Forwarded-For", "127.0.0.1")
	req.Header.Set("X-Real-Ip", "127.0.0.1")
}

// AnsweredWithin reports whether the service has sent data within span on an open connection to one of the ports. If container is not 0, it is the
// pid of a container's main process, and the ports are those inside that container.
func AnsweredWithin(span time.Duration, container int, ports []int) (answered bool) {
	ask := func() (err error) {
		answered, err = addresses.AnsweredWithin(span, ports)
		return err
	}
	if container == 0 {
		return ask() == nil && answered
	}
	return gateway.InProcess(container, ask) == nil && answered
}
