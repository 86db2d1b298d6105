package certificates

import (
	"cmp"
	"time"

	"github.com/isonomia-mesh/isonomia/model/certs"
	"github.com/isonomia-mesh/isonomia/model/health"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/view"
)

// List describes the certificates of the systems that the caller may see, sorted by host.
func List(s *state.State, now time.Time, maySee func(system string) bool) []api.Certificate {
	needs, all := certificateNeedsWithUnused(s), []api.Certificate{}
	quota := certs.NewDomainQuota(s, needs, now)
	for _, host := range state.SortedKeys(needs) {
		c := describeCertificate(s, certs.CertificateCase{Need: needs[host], Have: quota.Shown(needs[host], s.Certificates.At(host)), Now: now})
		if maySee(c.System) && (c.State != api.CertificateUnused || c.Serial != "") {
			all = append(all, c)
		}
	}
	return all
}

func describeCertificate(s *state.State, k certs.CertificateCase) api.Certificate {
	k.Have = k.Tidied()
	c := k.Have
	out := api.Certificate{Host: c.Host, System: c.System, State: api.CertificateValid, Source: string(cmp.Or(c.Issued.Source, k.Need.Source)),
		Issuer: c.Issued.Issuer, Serial: c.Issued.Serial, NotBefore: c.Issued.NotBefore, NotAfter: c.Issued.NotAfter, Approved: !c.Approved.IsZero()}
	switch {
	case k.Need.Host == "":
		out.State = api.CertificateUnused
		return out
	case c.Issued.Chain != "" && k.Now.After(c.Issued.NotAfter):
		out.State = api.CertificateExpired
	case c.Failure.Count > 0:
		out.State = api.CertificateFailing
	case c.Issued.Chain == "":
		out.State = api.CertificatePending
	}
	out.RenewAt, out.Failure = k.NextAttempt().UTC(), c.Failure.Reason
	out.Renewing = out.RenewAt.Equal(k.Now)
	if c.DNS.Wrong() {
		out.DNS = c.DNS.Fault + "; " + health.DNSAdvice(s, k.Need)
	}
	if out.Failure != "" || out.DNS != "" || out.State == api.CertificateExpired {
		out.Hint = view.Prepare(s, k.Need.System, health.CertificateHint(k.Need))
	}
	return out
}

// Root returns the root certificate of the cluster's local CA.
func Root(s *state.State) (api.LocalRoot, error) {
	if root := s.Cluster.Issuers.Local.Root; root != "" {
		return api.LocalRoot{Certificate: root}, nil
	}
	return api.LocalRoot{}, &api.Error{Code: api.CodeNotFound, Message: "the cluster has no local CA yet",
		Hint: "The local CA is created for the first host that needs it, such as shop.localhost. Deploy such a host first."}
}

// Settings returns the certificate settings, without the secret external account key.
func Settings(s *state.State) api.CertificateSettings {
	have, account := s.Cluster.Issuers.Settings, s.Cluster.Issuers.Account
	out := api.CertificateSettings{Directory: cmp.Or(have.Directory, certs.LetsEncrypt), Default: have.Directory == "", CA: have.Roots, Email: have.Email,
		Resolver: have.Resolver, EABKeyID: have.EABKeyID, Hooks: []api.DNSHook{}}
	if account.Directory == out.Directory {
		out.Account = account.URL
	}
	for _, name := range state.SortedKeys(have.Hooks) {
		h := have.Hooks[name]
		out.Hooks = append(out.Hooks, api.DNSHook{Name: name, Command: h.Command, User: h.User, Env: h.Env, Systems: h.Systems, Wait: h.Wait})
	}
	return out
}
