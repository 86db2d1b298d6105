package certificates

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/mholt/acmez/v3/acme"

	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/certs"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/net/dnsprovider"
)

const (
	defaultHookWait = 5 * time.Minute
	maxHookWait     = time.Hour
)

func challengeRecordName(host string) string {
	return "_acme-challenge." + strings.TrimPrefix(host, "*.") + "."
}

// publishDNS01Challenge publishes a DNS-01 challenge, and waits for the TXT record to appear. A timeout only sets doubt and is not an error, because a firewall
// may hide the name servers from the cluster.
func (j *hostCertificateJob) publishDNS01Challenge(ctx context.Context, ch acme.Challenge) (doubt string, err error) {
	by, _ := j.Need.Ingress.Challenger()
	record, value := challengeRecordName(j.host), ch.DNS01KeyAuthorization()
	written := j.Have.Challenge.Answer == value && j.isTXTPropagated(ctx, record, value)
	if err := j.recordACMEChallenge(ctx, state.DNSChallenge(record, value, by)); err != nil || written {
		return "", err
	}
	if err := j.writeTXTRecord(ctx, (*dnsprovider.Name).Present); err != nil {
		return "", err
	}
	patience := cmp.Or(j.s.Cluster.Issuers.Settings.Hooks[by.Hook].Wait, defaultHookWait)
	pauses := wait.Backoff{First: 250 * time.Millisecond, Most: 10 * time.Second}
	for end := time.Now().Add(patience); !j.isTXTPropagated(ctx, record, value); wait.For(ctx, pauses.Next()) {
		if ctx.Err() != nil || time.Now().After(end) {
			return fmt.Sprintf("the TXT record %s did not appear in DNS within %v", record, patience), ctx.Err()
		}
	}
	return "", nil
}

func (j *hostCertificateJob) openTXTRecord(by state.DNSProvider, record string) (*dnsprovider.Name, error) {
	name, err := dnsprovider.Open(dnsprovider.Config{State: j.s, System: j.Have.System, Node: j.cfg.Node, Secret: j.readSecret, AllowRoot: j.cfg.Allowed.Now().Root}, by, record)
	if errors.Is(err, dnsprovider.ErrHookUser) {
		return nil, err
	}
	return name, withFailureKind(certs.SetbackInput, err)
}

// writeTXTRecord calls write, which creates or deletes the TXT record of the challenge that State records.
func (j *hostCertificateJob) writeTXTRecord(ctx context.Context, write func(*dnsprovider.Name, context.Context, string) error) error {
	ch := j.Have.Challenge
	name, err := j.openTXTRecord(ch.Writer(), ch.Record)
	if err == nil {
		err = write(name, ctx, ch.Answer)
	}
	if failed, ok := errors.AsType[*dnsprovider.Error](err); ok && failed.Output != "" {
		j.emitf(api.EventCertificateFailed, "the DNS hook %s wrote: %s", ch.Hook, failed.Output)
	}
	return err
}
