// Package dnsprovider reads and writes the records of one name at a DNS provider: Cloudflare, a server that accepts dynamic updates, or a user's hook
// program. The caller decides what to write. Every write is idempotent.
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
	maxReasonBytes = 400 // size limit in bytes for the text of an Error
	maxValueBytes  = 255 // size limit in bytes for the value of a listed DNS record
)

// The DNS record types that this package handles.
const (
	typeA     = "A"
	typeAAAA  = "AAAA"
	typeCNAME = "CNAME"
	typeTXT   = "TXT"
)

type backend interface {
	libdns.RecordAppender
	libdns.RecordDeleter
	// lookUp returns the name's zone and its records. A TTL of 0 means that the TTL is unknown or cannot be changed.
	lookUp(ctx context.Context) (zone string, records []libdns.RR, err error)
	// setTTL changes the TTL of existing records, without ever leaving the name with no records.
	setTTL(ctx context.Context, zone string, records []libdns.Record) error
	// replaceAlias replaces a CNAME with address records. If no address can be added, the CNAME stays.
	replaceAlias(ctx context.Context, zone string, alias, addresses []libdns.Record) error
}

// Config identifies the system and node that write the records, and provides their secrets.
type Config struct {
	State  *state.State
	System string
	Node   string // id of this node, on which a hook runs
	// Secret returns the value of one of the system's secrets.
	Secret    func(name string) ([]byte, error)
	AllowRoot bool              // whether a hook may run as root
	Transport http.RoundTripper // for requests to Cloudflare; nil means the default transport
}

// Error is a failure of a DNS provider. Secrets are redacted from its text.
type Error struct {
	text string
	// Output is what a hook wrote to standard error. It must not be stored in State, which every node can read.
	Output string
	// RetryAt is the earliest time for a retry, if the provider has reported a rate limit.
	RetryAt time.Time
}

func (e *Error) Error() string { return e.text }

// Name is a handle for the records of one DNS name at its provider. It is not safe for concurrent use.
type Name struct {
	backend backend
	name    string // without a final dot
	zone    string // the DNS zone that contains name; empty before the first lookup
	secrets map[string][]byte
}

// Open returns a handle for a DNS name. It validates the settings and secrets, but does not contact the provider.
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
		n.backend, err = newRFC2136Backend(p, login, n.name)
	case state.DNSByHook:
		n.backend, err = newHook(cfg, p, n.secrets, n.name)
	default:
		err = fmt.Errorf("there is no DNS provider %q", p.Kind)
	}
	return n, err
}

// Addresses returns the sorted values of the name's A, AAAA and CNAME records. ttls has the TTL of each value whose TTL can be changed.
func (n *Name) Addresses(ctx context.Context) (values []string, ttls map[string]time.Duration, err error) {
	records, err := n.lookUp(ctx)
	ttls = map[string]time.Duration{}
	for _, r := range records {
		value := health.PlainText(strings.ToLower(strings.TrimSuffix(r.Data, ".")), maxValueBytes)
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
		return nil, n.redactedError(err)
	}
	n.zone = zone
	return records, nil
}

// Add creates address records. Addresses must be called first, because it finds the zone; the same holds for Delete and Retime.
func (n *Name) Add(ctx context.Context, values []string, ttl time.Duration) error {
	_, err := n.backend.AppendRecords(ctx, n.zone, n.toLibdnsRecords(values, ttl))
	return n.redactedError(err)
}

// Delete removes the records with the given values.
func (n *Name) Delete(ctx context.Context, values []string) error {
	_, err := n.backend.DeleteRecords(ctx, n.zone, n.toLibdnsRecords(values, 0))
	return n.redactedError(err)
}

// ReplaceAlias replaces a CNAME with address records, since DNS allows no other record beside it. If they are refused, the CNAME stays.
func (n *Name) ReplaceAlias(ctx context.Context, alias, values []string, ttl time.Duration) error {
	return n.redactedError(n.backend.replaceAlias(ctx, n.zone, n.toLibdnsRecords(alias, 0), n.toLibdnsRecords(values, ttl)))
}

// Retime changes the TTL of existing address records.
func (n *Name) Retime(ctx context.Context, values []string, ttl time.Duration) error {
	return n.redactedError(n.backend.setTTL(ctx, n.zone, n.toLibdnsRecords(values, ttl)))
}

func (n *Name) toLibdnsRecords(values []string, ttl time.Duration) (records []libdns.Record) {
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

// Present adds the TXT record of an ACME challenge.
func (n *Name) Present(ctx context.Context, text string) error {
	return n.writeTXTRecord(ctx, text, true, n.backend.AppendRecords)
}

// CleanUp deletes the TXT record of an ACME challenge.
func (n *Name) CleanUp(ctx context.Context, text string) error {
	return n.writeTXTRecord(ctx, text, false, n.backend.DeleteRecords)
}

func (n *Name) writeTXTRecord(ctx context.Context, text string, adds bool, write func(context.Context, string, []libdns.Record) ([]libdns.Record, error)) error {
	if _, isHook := n.backend.(*hookBackend); !isHook { // a hook written only for ACME challenges may not support listing
		records, err := n.lookUp(ctx)
		if err != nil || adds && slices.ContainsFunc(records, func(r libdns.RR) bool { return r.Type == typeTXT && r.Data == text }) {
			return err
		}
		if i := slices.IndexFunc(records, func(r libdns.RR) bool { return r.Type == typeCNAME }); i >= 0 && adds {
			return n.redactedError(fmt.Errorf("%s is a CNAME for %s, and so cannot have a TXT record: delete the CNAME, or use a DNS hook that writes to its target", n.name, strings.TrimSuffix(records[i].Data, ".")))
		}
	}
	_, err := write(ctx, n.zone, []libdns.Record{libdns.TXT{Name: libdns.RelativeName(n.name, n.zone), TTL: challengeTTL, Text: text}})
	return n.redactedError(err)
}

// redactedError converts err to an *Error without secrets in its text and output. It returns nil for nil.
func (n *Name) redactedError(err error) error {
	if err == nil {
		return nil
	}
	var e Error
	if inner, ok := errors.AsType[*Error](err); ok {
		e = *inner
	}
	e.text, e.Output = health.PlainText(n.redactSecrets(err.Error()), maxReasonBytes), health.PlainText(n.redactSecrets(e.Output), state.MaxOutput)
	return &e
}

func (n *Name) redactSecrets(text string) string {
	for name, value := range n.secrets {
		for word := range strings.FieldsSeq(string(value)) {
			for _, form := range state.TextForms(word) {
				text = strings.ReplaceAll(text, form, "[secret "+name+"]")
			}
		}
	}
	return text
}

func candidateZones(name string) (zones []string) {
	for zone := name; zone != ""; _, zone, _ = strings.Cut(zone, ".") {
		if !strings.HasPrefix(zone, "*") {
			zones = append(zones, zone)
		}
	}
	return zones
}

// unwrapNetError strips the URL and the local port from a network error, because they differ between retries.
func unwrapNetError(err error) error {
	if failed, ok := errors.AsType[*net.OpError](err); ok {
		return failed.Err
	}
	if failed, ok := errors.AsType[*url.Error](err); ok {
		return failed.Err
	}
	return err
}
