package certificates

import (
	"slices"

	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/internal/keyring"
)

// Recovered returns the commands that bring the issuers of a backup, and the certificates of some of its systems, into another
// cluster. What that has already stays. The keys are those of each cluster's managers.
func Recovered(old, s *state.State, oldKeys keyring.Keys, ring keyring.Keyring, systems []string) (cmds []state.Command, err error) {
	reseal := func(box *[]byte, purpose string) bool {
		plain := oldKeys.Open(*box, purpose)
		if *box = nil; plain != nil && err == nil {
			*box, err = ring.Seal(plain, purpose)
		}
		return *box != nil
	}
	from, have := old.Cluster.Issuers, s.Cluster.Issuers
	if from.Settings.Revision != 0 && have.Settings.Revision == 0 {
		reseal(&from.Settings.EABKey, forEAB)
		cmds = append(cmds, state.SetIssuers{Settings: &from.Settings})
	}
	if have.Account.Revision == 0 && reseal(&from.Account.Key, forAccount) {
		cmds = append(cmds, state.SetIssuers{Account: &from.Account})
	}
	if have.Local.Revision == 0 && reseal(&from.Local.Key, forLocalCA) {
		cmds = append(cmds, state.SetIssuers{Local: &from.Local})
	}
	from.Settings.Revision, from.Account.Revision, from.Local.Revision = 0, 0, 0
	for host, c := range old.Certificates.All() {
		if slices.Contains(systems, c.System) && !s.Certificates.Has(host) && reseal(&c.Issued.Key, forHost(host)) {
			cmds = append(cmds, state.RecordCertificate{Certificate: state.Certificate{Host: host, System: c.System, Issued: c.Issued,
				DNS: state.DNSFinding{Harmless: c.DNS.Harmless}, Refusals: c.Refusals, Issues: c.Issues}})
		}
	}
	return cmds, err
}
