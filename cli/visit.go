package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/net/redirects"
	"github.com/isonomia-mesh/isonomia/model/health"
	"github.com/isonomia-mesh/isonomia/model/serving"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// After a deployment, the CLI connects to the published ports as a client would, because a node cannot test its own firewall.

const (
	probeTimeout       = 4 * time.Second
	maxProbedEndpoints = 16
)

// probePublishedPorts connects to a system's URLs and published ports from this machine, and warns about those that fail.
func (w *watcher) probePublishedPorts(ctx context.Context, status api.Status) {
	if w.connected == nil || w.connected.Login() == nil {
		return
	}
	places := slices.DeleteFunc(slices.Clone(status.URLs), func(url string) bool { return strings.Contains(url, "*") || strings.HasSuffix(url, "localhost") })
	for _, r := range status.Instances {
		if !r.Obsolete && r.Phase == api.PhaseActive {
			places = append(places, slices.DeleteFunc(slices.Clone(r.Published), isInAnotherPrivateNetwork)...)
		}
	}
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	warnings := make([]string, min(len(places), maxProbedEndpoints))
	var visits sync.WaitGroup
	for i := range warnings {
		visits.Go(func() { warnings[i] = probeEndpoint(ctx, places[i]) })
	}
	visits.Wait()
	for _, line := range warnings {
		if line != "" {
			w.sayf("%s", w.paint().yellow(oneLine(line)))
		}
	}
}

// isInAnotherPrivateNetwork reports whether HOST:PORT is a private address outside this machine's networks, and so is not worth probing.
func isInAnotherPrivateNetwork(place string) bool {
	host, _, _ := net.SplitHostPort(place)
	own, _ := net.InterfaceAddrs() // on an error, no private address is probed
	return serving.IsPrivate(host) && !slices.ContainsFunc(own, func(a net.Addr) bool {
		network, ok := a.(*net.IPNet)
		return ok && network.Contains(net.ParseIP(host))
	})
}

// probeEndpoint tests a URL or HOST:PORT, and returns a warning or "". It ignores DNS and certificate errors, which the cluster monitors itself.
func probeEndpoint(ctx context.Context, place string) string {
	if !strings.Contains(place, "://") {
		return probeTCPPort(ctx, place, place)
	}
	u, err := url.Parse(place)
	if err != nil {
		return ""
	}
	if warning := probeTCPPort(ctx, place, net.JoinHostPort(u.Hostname(), portOfURL(u))); warning != "" {
		return warning
	}
	if redirects.ForEver(ctx, place+"/", nil) {
		return place + " " + serving.LoopAdvice + "."
	}
	return ""
}

func portOfURL(u *url.URL) string {
	return cmp.Or(u.Port(), map[string]string{"http": "80", "https": "443"}[u.Scheme])
}

func probeTCPPort(ctx context.Context, place, address string) string {
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", address)
	if err == nil {
		conn.Close()
		return ""
	}
	failed, ok := errors.AsType[*net.OpError](err)
	if !ok || failed.Addr == nil || errors.Is(err, context.Canceled) {
		return ""
	}
	_, port, _ := net.SplitHostPort(address)
	return fmt.Sprintf("%s does not answer this machine (%v). Unlike Docker, Isonomia does not bypass firewalls. Open the port in your provider's firewall, and on the node, for example with: %s",
		place, failed.Err, health.OpenPortCommand(health.UsualFirewall, port+"/tcp"))
}
