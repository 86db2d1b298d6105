package certificates

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/mholt/acmez/v3/acme"

	"github.com/isonomia-mesh/isonomia/activate/net/routing"
	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/certs"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/net/dnsprovider"
	"github.com/isonomia-mesh/isonomia/node/rpc"
)

const (
	installWaitLimit           = 30 * time.Second // how long to wait for a node to install a challenge, unless the node is marked down
	challengeInstallTimeout    = 5 * time.Second  // timeout of one install request to a node
	challengeInstallRetryPause = 250 * time.Millisecond
	maxChallengeBytes          = 256 // size limit in bytes for an ACME challenge response
)

// completeACMEChallenge completes an ACME challenge, which proves to the CA that the cluster controls the host name.
func (j *hostCertificateJob) completeACMEChallenge(ctx context.Context, c *acmeClient, location string) error {
	authz, err := c.GetAuthorization(ctx, c.account, location)
	if err != nil {
		return err
	}
	kind, present, doubt := acme.ChallengeTypeHTTP01, j.publishHTTP01Challenge, ""
	if !j.Need.ByHTTP() {
		kind, present = acme.ChallengeTypeDNS01, j.publishDNS01Challenge
		defer j.txtLocks.Lock(challengeRecordName(j.host))()
	}
	switch i := slices.IndexFunc(authz.Challenges, func(ch acme.Challenge) bool { return ch.Type == kind && len(ch.KeyAuthorization) <= maxChallengeBytes }); {
	case authz.Status != acme.StatusPending:
	case i < 0:
		return withFailureKind(certs.SetbackRejected, fmt.Errorf("the CA does not offer the challenge %s", kind))
	case authz.Challenges[i].Status == acme.StatusPending: // if the challenge is not pending, an earlier leader has already asked the CA to validate it
		if doubt, err = present(ctx, authz.Challenges[i]); err != nil {
			return err
		}
		if _, err := c.InitiateChallenge(ctx, c.account, authz.Challenges[i]); err != nil {
			return err
		}
	}
	if authz, err = c.PollAuthorization(ctx, c.account, authz); authz.Status == acme.StatusPending {
		return err
	}
	if err = simplifyACMEError(err); err != nil && doubt != "" {
		err = fmt.Errorf("%s, and %w", doubt, err)
	}
	return cmp.Or(j.withdrawACMEChallenge(ctx), withFailureKind(certs.SetbackValidation, err))
}

// recordACMEChallenge commits a challenge to State before anything acts on it, so that any later leader can clean it up.
func (j *hostCertificateJob) recordACMEChallenge(ctx context.Context, ch state.ACMEChallenge) error {
	if have := j.Have.Challenge; have.Answer != ch.Answer || have.Hook != ch.Hook || !reflect.DeepEqual(have.Provider, ch.Provider) {
		if err := j.withdrawACMEChallenge(ctx); err != nil {
			return err
		}
	}
	next := j.Have
	next.Challenge = ch
	return j.commitCertificateRecord(ctx, next)
}

// withdrawACMEChallenge withdraws the ACME challenge. A leftover TXT record is harmless, so a failure to delete it is only reported.
func (j *hostCertificateJob) withdrawACMEChallenge(ctx context.Context) error {
	next := j.Have
	if record := next.Challenge.Record; record != "" {
		if err := j.writeTXTRecord(ctx, (*dnsprovider.Name).CleanUp); err != nil && ctx.Err() == nil {
			j.emitf(api.EventCertificateFailed, "the TXT record %s may not have been deleted: %v", record, err)
		}
	}
	next.Challenge = state.ACMEChallenge{}
	return j.commitCertificateRecord(ctx, next)
}

// publishHTTP01Challenge publishes an HTTP-01 challenge, and returns when the CA may validate it. doubt says why the validation might fail.
func (j *hostCertificateJob) publishHTTP01Challenge(ctx context.Context, ch acme.Challenge) (doubt string, err error) {
	if err := j.recordACMEChallenge(ctx, state.ACMEChallenge{Token: ch.Token, Answer: ch.KeyAuthorization}); err != nil {
		return "", err
	}
	ready, lacking := j.awaitProxiesUpToDate(ctx)
	if ready == 0 {
		return "", errors.New("no node that serves the host can answer the CA's HTTP challenge")
	} else if len(lacking) == 0 {
		return "", nil
	}
	doubt = "the response to the CA's HTTP challenge has not reached " + strings.Join(lacking, ", ")
	if f := j.Have.Failure; f.Count > 0 && (j.Have.Requested || time.Since(f.Since) > certs.DNSPatience) {
		return doubt, nil
	}
	// A proxy keeps running without its agent, and then lacks the token. If such a proxy answered the CA, the order would fail.
	addresses, _ := LookUp(ctx, j.s, j.host)
	if denying := j.probeAddresses(ctx, addresses, routing.Challenge{Token: ch.Token, Answer: ch.KeyAuthorization})[probeWrongResponse]; len(denying) > 0 {
		return "", fmt.Errorf("%s, and %s answers requests without that response", doubt, denying[0])
	}
	return doubt, nil
}

// awaitProxiesUpToDate waits until the proxies that serve the host have applied the current State. lacking names the nodes that did not confirm it.
func (j *hostCertificateJob) awaitProxiesUpToDate(ctx context.Context) (ready int, lacking []string) {
	s := j.cfg.Known()
	var serving []string
	for id, n := range s.Nodes.All() {
		if n.Serves(j.Need.System, j.Need.Ingress) && !n.Left {
			serving = append(serving, id)
		}
	}
	for _, answer := range rpc.Each(serving, func(id string) (bool, error) { return j.awaitNodeProxyAtIndex(ctx, id, s.Index), nil }) {
		if answer.Value {
			ready++
		} else {
			lacking = append(lacking, s.NodeName(answer.Node))
		}
	}
	return ready, lacking
}

func (m *Manager) awaitNodeProxyAtIndex(ctx context.Context, id string, index uint64) bool {
	ctx, giveUp := context.WithCancel(ctx)
	var watch sync.WaitGroup
	defer watch.Wait()
	defer giveUp()
	watch.Go(func() {
		defer giveUp()
		wait.Retry(ctx, installWaitLimit, challengeInstallRetryPause, func() bool { return m.cfg.Known().Nodes.At(id).Down })
	})
	return wait.Retry(ctx, installWaitLimit, challengeInstallRetryPause, func() bool {
		if id == m.cfg.Node {
			return m.Install(ctx, index) == nil
		}
		ctx, cancel := context.WithTimeout(ctx, challengeInstallTimeout)
		defer cancel()
		return m.cfg.AskInstall(ctx, id, index) == nil
	})
}
