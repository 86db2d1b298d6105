package certificates

import (
	"slices"

	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/security/keyring"
)

// Recovered returns the commands that import a backup's certificate issuers, and the certificates of the given systems, into another cluster.
// Existing entries are kept. oldKeys decrypts the backup's secrets, and ring encrypts them for the new cluster.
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
		reseal(&from.Settings.EABKey, purposeExternalAccountKey)
		cmds = append(cmds, state.SetIssuers{Settings: &from.Settings})
	}
	if have.Account.Revision == 0 && reseal(&from.Account.Key, purposeAccountKey) {
		cmds = append(cmds, state.SetIssuers{Account: &from.Account})
	}
	if have.Local.Revision == 0 && reseal(&from.Local.Key, purposeLocalCAKey) {
		cmds = append(cmds, state.SetIssuers{Local: &from.Local})
	}
	from.Settings.Revision, from.Account.Revision, from.Local.Revision = 0, 0, 0
	for host, c := range old.Certificates.All() {
		if slices.Contains(systems, c.System) && !s.Certificates.Has(host) && reseal(&c.Issued.Key, hostKeyEncryptionPurpose(host)) {
			cmds = append(cmds, state.RecordCertificate{Certificate: state.Certificate{Host: host, System: c.System, Issued: c.Issued,
				DNS: state.DNSFinding{Harmless: c.DNS.Harmless}, Refusals: c.Refusals, Issues: c.Issues, Approved: c.Approved}})
		}
	}
	return cmds, err
}
