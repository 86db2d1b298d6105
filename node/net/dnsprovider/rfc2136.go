package dnsprovider

import (
	"cmp"
	"context"
	"encoding/base64"
	"fmt"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/libdns/libdns"
	"github.com/miekg/dns"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// tsigFudgeSeconds is how far the clocks of the leader and the name server may differ. RFC 8945 recommends this value.
const tsigFudgeSeconds = 300

type rfc2136Backend struct {
	state.DNSProvider
	client     dns.Client
	name, zone string // both with a final dot
}

func newRFC2136Backend(p state.DNSProvider, key, name string) (*rfc2136Backend, error) {
	if raw, err := base64.StdEncoding.DecodeString(key); err != nil || len(raw) == 0 {
		return nil, fmt.Errorf("secret %s is not a TSIG key: set it to the key alone, in base64", p.Secret)
	}
	return &rfc2136Backend{DNSProvider: p, name: dns.Fqdn(name),
		client: dns.Client{Net: "tcp", Timeout: requestTimeout, TsigSecret: map[string]string{dns.Fqdn(p.KeyName): key}}}, nil
}

// exchangeSignedMessage sends a signed message, and accepts a signed reply whose code is success or is listed in also. Even queries are signed, because a server
// may choose its view by the key.
func (u *rfc2136Backend) exchangeSignedMessage(ctx context.Context, m *dns.Msg, also ...int) (*dns.Msg, error) {
	m.RecursionDesired = false
	answer, _, err := u.client.ExchangeContext(ctx, m.SetTsig(dns.Fqdn(u.KeyName), dns.Fqdn(u.Algorithm), tsigFudgeSeconds, time.Now().Unix()), u.Server)
	switch {
	case answer != nil && answer.IsTsig() != nil && answer.IsTsig().Error != 0:
		return nil, fmt.Errorf("the name server %s %s", u.Server, u.describeErrorCode(int(answer.IsTsig().Error)))
	case answer != nil && answer.Rcode != dns.RcodeSuccess && !slices.Contains(also, answer.Rcode):
		return nil, fmt.Errorf("the name server %s %s", u.Server, u.describeErrorCode(answer.Rcode))
	case err != nil:
		return nil, fmt.Errorf("the name server %s cannot be queried: %w", u.Server, unwrapNetError(err))
	case answer.IsTsig() == nil && answer.Rcode != dns.RcodeRefused:
		return nil, fmt.Errorf("the name server %s does not sign its answer", u.Server)
	}
	return answer, nil
}

func (u *rfc2136Backend) describeErrorCode(code int) string {
	why := map[int]string{
		dns.RcodeBadKey:  fmt.Sprintf("does not know the key %s with %s, or does not let it change %s", u.KeyName, u.Algorithm, u.name),
		dns.RcodeBadSig:  fmt.Sprintf("has a different key from the one in secret %s", u.Secret),
		dns.RcodeBadTime: "has a clock that differs from the clock of the cluster's leader",
		dns.RcodeNotAuth: fmt.Sprintf("does not know the key %s with %s, does not let it change %s, or does not have its zone", u.KeyName, u.Algorithm, u.name),
		dns.RcodeRefused: fmt.Sprintf("does not let the key %s change %s", u.KeyName, u.name),
	}[code]
	why = cmp.Or(why, "fails")
	return fmt.Sprintf("%s (%s)", why, dns.RcodeToString[code])
}

// queryRecords returns the authoritative records of one type that belong to name itself, not to a CNAME's target.
func (u *rfc2136Backend) queryRecords(ctx context.Context, name string, kind uint16) ([]dns.RR, error) {
	answer, err := u.exchangeSignedMessage(ctx, new(dns.Msg).SetQuestion(name, kind), dns.RcodeNameError, dns.RcodeRefused)
	if err != nil || !answer.Authoritative {
		return nil, err
	}
	return slices.DeleteFunc(answer.Answer, func(r dns.RR) bool { return r.Header().Rrtype != kind || !strings.EqualFold(r.Header().Name, name) }), nil
}

func (u *rfc2136Backend) findZone(ctx context.Context) (string, error) {
	for _, zone := range candidateZones(u.name) {
		if found, err := u.queryRecords(ctx, zone, dns.TypeSOA); err != nil || len(found) > 0 {
			return zone, err
		}
	}
	return "", fmt.Errorf("the name server %s has no zone that contains %s", u.Server, u.name)
}

func (u *rfc2136Backend) lookUp(ctx context.Context) (zone string, records []libdns.RR, err error) {
	if zone = u.zone; zone == "" {
		if zone, err = u.findZone(ctx); err != nil {
			return "", nil, err
		}
	}
	u.zone = zone
	// Test whether the name exists with an empty update, which also tests the key's rights. A query would return a wildcard's records instead.
	probe := new(dns.Msg).SetUpdate(zone)
	probe.NameUsed([]dns.RR{&dns.ANY{Hdr: dns.RR_Header{Name: u.name}}})
	if answer, err := u.exchangeSignedMessage(ctx, probe, dns.RcodeNameError); err != nil || answer.Rcode == dns.RcodeNameError {
		return zone, nil, err
	}
	for _, kind := range []uint16{dns.TypeA, dns.TypeAAAA, dns.TypeCNAME, dns.TypeTXT} {
		found, err := u.queryRecords(ctx, u.name, kind)
		if err != nil {
			return "", nil, err
		}
		for _, r := range found {
			records = append(records, libdns.RR{Type: dns.TypeToString[kind], TTL: time.Duration(r.Header().Ttl) * time.Second,
				Data: strings.Trim(strings.TrimPrefix(r.String(), r.Header().String()), `"`)})
		}
	}
	return zone, records, nil
}

func (u *rfc2136Backend) AppendRecords(ctx context.Context, zone string, records []libdns.Record) ([]libdns.Record, error) {
	return records, u.sendDynamicUpdate(ctx, zone, nil, records)
}

func (u *rfc2136Backend) DeleteRecords(ctx context.Context, zone string, records []libdns.Record) ([]libdns.Record, error) {
	return records, u.sendDynamicUpdate(ctx, zone, records, nil)
}

// setTTL deletes and re-adds the records in one dynamic update, which is atomic.
func (u *rfc2136Backend) setTTL(ctx context.Context, zone string, records []libdns.Record) error {
	return u.sendDynamicUpdate(ctx, zone, records, records)
}

func (u *rfc2136Backend) replaceAlias(ctx context.Context, zone string, alias, addresses []libdns.Record) error {
	return u.sendDynamicUpdate(ctx, zone, alias, addresses)
}

func (u *rfc2136Backend) sendDynamicUpdate(ctx context.Context, zone string, remove, insert []libdns.Record) error {
	m := new(dns.Msg).SetUpdate(zone)
	m.Remove(u.toResourceRecords(remove))
	m.Insert(u.toResourceRecords(insert))
	_, err := u.exchangeSignedMessage(ctx, m)
	return err
}

func (u *rfc2136Backend) toResourceRecords(records []libdns.Record) (all []dns.RR) {
	for _, record := range records {
		rr := record.RR()
		head := dns.RR_Header{Name: u.name, Rrtype: dns.StringToType[rr.Type], Class: dns.ClassINET, Ttl: uint32(rr.TTL / time.Second)}
		switch rr.Type {
		case typeA:
			all = append(all, &dns.A{Hdr: head, A: net.ParseIP(rr.Data)})
		case typeAAAA:
			all = append(all, &dns.AAAA{Hdr: head, AAAA: net.ParseIP(rr.Data)})
		case typeCNAME:
			all = append(all, &dns.CNAME{Hdr: head, Target: rr.Data})
		case typeTXT:
			all = append(all, &dns.TXT{Hdr: head, Txt: []string{rr.Data}})
		}
	}
	return all
}
