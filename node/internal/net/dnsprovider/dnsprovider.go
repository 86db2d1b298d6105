// Package dnsprovider reads and writes the records of one name at a DNS provider: Cloudflare, a server that takes dynamic updates,
// or a hook. It decides nothing. Every write may be repeated.
package dnsprovider

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/libdns/libdns"

	"github.com/isonomia-mesh/isonomia/model/health"
	"github.com/isonomia-mesh/isonomia/model/state"
)

const (
	requestTimeout = 10 * time.Second
	challengeTTL   = time.Minute
	maxReason      = 400 // bytes
	maxName        = 255 // bytes
)

// The types of record that this package handles.
const (
	typeA     = "A"
	typeAAAA  = "AAAA"
	typeCNAME = "CNAME"
	typeTXT   = "TXT"
)

// backend is a provider, for one name.
type backend interface {
	libdns.RecordAppender
	libdns.RecordDeleter
	// lookUp returns the name's zone and its records. A TTL of 0 is unknown, or not ours to choose.
	lookUp(ctx context.Context) (zone string, records []libdns.RR, err error)
	// retime gives existing records another TTL, without a moment in which their name has none.
	retime(ctx context.Context, zone string, records []libdns.Record) error
	// replaceAlias leaves the name with its CNAME unless it gets an address.
	replaceAlias(ctx context.Context, zone string, alias, addresses []libdns.Record) error
}

// Config says who writes.
type Config struct {
	State  *state.State
	System string
	Node   string // id; a hook runs there
	// Secret returns the value of one of the system's secrets.
	Secret    func(name string) ([]byte, error)
	AllowRoot bool              // a hook may run as root
	Transport http.RoundTripper // to Cloudflare; nil: the default
}

// Error is a failure of a provider. Its text has no secret.
type Error struct {
	text string
	// Output is what a hook wrote to standard error. It is not for State, which every node can read.
	Output string
	// RetryAt is the provider's word, if it has limited the rate of requests.
	RetryAt time.Time
}

func (e *Error) Error() string { return e.text }

// Name is a name at its provider. It is not safe for concurrent use.
type Name struct {
	backend backend
	name    string // without a final dot
	zone    string // "" before the first look-up
	secrets map[string][]byte
}

// Open checks what can be checked without the provider.
func Open(cfg Config, p state.DNSProvider, name string) (n *Name, err error) {
	n = &Name{name: strings.TrimSuffix(name, "."), secrets: map[string][]byte{}}
	for _, secret := range p.Secrets() {
		if n.secrets[secret], err = cfg.Secret(secret); err != nil {
			return nil, err
		}
	}
	switch login := strings.TrimSpace(string(n.secrets[p.Secret])); p.Kind {
	case state.DNSCloudflare:
		n.backend, err = newCloudflare(cfg.Transport, p.Secret, login, n.name)
	case state.DNSUpdate:
		n.backend, err = newUpdater(p, login, n.name)
	case state.DNSByHook:
		n.backend, err = newHook(cfg, p, n.secrets, n.name)
	default:
		err = fmt.Errorf("there is no DNS provider %q", p.Kind)
	}
	return n, err
}

// Addresses returns the sorted values of the name's A, AAAA and CNAME records, and the TTLs of those whose TTL can be chosen.
func (n *Name) Addresses(ctx context.Context) (values []string, ttls map[string]time.Duration, err error) {
	records, err := n.lookUp(ctx)
	ttls = map[string]time.Duration{}
	for _, r := range records {
		value := health.PlainText(strings.ToLower(strings.TrimSuffix(r.Data, ".")), maxName)
		if ip, err := netip.ParseAddr(value); err == nil {
			value = ip.String()
		}
		if r.Type != typeA && r.Type != typeAAAA && r.Type != typeCNAME {
			continue
		}
		if values = append(values, value); r.TTL > 0 {
			ttls[value] = r.TTL
		}
	}
	slices.Sort(values)
	if values = slices.Compact(values); len(values) > state.MaxDNSValues/2 {
		return nil, nil, &Error{text: fmt.Sprintf("the host has %d address records, and the cluster can manage at most %d", len(values), state.MaxDNSValues/2)}
	}
	return values, ttls, err
}

func (n *Name) lookUp(ctx context.Context) ([]libdns.RR, error) {
	zone, records, err := n.backend.lookUp(ctx)
	if err != nil {
		return nil, n.failure(err)
	}
	n.zone = zone
	return records, nil
}

// Add publishes addresses. Like Delete and Retime, it must follow Addresses.
func (n *Name) Add(ctx context.Context, values []string, ttl time.Duration) error {
	_, err := n.backend.AppendRecords(ctx, n.zone, n.records(values, ttl))
	return n.failure(err)
}

// Delete withdraws values.
func (n *Name) Delete(ctx context.Context, values []string) error {
	_, err := n.backend.DeleteRecords(ctx, n.zone, n.records(values, 0))
	return n.failure(err)
}

// ReplaceAlias publishes addresses in place of a CNAME, beside which a name takes no other record. If they are refused, that stays.
func (n *Name) ReplaceAlias(ctx context.Context, alias, values []string, ttl time.Duration) error {
	return n.failure(n.backend.replaceAlias(ctx, n.zone, n.records(alias, 0), n.records(values, ttl)))
}

// Retime gives published addresses another TTL.
func (n *Name) Retime(ctx context.Context, values []string, ttl time.Duration) error {
	return n.failure(n.backend.retime(ctx, n.zone, n.records(values, ttl)))
}

func (n *Name) records(values []string, ttl time.Duration) (records []libdns.Record) {
	relative := libdns.RelativeName(n.name, n.zone)
	for _, value := range values {
		if ip, err := netip.ParseAddr(value); err == nil {
			records = append(records, libdns.Address{Name: relative, TTL: ttl, IP: ip})
		} else {
			records = append(records, libdns.CNAME{Name: relative, TTL: ttl, Target: value + "."})
		}
	}
	return records
}

// Present adds the TXT record of a challenge.
func (n *Name) Present(ctx context.Context, text string) error {
	return n.writeText(ctx, text, true, n.backend.AppendRecords)
}

// CleanUp deletes it.
func (n *Name) CleanUp(ctx context.Context, text string) error {
	return n.writeText(ctx, text, false, n.backend.DeleteRecords)
}

func (n *Name) writeText(ctx context.Context, text string, adds bool, write func(context.Context, string, []libdns.Record) ([]libdns.Record, error)) error {
	if _, isHook := n.backend.(*hook); !isHook { // one that only answers challenges cannot list
		records, err := n.lookUp(ctx)
		if err != nil || adds && slices.ContainsFunc(records, func(r libdns.RR) bool { return r.Type == typeTXT && r.Data == text }) {
			return err
		}
		if i := slices.IndexFunc(records, func(r libdns.RR) bool { return r.Type == typeCNAME }); i >= 0 && adds {
			return n.failure(fmt.Errorf("%s is a CNAME for %s, and so cannot have a TXT record: delete the CNAME, or use a DNS hook that writes to its target", n.name, strings.TrimSuffix(records[i].Data, ".")))
		}
	}
	_, err := write(ctx, n.zone, []libdns.Record{libdns.TXT{Name: libdns.RelativeName(n.name, n.zone), TTL: challengeTTL, Text: text}})
	return n.failure(err)
}

// failure turns any error into an Error.
func (n *Name) failure(err error) error {
	if err == nil {
		return nil
	}
	var e Error
	if inner, ok := errors.AsType[*Error](err); ok {
		e = *inner
	}
	e.text, e.Output = health.PlainText(n.redact(err.Error()), maxReason), health.PlainText(n.redact(e.Output), state.MaxOutput)
	return &e
}

func (n *Name) redact(text string) string {
	for name, value := range n.secrets {
		for word := range strings.FieldsSeq(string(value)) {
			for _, form := range state.TextForms(word) {
				text = strings.ReplaceAll(text, form, "[secret "+name+"]")
			}
		}
	}
	return text
}

// zonesOf returns the names that could be a name's zone, the longest first.
func zonesOf(name string) (zones []string) {
	for zone := name; zone != ""; _, zone, _ = strings.Cut(zone, ".") {
		if !strings.HasPrefix(zone, "*") {
			zones = append(zones, zone)
		}
	}
	return zones
}

// innermost leaves out the URL and this end's port, which differ from one try to the next.
func innermost(err error) error {
	if failed, ok := errors.AsType[*net.OpError](err); ok {
		return failed.Err
	}
	if failed, ok := errors.AsType[*url.Error](err); ok {
		return failed.Err
	}
	return err
}
