package certificates

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"crypto/tls"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/isonomia-mesh/isonomia/activate/net/routing"
	"github.com/isonomia-mesh/isonomia/model/certs"
	"github.com/isonomia-mesh/isonomia/model/state"
)

const (
	lookUpTimeout = 10 * time.Second
	probeTimeout  = 3 * time.Second
	dnsPort       = 53
)

// resolverAt returns a resolver that queries only the given DNS server, or the machine's default resolver if server is empty.
func resolverAt(server string) *net.Resolver {
	if server == "" {
		return net.DefaultResolver
	}
	return &net.Resolver{PreferGo: true, Dial: func(ctx context.Context, network, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, network, server)
	}}
}

// LookUp returns the sorted IP addresses of a host, using the resolver from the certificate settings. A host without addresses is not an error.
func LookUp(ctx context.Context, s *state.State, host string) ([]netip.Addr, error) {
	ctx, cancel := context.WithTimeout(ctx, lookUpTimeout)
	defer cancel()
	addresses, err := resolverAt(s.Cluster.Issuers.Settings.Resolver).LookupNetIP(ctx, "ip", host+".")
	if e, ok := errors.AsType[*net.DNSError](err); ok && e.IsNotFound {
		return nil, nil
	}
	for i := range addresses {
		addresses[i] = addresses[i].Unmap()
	}
	slices.SortFunc(addresses, netip.Addr.Compare)
	return addresses[:min(len(addresses), state.MaxHostAddresses)], err
}

// checkDNS records in State whether the host name resolves to the cluster. If the lookup itself fails, a named host is given the benefit of the doubt.
func (j *hostCertificateJob) checkDNS(ctx context.Context) error {
	next := j.Have
	if addresses, err := LookUp(ctx, j.s, j.host); err == nil {
		next = j.WithDNS(j.describeDNSProblem(ctx, addresses))
	} else if j.Need.Approved {
		next = j.WithDNS("the DNS records of " + j.host + " cannot be looked up")
	} else {
		j.cfg.Log.Warn("cannot check the DNS record of a host", "host", j.host, "err", err)
	}
	if err := j.commitCertificateRecord(ctx, next); err != nil {
		return err
	}
	j.DNSChecked = time.Now()
	return nil
}

func (j *hostCertificateJob) describeDNSProblem(ctx context.Context, addresses []netip.Addr) string {
	if len(addresses) == 0 {
		return j.host + " has no A or AAAA record"
	}
	if addresses[0].IsLoopback() && !j.Need.Approved { // /etc/hosts often maps the machine's own name to loopback, which hides the real record
		return ""
	}
	if !slices.ContainsFunc(addresses, func(a netip.Addr) bool { return certs.CAMayReach(j.Need.Origin, a) }) {
		return fmt.Sprintf("%s points to %s, which is not a public address", j.host, addresses[0])
	}
	for _, n := range j.s.Nodes.All() {
		addresses = slices.DeleteFunc(addresses, func(a netip.Addr) bool {
			return a.String() == n.Host && n.Serves(j.Need.System, j.Need.Ingress) && !n.Left
		})
	}
	if len(addresses) > 0 && j.Need.Approved { // behind NAT the probe may fail, and an approved host is not ordered against this check
		own, _ := LookUp(ctx, j.s, state.ExactHost(j.Need.Ingress.Hosts)) // after an error, the probe decides
		addresses = slices.DeleteFunc(addresses, func(a netip.Addr) bool { return slices.Contains(own, a) || j.s.Addresses.Has(a.String()) })
	}
	if len(addresses) == 0 {
		return ""
	}
	if j.Have.DNS.Fault == "" { // the nodes may not know this host name yet
		j.awaitProxiesUpToDate(ctx)
	}
	switch found := j.probeAddresses(ctx, addresses, permanentProbeChallenge(j.s, j.host)); {
	case len(found[probeWrongResponse]) > 0:
		return fmt.Sprintf("%s points to %s, where another server answers", j.host, strings.Join(found[probeWrongResponse], ", "))
	case len(found[probeNoResponse]) > 0:
		return fmt.Sprintf("%s points to %s, where port 80 does not answer", j.host, strings.Join(found[probeNoResponse], ", "))
	}
	return ""
}

// permanentProbeChallenge returns a permanent HTTP challenge, which the leader requests to recognise a host's nodes behind a load balancer or NAT.
func permanentProbeChallenge(s *state.State, host string) routing.Challenge {
	sum := sha256.Sum256([]byte(s.Cluster.ID + " " + host))
	return routing.Challenge{Token: fmt.Sprintf("isonomia-%x", sum[:16]), Answer: base64.RawURLEncoding.EncodeToString(sum[16:])}
}

type probeResult int

const (
	probeNoResponse probeResult = iota
	probeWrongResponse
	probeCorrectResponse
)

func (j *hostCertificateJob) probeAddresses(ctx context.Context, addresses []netip.Addr, ch routing.Challenge) map[probeResult][]string {
	findings := make([]probeResult, len(addresses))
	var visits sync.WaitGroup
	for i, address := range addresses {
		visits.Go(func() { findings[i] = j.probeAddress(ctx, address, ch) })
	}
	visits.Wait()
	found := map[probeResult][]string{}
	for i, f := range findings {
		found[f] = append(found[f], addresses[i].String())
	}
	return found
}

// probeAddress requests an HTTP challenge from one IP address. A deployer controls where the host name points, so the probe refuses link-local
// addresses and follows only a redirect of the same URL to HTTPS. Like a CA, it accepts any certificate there.
func (j *hostCertificateJob) probeAddress(ctx context.Context, address netip.Addr, ch routing.Challenge) probeResult {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	place := j.host + routing.ChallengePath + ch.Token
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+place, nil)
	if err != nil || !address.IsGlobalUnicast() {
		return probeNoResponse
	}
	client := http.Client{
		Transport: &http.Transport{DisableKeepAlives: true, TLSClientConfig: &tls.Config{InsecureSkipVerify: true},
			DialContext: func(_ context.Context, network, to string) (net.Conn, error) {
				_, port, _ := net.SplitHostPort(to)
				return j.cfg.Dial(ctx, network, net.JoinHostPort(address.String(), port)) // uses the outer ctx, because the transport's own context outlives the request
			}},
		CheckRedirect: func(next *http.Request, via []*http.Request) error {
			if len(via) > 1 || strings.Replace(next.URL.String(), ":443/", "/", 1) != "https://"+place {
				return http.ErrUseLastResponse
			}
			return nil
		},
	}
	resp, err := client.Do(req)
	if failed, ok := errors.AsType[*url.Error](err); ok && strings.HasPrefix(failed.URL, "https:") {
		return probeWrongResponse // port 80 did answer, with a redirect to HTTPS
	} else if err != nil {
		return probeNoResponse
	}
	defer resp.Body.Close()
	if body, _ := io.ReadAll(io.LimitReader(resp.Body, maxChallengeBytes)); string(bytes.TrimSpace(body)) != ch.Answer {
		return probeWrongResponse
	}
	return probeCorrectResponse
}

// isTXTPropagated reports whether the configured resolver returns the TXT record. With no resolver set, all name servers of the zone must.
func (j *hostCertificateJob) isTXTPropagated(ctx context.Context, record, value string) bool {
	ctx, cancel := context.WithTimeout(ctx, lookUpTimeout)
	defer cancel()
	servers := []string{j.s.Cluster.Issuers.Settings.Resolver}
	if servers[0] == "" { // the machine's resolver would cache a "no such record" answer
		record, servers = lookUpNameServers(ctx, net.DefaultResolver, record)
	}
	return len(servers) > 0 && !slices.ContainsFunc(servers, func(server string) bool {
		values, _ := resolverAt(server).LookupTXT(ctx, record)
		return !slices.Contains(values, value)
	})
}

// lookUpNameServers follows a CNAME, and returns the target name with the authoritative name servers of its zone.
func lookUpNameServers(ctx context.Context, resolver *net.Resolver, name string) (target string, servers []string) {
	target, _ = resolver.LookupCNAME(ctx, name)
	target = cmp.Or(target, name)
	for zone := target; zone != "" && len(servers) == 0; _, zone, _ = strings.Cut(zone, ".") {
		found, _ := resolver.LookupNS(ctx, zone)
		for _, ns := range found {
			servers = append(servers, net.JoinHostPort(ns.Host, strconv.Itoa(dnsPort)))
		}
	}
	return target, servers
}
