package cli

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// printIngressWarnings says what does not work yet for the clients of a deployed system. It first waits briefly, because a deployment does not wait
// for ports or certificates.
func (w *watcher) printIngressWarnings(ctx context.Context) {
	const patience = 3 * time.Second
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	var lines []string
	wait.Retry(ctx, patience, firstPollInterval, func() (final bool) {
		all, err := w.client.Ingresses(ctx, w.system)
		if err != nil { // ignore the error, because the deployment has already succeeded
			return true
		}
		lines, final = ingressWarnings(all, w.now())
		return final
	})
	for _, line := range lines {
		w.sayf("%s", w.paint().yellow(oneLine(line)))
	}
	if len(lines) > 0 {
		w.sayf("To check the progress: isonomia ingress")
	}
}

// ingressWarnings returns the first few reasons why clients are not served yet. final is false if they may resolve themselves shortly.
func ingressWarnings(all []api.Ingress, now time.Time) (lines []string, final bool) {
	const most = 5
	final = true
	for _, in := range all {
		for _, n := range in.Nodes {
			if final = final && !n.Unbound; n.Unbound {
				lines = append(lines, fmt.Sprintf("Clients of %s may not be served at %s: %s.", in.Hosts[0], n.Name, n.Fault))
			}
		}
		for _, loss := range in.Losses {
			lines = append(lines, loss+".")
		}
		pending := pendingAddressWarnings(in)
		lines, final = slices.Concat(lines, in.Faults, pending), final && len(pending) == 0
		for _, c := range in.Certificates {
			if c.NotAfter.After(now) {
				continue
			}
			why, meanwhile := cmp.Or(c.Failure, c.DNS), ""
			if final = final && why != ""; slices.Contains(in.Plain, c.Host) {
				meanwhile = " Until then, its visitors stay on plain HTTP."
			}
			lines = append(lines, fmt.Sprintf("There is no valid certificate yet for %s: %s.%s",
				c.Host, strings.TrimSuffix(cmp.Or(why, "the certificate is being obtained"), "."), meanwhile))
		}
	}
	if len(lines) > most+1 {
		lines = append(lines[:most], fmt.Sprintf("And %d more.", len(lines)-most))
	}
	return lines, final
}

// pendingAddressWarnings returns a line for each unassigned floating address and each host without DNS records, unless a fault explains them.
func pendingAddressWarnings(in api.Ingress) (lines []string) {
	if len(in.Faults) > 0 {
		return nil
	}
	for _, a := range in.Floating {
		if a.Node == "" {
			lines = append(lines, fmt.Sprintf("The floating address %s is on no node yet, so clients cannot reach it.", a.Address))
		}
	}
	for _, host := range in.Records {
		if len(host.Records) == 0 {
			lines = append(lines, fmt.Sprintf("%s has no DNS records yet. The cluster creates the records once a node can serve the host.", host.Host))
		}
	}
	return lines
}
