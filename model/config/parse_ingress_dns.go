package config

import (
	"fmt"
	"net/netip"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/isonomia-mesh/isonomia/model/state"
)

const (
	defaultDNSTTL        = time.Minute
	maxDNSTTL            = time.Hour // limited because "isonomia leave" waits for the TTL to pass
	minCloudflareTTL     = 30 * time.Second
	nameServerPort       = "53"
	maxFloatingAddresses = 4 // most floating IP addresses of one ingress
)

var dnsProviderAttributes = map[state.DNSProviderKind]struct{ required, optional []string }{
	state.DNSCloudflare: {required: []string{"token"}},
	state.DNSUpdate:     {required: []string{"server", "key_name", "key"}, optional: []string{"algorithm"}},
	state.DNSByHook:     {required: []string{"hook"}, optional: []string{"env"}},
}

var (
	dnsProviderKinds = []string{string(state.DNSCloudflare), string(state.DNSUpdate), string(state.DNSByHook)}
	tsigAlgorithms   = []string{"hmac-sha256", "hmac-sha384", "hmac-sha512", "hmac-sha224", "hmac-sha1"}
)

// extractIngressDNS reads the dns block of an ingress, and removes it from c.
func (r *reader) extractIngressDNS(c *content, hosts []string) (dns *state.IngressDNS) {
	isDNS := func(b block) bool { return b.kind == "dns" }
	for _, b := range c.blocks {
		switch i := slices.IndexFunc(hosts, func(host string) bool { return isIPAddress(host) || !strings.Contains(host, ".") }); {
		case !isDNS(b):
		case dns != nil:
			r.rep.fail(b.at, "Put the hosts that use another DNS provider into a separate ingress.", "%s has two dns blocks", c.what)
		case i >= 0:
			r.rep.fail(b.at, "Put that host into a separate ingress without the setting dns.", "%s is not a name in a DNS zone, so the setting dns cannot manage it", hosts[i])
		default:
			dns = r.readDNSBlock(b)
		}
	}
	c.blocks = slices.DeleteFunc(c.blocks, isDNS)
	if dns != nil && !dns.Records && !dns.Challenge { // neither DNS records nor DNS challenges are enabled, typically because of a variable
		return nil
	}
	return dns
}

func (r *reader) readDNSBlock(b block) *state.IngressDNS {
	c := r.content(b.body, shape("dns", "dns"))
	dns := &state.IngressDNS{Records: r.boolOf(c.has("records"), true), Challenge: r.boolOf(c.has("challenge"), true)}
	if c.has("provider") == nil {
		r.rep.fail(b.at, `Add provider = "cloudflare", "rfc2136" or "hook".`, "the setting dns names no provider")
		return dns
	}
	kind := state.DNSProviderKind(r.oneOf(c.has("provider"), dnsProviderKinds, "", "there is no DNS provider %q"))
	least := time.Second
	if kind == state.DNSCloudflare {
		least = minCloudflareTTL
	}
	dns.TTL = r.durationOf(c.has("ttl"), least, maxDNSTTL, defaultDNSTTL).Truncate(time.Second)
	if kind != "" && r.checkDNSProviderAttributes(b, c, kind) {
		dns.Provider = r.readDNSProvider(c, kind)
	}
	return dns
}

// checkDNSProviderAttributes reports missing attributes of the DNS provider, and attributes of other providers. It returns true if all is well.
func (r *reader) checkDNSProviderAttributes(b block, c content, kind state.DNSProviderKind) bool {
	before := r.rep.count()
	for _, other := range dnsProviderKinds {
		of := dnsProviderAttributes[state.DNSProviderKind(other)]
		for _, name := range slices.Concat(of.required, of.optional) {
			switch a := c.has(name); {
			case a != nil && other != string(kind):
				r.rep.fail(a.nameAt, fmt.Sprintf("Remove this attribute, or write provider = %q.", other), "the DNS provider %s takes no attribute %s", kind, name)
			case a == nil && other == string(kind) && slices.Contains(of.required, name):
				r.rep.fail(b.at, "It needs "+strings.Join(of.required, ", ")+".", "the provider %s lacks %s", kind, name)
			}
		}
	}
	return r.rep.count() == before
}

func (r *reader) readDNSProvider(c content, kind state.DNSProviderKind) state.DNSProvider {
	p := state.DNSProvider{Kind: kind}
	switch kind {
	case state.DNSCloudflare:
		p.Secret = r.readSecretName(c.has("token"))
	case state.DNSUpdate:
		p.Secret, p.Server = r.readSecretName(c.has("key")), r.readNameServer(c.has("server"))
		p.Algorithm = r.oneOf(c.has("algorithm"), tsigAlgorithms, tsigAlgorithms[0], "there is no algorithm %q for TSIG")
		name, ok := r.stringOf(c.has("key_name"), "isonomia")
		if p.KeyName = strings.ToLower(strings.TrimSuffix(name, ".")); ok && (!isTSIGKeyName(p.KeyName) || len(name) > maxTSIGKeyNameBytes) {
			r.rep.fail(c.has("key_name").expr.Range(), "Write the name that the TSIG key has in the name server's configuration.", "%.80q cannot be the name of a TSIG key", name)
		}
	case state.DNSByHook:
		var ok bool
		if p.Hook, ok = r.stringOf(c.has("hook"), "zone"); ok {
			checkName(r.rep, "DNS hook", located{p.Hook, c.has("hook").expr.Range()})
		}
		for _, x := range r.readMapWithSecrets(c.has("env")) {
			if p.Env == nil {
				p.Env = map[string]string{}
			}
			p.Env[x.key.text] = x.value.text
		}
	}
	return p
}

const maxTSIGKeyNameBytes = 253 // a TSIG key's name has the length limit of any DNS name

// readNameServer reads HOST or HOST:PORT, and returns HOST:PORT.
func (r *reader) readNameServer(a *attribute) string {
	text, ok := r.stringOf(a, "ns1.example.org")
	if !ok {
		return ""
	}
	host, port := text, nameServerPort
	if _, err := netip.ParseAddr(text); err != nil && !strings.HasSuffix(text, "]") {
		if before, after, found := strings.CutLast(text, ":"); found {
			host, port = before, after
		}
	}
	if number, err := strconv.ParseUint(port, 10, 16); err == nil && number != 0 {
		if ip, err := netip.ParseAddr(strings.Trim(host, "[]")); err == nil {
			return netip.AddrPortFrom(ip, uint16(number)).String()
		}
		if name, err := CanonicalHost(host); err == nil && !strings.HasPrefix(name, "*") {
			return fmt.Sprintf("%s:%d", name, number)
		}
	}
	r.rep.fail(a.expr.Range(), `Write "ns1.example.org", "192.0.2.53" or "192.0.2.53:5353".`, "%.100q cannot be a name server", text)
	return ""
}

func (r *reader) readFloatingIPs(a *attribute) (addresses []string) {
	for _, x := range r.stringsOf(a, nil) {
		ip, err := netip.ParseAddr(x.text)
		if err != nil || !ip.IsGlobalUnicast() || ip.Zone() != "" {
			r.rep.fail(x.at, `Write one IP address, without a mask: "192.168.1.50".`, "%.60q cannot be a floating address", x.text)
			continue
		}
		addresses = append(addresses, ip.Unmap().String())
	}
	slices.Sort(addresses)
	if addresses = slices.Compact(addresses); len(addresses) > maxFloatingAddresses {
		r.rep.fail(a.expr.Range(), "One IPv4 address and one IPv6 address are enough.", "an ingress has at most %d floating addresses", maxFloatingAddresses)
	}
	return addresses
}

// isTSIGKeyName compiles its pattern at each call, because the compiled pattern is large and few models have a TSIG key.
func isTSIGKeyName(name string) bool {
	return regexp.MustCompile(`^([a-z0-9_-]{1,63}\.){0,8}[a-z0-9_-]{1,63}$`).MatchString(name)
}
