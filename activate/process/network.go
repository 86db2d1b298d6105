package process

import (
	"context"
	"fmt"
	"strings"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/net/gateway"
)

// containerPortNumbers returns Launch.Own for all ports of a container. A port without the attribute "to" keeps its own number inside.
func containerPortNumbers(s activate.Spec) string {
	var all []string
	for _, name := range sortedPorts(s) {
		all = append(all, fmt.Sprintf("%s=%d", name, asToldTo(s, name)))
	}
	return strings.Join(all, " ")
}

// probeInInstanceNetwork returns a probe that calls f in the instance's network namespace, with the host and ports that apply there.
func probeInInstanceNetwork(in activate.Instance, f func(context.Context, activate.Spec) error) probe {
	s := in.Spec
	if !usesNetworkGateway(in) {
		return func(ctx context.Context, _ int) error { return f(ctx, s) }
	}
	s.Ports = s.Launch.OwnPorts()
	return func(ctx context.Context, pid int) error {
		return gateway.InProcess(pid, func() error {
			inside := s
			inside.Host = gateway.OwnAddress().String()
			return f(ctx, inside)
		})
	}
}
