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
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/internal/net/dnsprovider"
)

const (
	defaultHookWait = 5 * time.Minute
	maxHookWait     = time.Hour
)

func challengeRecordName(host string) string {
	return "_acme-challenge." + strings.TrimPrefix(host, "*.") + "."
}

// presentDNS publishes a DNS-01 challenge, and waits for the TXT record to appear. A timeout only sets doubt and is not an error, because a firewall
// may hide the name servers from the cluster.
func (j *hostJob) presentDNS(ctx context.Context, ch acme.Challenge) (doubt string, err error) {
	by, _ := j.Need.Ingress.Challenger()
	record, value := challengeRecordName(j.host), ch.DNS01KeyAuthorization()
	written := j.Have.Challenge.Answer == value && j.isTXTPropagated(ctx, record, value)
	if err := j.recordChallenge(ctx, state.DNSChallenge(record, value, by)); err != nil || written {
		return "", err
	}
	if err := j.writeRecord(ctx, (*dnsprovider.Name).Present); err != nil {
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

func (j *hostJob) openRecord(by state.DNSProvider, record string) (*dnsprovider.Name, error) {
	name, err := dnsprovider.Open(dnsprovider.Config{State: j.s, System: j.Have.System, Node: j.cfg.Node, Secret: j.secret, AllowRoot: j.cfg.AllowRoot}, by, record)
	if errors.Is(err, dnsprovider.ErrHookUser) {
		return nil, err
	}
	return name, withFailureKind(plan.SetbackInput, err)
}

// writeRecord calls write, which creates or deletes the TXT record of the challenge that State records.
func (j *hostJob) writeRecord(ctx context.Context, write func(*dnsprovider.Name, context.Context, string) error) error {
	ch := j.Have.Challenge
	name, err := j.openRecord(ch.Writer(), ch.Record)
	if err == nil {
		err = write(name, ctx, ch.Answer)
	}
	if failed, ok := errors.AsType[*dnsprovider.Error](err); ok && failed.Output != "" {
		j.emitf(api.EventCertificateFailed, "the DNS hook %s wrote: %s", ch.Hook, failed.Output)
	}
	return err
}
