package recovery

import (
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/internal/net/certificates"
)

// certificateCommands returns the commands that restore the TLS certificates. They run before the systems, which would otherwise order new ones.
func (t *siteRecovery) certificateCommands(s *state.State) ([]state.Command, error) {
	var systems []string
	for _, sys := range t.out.Systems {
		if sys.Action == api.RecoveryCreate {
			systems = append(systems, sys.Name)
		}
	}
	old := t.src.state
	if own := certificates.Settings(s).Directory; s.Cluster.Issuers.Settings.Revision != 0 && old.Certificates.Len() > 0 {
		t.warn("this cluster keeps its own DNS hooks and certificate settings, with the ACME directory %s", own)
	}
	return certificates.Recovered(old, s, t.src.reader.ManagersKeys, t.keyring(), systems)
}
