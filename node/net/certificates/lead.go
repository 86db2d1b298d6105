package certificates

import (
	"context"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/certs"
	"github.com/isonomia-mesh/isonomia/model/state"
)

const (
	// maxSteps limits concurrent steps. Each stepQueue is counted separately, so that it cannot block the others.
	maxSteps       = 16
	stepRetryPause = time.Second // pause before an interrupted step is retried
)

// stepQueue separates the steps that wait for a CA or DNS from the others, and those of approved hosts from those of named hosts.
type stepQueue struct{ external, approved bool }

// leaderTerm holds the leader's in-memory bookkeeping. Losing it at a leader change costs only a repeated DNS check.
type leaderTerm struct {
	*Manager
	running    map[string]*hostCertificateJob // by host
	dnsChecked map[string]time.Time
	finished   chan *hostCertificateJob
}

// Lead obtains and renews certificates until ctx ends. It sets no timer while the cluster has no certificates.
func (m *Manager) Lead(ctx context.Context, _ uint64) {
	changed, stop := m.cfg.Replica.Watch()
	defer stop()
	t := &leaderTerm{Manager: m, running: map[string]*hostCertificateJob{}, dnsChecked: map[string]time.Time{}, finished: make(chan *hostCertificateJob, 4*maxSteps)}
	var seen certificateStateInputs
	var alarm <-chan time.Time
	for again := true; ctx.Err() == nil; {
		if s, began := m.cfg.Known(), time.Now(); again || stateInputsOf(s) != seen {
			seen, alarm, again = stateInputsOf(s), nil, false
			if wake := t.startDueCertificateSteps(ctx, s); !wake.IsZero() {
				alarm = time.After(min(time.Until(wake), 5*time.Minute)) // the wait is capped, because a timer does not notice a system suspend or a change of the clock
			}
			wait.Rest(ctx, began)
		}
		select {
		case <-ctx.Done():
		case <-changed:
		case <-alarm:
			again = true
		case j := <-t.finished:
			for t.removeFinishedJob(j); len(t.finished) > 0; {
				t.removeFinishedJob(<-t.finished)
			}
			again = true
		}
	}
	for len(t.running) > 0 {
		t.removeFinishedJob(<-t.finished)
	}
}

func (t *leaderTerm) removeFinishedJob(j *hostCertificateJob) {
	j.cancel()
	delete(t.running, j.host)
	if t.dnsChecked[j.host] = j.DNSChecked; !j.Need.ByHTTP() || j.step == certs.CertificateDrop {
		delete(t.dnsChecked, j.host)
	}
}

// startDueCertificateSteps starts the certificate steps that are due, and returns when the next step will be due.
func (t *leaderTerm) startDueCertificateSteps(ctx context.Context, s *state.State) (wake time.Time) {
	needs, now := certificateNeedsWithUnused(s), time.Now()
	if len(needs) == 0 {
		return time.Time{}
	}
	keys, err := t.managersKeyring().Ready()
	if err != nil {
		t.cfg.Log.Debug("certificates wait for the managers' keys", "err", err)
		return now.Add(stepRetryPause)
	}
	busy, quota := map[stepQueue]int{}, certs.NewDomainQuota(s, needs, now)
	for host, j := range t.running {
		if busy[j.queue()]++; j.Need.Inputs != needs[host].Inputs && j.step == certs.CertificateObtain {
			j.cancel()
		}
		if j.step == certs.CertificateObtain { // State may not have its order yet
			quota.CountOrder(j.Need)
		}
	}
	for host, need := range needs {
		have := s.Certificates.At(host)
		j := &hostCertificateJob{Manager: t.Manager, host: host, s: s, keys: keys, Need: need, Have: have, Now: now, IsUpgraded: s.IsUpgraded(),
			KeyLost: keys.Open(have.Issued.Key, hostKeyEncryptionPurpose(host)) == nil, DNSChecked: t.dnsChecked[host]}
		var at time.Time
		switch j.step, at = j.Next(); {
		case j.step == certs.CertificateWait || t.running[host] != nil || busy[j.queue()] >= maxSteps:
		case j.step == certs.CertificateObtain && !quota.WaitsUntil(need).IsZero():
			at = quota.WaitsUntil(need)
		case j.step == certs.CertificateObtain && j.IsRationed() && !t.approvedOrders.Allow():
			at = now.Add(certs.ApprovedOrderInterval)
		default:
			if busy[j.queue()]++; j.step == certs.CertificateObtain {
				quota.CountOrder(need)
			}
			t.startJob(ctx, j)
		}
		if !at.IsZero() && (wake.IsZero() || at.Before(wake)) {
			wake = at
		}
	}
	return wake
}

func (t *leaderTerm) startJob(ctx context.Context, j *hostCertificateJob) {
	ctx, j.cancel = context.WithCancel(ctx)
	t.running[j.host] = j
	go func() {
		if err := j.run(ctx); err != nil {
			t.cfg.Log.Debug("a step for a certificate is repeated", "host", j.host, "step", j.step, "err", err)
			wait.For(ctx, stepRetryPause)
		}
		t.finished <- j
	}()
}

// certificateNeedsWithUnused is like plan.CertificateNeeds, but adds an empty entry for each host whose certificate is no longer used.
func certificateNeedsWithUnused(s *state.State) map[string]certs.CertificateNeed {
	needs := certs.CertificateNeeds(s)
	for host := range s.Certificates.Refs("") {
		if _, needed := needs[host]; !needed {
			needs[host] = certs.CertificateNeed{}
		}
	}
	return needs
}
