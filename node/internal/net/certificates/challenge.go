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

	"github.com/isonomia-mesh/isonomia/internal/net/routing"
	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/internal/net/dnsprovider"
	"github.com/isonomia-mesh/isonomia/node/peer"
)

const (
	installWaitLimit      = 30 * time.Second // how long to wait for a node to install a challenge, unless the node is marked down
	installRequestTimeout = 5 * time.Second  // timeout of one install request to a node
	installRetryPause     = 250 * time.Millisecond
	maxChallengeBytes     = 256 // bytes of an ACME challenge response
)

// authorize completes an ACME challenge, which proves to the CA that the cluster controls the host name.
func (j *hostJob) authorize(ctx context.Context, c *acmeClient, location string) error {
	authz, err := c.GetAuthorization(ctx, c.account, location)
	if err != nil {
		return err
	}
	kind, present, doubt := acme.ChallengeTypeHTTP01, j.presentHTTP, ""
	if !j.Need.ByHTTP() {
		kind, present = acme.ChallengeTypeDNS01, j.presentDNS
		defer j.txtLocks.Lock(challengeRecordName(j.host))()
	}
	switch i := slices.IndexFunc(authz.Challenges, func(ch acme.Challenge) bool { return ch.Type == kind && len(ch.KeyAuthorization) <= maxChallengeBytes }); {
	case authz.Status != acme.StatusPending:
	case i < 0:
		return withFailureKind(plan.SetbackRejected, fmt.Errorf("the CA does not offer the challenge %s", kind))
	case authz.Challenges[i].Status == acme.StatusPending: // in any other status, an earlier leader has already asked the CA to validate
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
	return cmp.Or(j.cleanUp(ctx), withFailureKind(plan.SetbackValidation, err))
}

// recordChallenge commits a challenge to State before anything acts on it, so that any later leader can clean it up.
func (j *hostJob) recordChallenge(ctx context.Context, ch state.ACMEChallenge) error {
	if have := j.Have.Challenge; have.Answer != ch.Answer || have.Hook != ch.Hook || !reflect.DeepEqual(have.Provider, ch.Provider) {
		if err := j.cleanUp(ctx); err != nil {
			return err
		}
	}
	next := j.Have
	next.Challenge = ch
	return j.commit(ctx, next)
}

// cleanUp withdraws the ACME challenge. A leftover TXT record is harmless, so a failure to delete it is only reported.
func (j *hostJob) cleanUp(ctx context.Context) error {
	next := j.Have
	if record := next.Challenge.Record; record != "" {
		if err := j.writeRecord(ctx, (*dnsprovider.Name).CleanUp); err != nil && ctx.Err() == nil {
			j.emitf(api.EventCertificateFailed, "the TXT record %s may not have been deleted: %v", record, err)
		}
	}
	next.Challenge = state.ACMEChallenge{}
	return j.commit(ctx, next)
}

// presentHTTP publishes an HTTP-01 challenge, and returns when the CA may validate it. doubt says why the validation might fail.
func (j *hostJob) presentHTTP(ctx context.Context, ch acme.Challenge) (doubt string, err error) {
	if err := j.recordChallenge(ctx, state.ACMEChallenge{Token: ch.Token, Answer: ch.KeyAuthorization}); err != nil {
		return "", err
	}
	ready, lacking := j.awaitNodes(ctx)
	if ready == 0 {
		return "", errors.New("no node that serves the host can answer the CA's HTTP challenge")
	} else if len(lacking) == 0 {
		return "", nil
	}
	doubt = "the response to the CA's HTTP challenge has not reached " + strings.Join(lacking, ", ")
	if f := j.Have.Failure; f.Count > 0 && (j.Have.Requested || time.Since(f.Since) > plan.DNSPatience) {
		return doubt, nil
	}
	// A proxy keeps running without its agent, and then lacks the token. If such a proxy answered the CA, the order would fail.
	addresses, _ := LookUp(ctx, j.s, j.host)
	if denying := j.probeAddresses(ctx, addresses, routing.Challenge{Token: ch.Token, Answer: ch.KeyAuthorization})[probeWrongResponse]; len(denying) > 0 {
		return "", fmt.Errorf("%s, and %s answers requests without that response", doubt, denying[0])
	}
	return doubt, nil
}

// awaitNodes waits until the proxies that serve the host have applied the current State. lacking names the nodes that did not confirm it.
func (j *hostJob) awaitNodes(ctx context.Context) (ready int, lacking []string) {
	s := j.cfg.Known()
	var serving []string
	for id, n := range s.Nodes.All() {
		if n.Serves(j.Need.System, j.Need.Ingress) && !n.Left {
			serving = append(serving, id)
		}
	}
	for _, answer := range peer.Each(serving, func(id string) (bool, error) { return j.awaitNode(ctx, id, s.Index), nil }) {
		if answer.Value {
			ready++
		} else {
			lacking = append(lacking, s.NodeName(answer.Node))
		}
	}
	return ready, lacking
}

func (m *Manager) awaitNode(ctx context.Context, id string, index uint64) bool {
	ctx, giveUp := context.WithCancel(ctx)
	var watch sync.WaitGroup
	defer watch.Wait()
	defer giveUp()
	watch.Go(func() {
		defer giveUp()
		wait.Retry(ctx, installWaitLimit, installRetryPause, func() bool { return m.cfg.Known().Nodes.At(id).Down })
	})
	return wait.Retry(ctx, installWaitLimit, installRetryPause, func() bool {
		if id == m.cfg.Node {
			return m.Install(ctx, index) == nil
		}
		ctx, cancel := context.WithTimeout(ctx, installRequestTimeout)
		defer cancel()
		return m.cfg.AskInstall(ctx, id, index) == nil
	})
}
