package certificates

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"strings"
	"time"

	"github.com/isonomia-mesh/isonomia/model/certs"
	"github.com/isonomia-mesh/isonomia/model/health"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/rpc"
	"github.com/isonomia-mesh/isonomia/node/view"
)

const maxHooks = 32

// Renew asks the leader to get a new certificate now, ignoring the retry back-off and a failed DNS check.
func (m *Manager) Renew(ctx context.Context, host string, may func(system string) bool) (out api.Certificate, err error) {
	host = strings.ToLower(strings.TrimSuffix(host, "."))
	err = rpc.ProposeWithRetry(ctx, m.cfg.Replica.Read, m.cfg.Propose, func(s *state.State) (state.Command, error) {
		needs := certs.CertificateNeeds(s)
		need, needed := needs[host]
		k := certs.CertificateCase{Need: need, Have: s.Certificates.At(host), Now: time.Now()}
		k.Have, out = k.Tidied(), describeCertificate(s, k)
		quota := certs.NewDomainQuota(s, needs, k.Now)
		switch earliest := k.EarliestRequest(); {
		case !needed || !may(need.System):
			return nil, &api.Error{Code: api.CodeNotFound, Message: fmt.Sprintf("no ingress that you have access to serves HTTPS for %.260q", host), Hint: "See isonomia certificates."}
		case need.Source == state.FromSecrets:
			return nil, &api.Error{Code: api.CodeConflict, Message: "the certificate of " + host + " comes from secrets", Hint: "To replace the certificate, set the secrets: " + view.Prepare(s, need.System, health.CertificateHint(need))}
		case !quota.WaitsUntil(need).IsZero():
			return nil, &api.Error{Code: api.CodeConflict, Message: "no certificate is ordered for " + host + ": " + quota.Shown(need, k.Have).Failure.Reason}
		case earliest.After(k.Now):
			return nil, &api.Error{Code: api.CodeConflict, Message: fmt.Sprintf("the CA's rate limits allow no attempt for %s before %s", host, formatTime(earliest)),
				Hint: "Certificates that are due for renewal are retried automatically."}
		case out.Renewing && k.Have.Order.Account != "":
			return nil, nil
		}
		k.Have.Requested = true
		out = describeCertificate(s, k)
		return state.RecordCertificate{Certificate: k.Have}, nil
	})
	return out, err
}

// Configure changes the cluster's certificate settings. It needs the managers' encryption keys.
func (m *Manager) Configure(ctx context.Context, req api.CertificateSettingsRequest) (api.CertificateSettings, error) {
	err := rpc.ProposeWithRetry(ctx, m.cfg.Replica.Read, m.cfg.Propose, func(s *state.State) (state.Command, error) {
		have := s.Cluster.Issuers
		settings, eabKey, err := applySettingsRequest(have.Settings, req)
		if err != nil {
			return nil, &api.Error{Code: api.CodeUsage, Message: err.Error(), Hint: "See isonomia certificates settings --help."}
		}
		if eabKey != "" {
			settings.EABKey, err = m.encryptForManagers([]byte(eabKey), purposeExternalAccountKey)
		}
		c := state.SetIssuers{Settings: &settings}
		if req.NewAccount {
			c.Account = &state.ACMEAccount{Revision: have.Account.Revision}
		}
		if req.NewRoot {
			c.Local = &state.LocalCA{Revision: have.Local.Revision}
		}
		return c, err
	})
	return Settings(m.cfg.Known()), err
}

// SetHook adds or replaces a DNS hook, which is a program that edits DNS records.
func (m *Manager) SetHook(ctx context.Context, h api.DNSHook) (api.CertificateSettings, error) {
	return m.changeDNSHooks(ctx, func(_ *state.State, hooks map[string]state.DNSHook) error {
		if err := checkDNSHook(h, m.cfg.Allowed.Now().Root); err != nil {
			return &api.Error{Code: api.CodeUsage, Message: err.Error(), Hint: "See isonomia certificates hook set --help."}
		}
		hooks[h.Name] = state.DNSHook{Command: h.Command, User: h.User, Env: h.Env, Systems: h.Systems, Wait: cmp.Or(h.Wait, defaultHookWait)}
		if len(hooks) > maxHooks {
			return &api.Error{Code: api.CodeConflict, Message: fmt.Sprintf("a cluster can have at most %d DNS hooks", maxHooks)}
		}
		return nil
	})
}

// RemoveHook removes a DNS hook. It refuses while the hook is in use, because the mistake would otherwise show only when a renewal fails.
func (m *Manager) RemoveHook(ctx context.Context, name string) (api.CertificateSettings, error) {
	return m.changeDNSHooks(ctx, func(s *state.State, hooks map[string]state.DNSHook) error {
		if _, known := hooks[name]; !known {
			return &api.Error{Code: api.CodeNotFound, Message: fmt.Sprintf("there is no DNS hook %.70q", name), Hint: "See isonomia certificates settings."}
		}
		for system, sys := range s.Systems.All() {
			for _, in := range sys.AllIngresses() {
				if in.TLS.DNSHook == name || in.DNS != nil && in.DNS.Provider.Hook == name {
					return &api.Error{Code: api.CodeConflict, Message: fmt.Sprintf("%s of system %s uses the DNS hook %s", in.Name(), system, name), Hint: "First deploy that system without the hook."}
				}
			}
		}
		delete(hooks, name)
		return nil
	})
}

func (m *Manager) changeDNSHooks(ctx context.Context, edit func(*state.State, map[string]state.DNSHook) error) (api.CertificateSettings, error) {
	err := rpc.ProposeWithRetry(ctx, m.cfg.Replica.Read, m.cfg.Propose, func(s *state.State) (state.Command, error) {
		settings := s.Cluster.Issuers.Settings
		settings.Hooks = maps.Collect(maps.All(settings.Hooks))
		return state.SetIssuers{Settings: &settings}, edit(s, settings.Hooks)
	})
	return Settings(m.cfg.Known()), err
}
