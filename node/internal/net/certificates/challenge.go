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
	installPatience = 30 * time.Second // for a node that is not marked down
	installTimeout  = 5 * time.Second  // of one request
	installPause    = 250 * time.Millisecond
	maxToken        = 256 // bytes
)

// authorize proves to the CA that the host is the cluster's.
func (j *job) authorize(ctx context.Context, c *client, location string) error {
	authz, err := c.GetAuthorization(ctx, c.account, location)
	if err != nil {
		return err
	}
	kind, present, doubt := acme.ChallengeTypeHTTP01, j.presentHTTP, ""
	if !j.Need.ByHTTP() {
		kind, present = acme.ChallengeTypeDNS01, j.presentDNS
		defer j.records.Lock(txtRecord(j.host))()
	}
	switch i := slices.IndexFunc(authz.Challenges, func(ch acme.Challenge) bool { return ch.Type == kind && len(ch.KeyAuthorization) <= maxToken }); {
	case authz.Status != acme.StatusPending:
	case i < 0:
		return as(plan.SetbackRejected, fmt.Errorf("the CA does not offer the challenge %s", kind))
	case authz.Challenges[i].Status == acme.StatusPending: // else an earlier leader has told the CA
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
	if err = plainly(err); err != nil && doubt != "" {
		err = fmt.Errorf("%s, and %w", doubt, err)
	}
	return cmp.Or(j.cleanUp(ctx), as(plan.SetbackValidation, err))
}

// announce records a challenge before anything acts on it, so that any leader can clean it up.
func (j *job) announce(ctx context.Context, ch state.ACMEChallenge) error {
	if have := j.Have.Challenge; have.Answer != ch.Answer || have.Hook != ch.Hook || !reflect.DeepEqual(have.Provider, ch.Provider) {
		if err := j.cleanUp(ctx); err != nil {
			return err
		}
	}
	next := j.Have
	next.Challenge = ch
	return j.record(ctx, next)
}

// cleanUp withdraws the challenge. A record that stays does no harm, so a failing hook holds up nothing.
func (j *job) cleanUp(ctx context.Context) error {
	next := j.Have
	if record := next.Challenge.Record; record != "" {
		if err := j.writeRecord(ctx, (*dnsprovider.Name).CleanUp); err != nil && ctx.Err() == nil {
			j.emitf(api.EventCertificateFailed, "the TXT record %s may not have been deleted: %v", record, err)
		}
	}
	next.Challenge = state.ACMEChallenge{}
	return j.record(ctx, next)
}

// presentHTTP returns when the CA may look. doubt says why it might not find the answer.
func (j *job) presentHTTP(ctx context.Context, ch acme.Challenge) (doubt string, err error) {
	if err := j.announce(ctx, state.ACMEChallenge{Token: ch.Token, Answer: ch.KeyAuthorization}); err != nil {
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
	// A proxy outlives its agent. If it told the CA that there is no such token, the order would be lost.
	addresses, _ := LookUp(ctx, j.s, j.host)
	if denying := j.visitAll(ctx, addresses, routing.Challenge{Token: ch.Token, Answer: ch.KeyAuthorization})[answersOtherwise]; len(denying) > 0 {
		return "", fmt.Errorf("%s, and %s answers requests without that response", doubt, denying[0])
	}
	return doubt, nil
}

// awaitNodes waits until the proxies that serve the host follow the present State. It names the nodes of which that is not known.
func (j *job) awaitNodes(ctx context.Context) (ready int, lacking []string) {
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
		wait.Retry(ctx, installPatience, installPause, func() bool { return m.cfg.Known().Nodes.At(id).Down })
	})
	return wait.Retry(ctx, installPatience, installPause, func() bool {
		if id == m.cfg.Node {
			return m.Install(ctx, index) == nil
		}
		ctx, cancel := context.WithTimeout(ctx, installTimeout)
		defer cancel()
		return m.cfg.AskInstall(ctx, id, index) == nil
	})
}
