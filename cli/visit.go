package cli

import (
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

// After a deployment, a machine outside the cluster comes the visitor's way. No node can see its own firewall.

const (
	visitPatience = 4 * time.Second
	mostVisits    = 16
)

// visit tries a system's URLs and published ports, and warns of those that fail.
func (w *watcher) visit(ctx context.Context, status api.Status) {
	if w.connected == nil || w.connected.Login() == nil {
		return
	}
	places := slices.DeleteFunc(slices.Clone(status.URLs), func(url string) bool { return strings.Contains(url, "*") || strings.HasSuffix(url, "localhost") })
	for _, r := range status.Instances {
		if !r.Obsolete && r.Phase == api.PhaseActive {
			places = append(places, slices.DeleteFunc(slices.Clone(r.Published), isInAnotherPrivateNetwork)...)
		}
	}
	ctx, cancel := context.WithTimeout(ctx, visitPatience)
	defer cancel()
	warnings := make([]string, min(len(places), mostVisits))
	var visits sync.WaitGroup
	for i := range warnings {
		visits.Go(func() { warnings[i] = visitPlace(ctx, places[i]) })
	}
	visits.Wait()
	for _, line := range warnings {
		if line != "" {
			w.sayf("%s", w.paint().yellow(oneLine(line)))
		}
	}
}

// isInAnotherPrivateNetwork reports whether HOST:PORT is not meant for this machine.
func isInAnotherPrivateNetwork(place string) bool {
	host, _, _ := net.SplitHostPort(place)
	own, _ := net.InterfaceAddrs() // without them, it is not tried
	return serving.IsPrivate(host) && !slices.ContainsFunc(own, func(a net.Addr) bool {
		network, ok := a.(*net.IPNet)
		return ok && network.Contains(net.ParseIP(host))
	})
}

// visitPlace takes a URL or HOST:PORT, and returns a warning or "". It leaves names and certificates to the cluster, which watches them.
func visitPlace(ctx context.Context, place string) string {
	if !strings.Contains(place, "://") {
		return knock(ctx, place, place)
	}
	u, err := url.Parse(place)
	if err != nil {
		return ""
	}
	if warning := knock(ctx, place, net.JoinHostPort(u.Hostname(), portOfURL(u))); warning != "" {
		return warning
	}
	if redirects.ForEver(ctx, place+"/", nil) {
		return place + " " + serving.LoopAdvice + "."
	}
	return ""
}

func portOfURL(u *url.URL) string {
	if port := u.Port(); port != "" {
		return port
	}
	return map[string]string{"http": "80", "https": "443"}[u.Scheme]
}

func knock(ctx context.Context, place, address string) string {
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
