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

	"github.com/isonomia-mesh/isonomia/internal/net/routing"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/state"
)

const (
	lookUpTimeout = 10 * time.Second
	visitTimeout  = 3 * time.Second
	dnsPort       = 53
)

// resolverAt returns a resolver that asks only one server; for "" the machine's.
func resolverAt(server string) *net.Resolver {
	if server == "" {
		return net.DefaultResolver
	}
	return &net.Resolver{PreferGo: true, Dial: func(ctx context.Context, network, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, network, server)
	}}
}

// LookUp returns the sorted addresses of a host, by the resolver of the settings. That it has none is no error.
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

// checkDNS records whether the host leads to the cluster. A resolver that fails says nothing about that.
func (j *job) checkDNS(ctx context.Context) error {
	if addresses, err := LookUp(ctx, j.s, j.host); err != nil {
		j.cfg.Log.Warn("cannot check the DNS record of a host", "host", j.host, "err", err)
	} else if err := j.record(ctx, j.WithDNS(j.dnsFault(ctx, addresses))); err != nil {
		return err
	}
	j.DNSChecked = time.Now()
	return nil
}

func (j *job) dnsFault(ctx context.Context, addresses []netip.Addr) string {
	if len(addresses) == 0 {
		return j.host + " has no A or AAAA record"
	}
	if addresses[0].IsLoopback() { // /etc/hosts often says so of the machine's own name, and hides the real record
		return ""
	}
	if !slices.ContainsFunc(addresses, func(a netip.Addr) bool { return plan.CAMayReach(j.Need.Origin, a) }) {
		return fmt.Sprintf("%s points to %s, which is not a public address", j.host, addresses[0])
	}
	for _, n := range j.s.Nodes.All() {
		addresses = slices.DeleteFunc(addresses, func(a netip.Addr) bool {
			return a.String() == n.Host && n.Serves(j.Need.System, j.Need.Ingress) && !n.Left
		})
	}
	if len(addresses) == 0 {
		return ""
	}
	if j.Have.DNS.Fault == "" { // the host may be new to them
		j.awaitNodes(ctx)
	}
	switch found := j.visitAll(ctx, addresses, beacon(j.s, j.host)); {
	case len(found[answersOtherwise]) > 0:
		return fmt.Sprintf("%s points to %s, where another server answers", j.host, strings.Join(found[answersOtherwise], ", "))
	case len(found[answersNot]) > 0:
		return fmt.Sprintf("%s points to %s, where port 80 does not answer", j.host, strings.Join(found[answersNot], ", "))
	}
	return ""
}

// beacon is a standing challenge, by which the leader recognises the nodes of a host behind a balancer or NAT.
func beacon(s *state.State, host string) routing.Challenge {
	sum := sha256.Sum256([]byte(s.Cluster.ID + " " + host))
	return routing.Challenge{Token: fmt.Sprintf("isonomia-%x", sum[:16]), Answer: base64.RawURLEncoding.EncodeToString(sum[16:])}
}

// finding is what a CA would meet at an address.
type finding int

const (
	answersNot finding = iota
	answersOtherwise
	answersRightly
)

func (j *job) visitAll(ctx context.Context, addresses []netip.Addr, ch routing.Challenge) map[finding][]string {
	findings := make([]finding, len(addresses))
	var visits sync.WaitGroup
	for i, address := range addresses {
		visits.Go(func() { findings[i] = j.visit(ctx, address, ch) })
	}
	visits.Wait()
	found := map[finding][]string{}
	for i, f := range findings {
		found[f] = append(found[f], addresses[i].String())
	}
	return found
}

// visit stays at one address and shuns link-local ones, because a deployer chooses where the name points. It follows only the
// redirect of its URL to HTTPS, and like a CA takes any certificate there.
func (j *job) visit(ctx context.Context, address netip.Addr, ch routing.Challenge) finding {
	ctx, cancel := context.WithTimeout(ctx, visitTimeout)
	defer cancel()
	place := j.host + routing.ChallengePath + ch.Token
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+place, nil)
	if err != nil || !address.IsGlobalUnicast() {
		return answersNot
	}
	client := http.Client{
		Transport: &http.Transport{DisableKeepAlives: true, TLSClientConfig: &tls.Config{InsecureSkipVerify: true},
			DialContext: func(_ context.Context, network, to string) (net.Conn, error) {
				_, port, _ := net.SplitHostPort(to)
				return j.cfg.Dial(ctx, network, net.JoinHostPort(address.String(), port)) // the transport's own context outlives the request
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
		return answersOtherwise // port 80 has answered
	} else if err != nil {
		return answersNot
	}
	defer resp.Body.Close()
	if body, _ := io.ReadAll(io.LimitReader(resp.Body, maxToken)); string(bytes.TrimSpace(body)) != ch.Answer {
		return answersOtherwise
	}
	return answersRightly
}

// propagated reports whether the configured resolver, or else every name server of the zone, has a TXT record.
func (j *job) propagated(ctx context.Context, record, value string) bool {
	ctx, cancel := context.WithTimeout(ctx, lookUpTimeout)
	defer cancel()
	servers := []string{j.s.Cluster.Issuers.Settings.Resolver}
	if servers[0] == "" { // the machine's resolver would remember that the record was missing
		record, servers = authorities(ctx, net.DefaultResolver, record)
	}
	return len(servers) > 0 && !slices.ContainsFunc(servers, func(server string) bool {
		values, _ := resolverAt(server).LookupTXT(ctx, record)
		return !slices.Contains(values, value)
	})
}

// authorities follows a CNAME, and returns its target with the name servers of that.
func authorities(ctx context.Context, resolver *net.Resolver, name string) (target string, servers []string) {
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
