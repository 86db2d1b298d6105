package recovery

import (
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/monitor/alerts"
	"github.com/isonomia-mesh/isonomia/node/net/certificates"
)

// certificateCommands returns the commands that restore the TLS certificates. They run before the systems, which would otherwise order new ones.
func (t *clusterRecovery) certificateCommands(s *state.State) ([]state.Command, error) {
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
	return certificates.Recovered(old, s, t.src.reader.ManagersKeys, t.managersKeyring(), systems)
}

// alertReceiverCommands returns the commands that restore the backup's alert receivers, muted. A trial recovery must not page anybody, or send the
// original cluster's heartbeat.
func (t *clusterRecovery) alertReceiverCommands(s *state.State) (cmds []state.Command, _ error) {
	if timing := t.src.state.Cluster.AlertTiming; s.Cluster.AlertTiming == (state.AlertTiming{}) && timing != s.Cluster.AlertTiming {
		cmds = append(cmds, state.ConfigureAlerts{Timing: timing})
	}
	for name, old := range t.src.state.Receivers.All() {
		switch r, err := alerts.Recovered(old, t.src.reader.ManagersKeys, t.managersKeyring()); {
		case s.Receivers.Has(name):
		case api.CodeOf(err) == api.CodeNoQuorum: // a temporary error: the alert receiver's secret can be encrypted once there is a quorum
			return nil, err
		case err != nil:
			t.warn("alert receiver %s is not recovered: %v", name, err)
		default:
			cmds, t.out.Receivers = append(cmds, state.ConfigureAlerts{SetReceiver: &r}), append(t.out.Receivers, name)
		}
	}
	return cmds, nil
}
