package certificates

import (
	"context"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/state"
)

const (
	// Steps that run at once. Those that wait for the outside have their own share, so that they hold up no others.
	maxSteps  = 16
	stepPause = time.Second // after an interrupted step
)

// term is what a leader remembers. Losing it costs only a check of DNS.
type term struct {
	*Manager
	running    map[string]*job // by host
	dnsChecked map[string]time.Time
	finished   chan *job
}

// Lead obtains and renews certificates until ctx ends. It has no timer while there are none.
func (m *Manager) Lead(ctx context.Context, _ uint64) {
	changed, stop := m.cfg.Replica.Watch()
	defer stop()
	t := &term{Manager: m, running: map[string]*job{}, dnsChecked: map[string]time.Time{}, finished: make(chan *job, 2*maxSteps)}
	var seen inputs
	var alarm <-chan time.Time
	for again := true; ctx.Err() == nil; {
		if s, began := m.cfg.Known(), time.Now(); again || inputsOf(s) != seen {
			seen, alarm, again = inputsOf(s), nil, false
			if wake := t.startSteps(ctx, s); !wake.IsZero() {
				alarm = time.After(min(time.Until(wake), 5*time.Minute)) // a timer misses a suspension, or a clock that is set
			}
			wait.Rest(ctx, began)
		}
		select {
		case <-ctx.Done():
		case <-changed:
		case <-alarm:
			again = true
		case j := <-t.finished:
			for t.forget(j); len(t.finished) > 0; {
				t.forget(<-t.finished)
			}
			again = true
		}
	}
	for len(t.running) > 0 {
		t.forget(<-t.finished)
	}
}

func (t *term) forget(j *job) {
	j.cancel()
	delete(t.running, j.host)
	if t.dnsChecked[j.host] = j.DNSChecked; !j.Need.ByHTTP() {
		delete(t.dnsChecked, j.host)
	}
}

// startSteps starts what is due, and returns when more will be.
func (t *term) startSteps(ctx context.Context, s *state.State) (wake time.Time) {
	needs, now := allNeeds(s), time.Now()
	if len(needs) == 0 {
		return time.Time{}
	}
	keys, err := t.keyring().Ready()
	if err != nil {
		t.cfg.Log.Debug("certificates wait for the managers' keys", "err", err)
		return now.Add(stepPause)
	}
	busy := map[bool]int{}
	for host, j := range t.running {
		if busy[j.waitsForOthers()]++; j.Need.Inputs != needs[host].Inputs && j.step == plan.CertificateObtain {
			j.cancel()
		}
	}
	for host, need := range needs {
		have := s.Certificates.At(host)
		j := &job{Manager: t.Manager, host: host, s: s, keys: keys, CertificateCase: plan.CertificateCase{Need: need, Have: have, Now: now,
			KeyLost: keys.Open(have.Issued.Key, forHost(host)) == nil, DNSChecked: t.dnsChecked[host]}}
		var at time.Time
		if j.step, at = j.Next(); !at.IsZero() && (wake.IsZero() || at.Before(wake)) {
			wake = at
		}
		if j.step != plan.CertificateWait && t.running[host] == nil && busy[j.waitsForOthers()] < maxSteps {
			busy[j.waitsForOthers()]++
			t.start(ctx, j)
		}
	}
	return wake
}

func (t *term) start(ctx context.Context, j *job) {
	ctx, j.cancel = context.WithCancel(ctx)
	t.running[j.host] = j
	go func() {
		if err := j.run(ctx); err != nil {
			t.cfg.Log.Debug("a step for a certificate is repeated", "host", j.host, "step", j.step, "err", err)
			wait.For(ctx, stepPause)
		}
		t.finished <- j
	}()
}

// allNeeds also has the hosts whose certificates are unused.
func allNeeds(s *state.State) map[string]plan.CertificateNeed {
	needs := plan.CertificateNeeds(s)
	for host := range s.Certificates.Refs("") {
		if _, needed := needs[host]; !needed {
			needs[host] = plan.CertificateNeed{}
		}
	}
	return needs
}
