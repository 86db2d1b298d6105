package health

import "github.com/isonomia-mesh/isonomia/model/state"

// checkRecoveryKey reports a recovery key that nobody has confirmed saving outside the cluster. The severity is only Info until backups depend on the
// key, or the cluster has replaced the key that the operator saved.
func (e *checker) checkRecoveryKey() {
	r := e.s.Cluster.Recovery
	if e.s.Version < state.KeysVersion || !r.Confirmed.IsZero() {
		return
	}
	const makeNew = "isonomia recovery-key new-recovery.key"
	p := Problem{Code: RecoveryKeyUnconfirmed, Message: "nobody has confirmed saving the recovery key, which is needed to decrypt backups", Hint: "isonomia recovery-key --confirm recovery.key"}
	switch {
	case r.Recipient == "":
		p.Message, p.Hint = "this cluster has no recovery key, which is needed to encrypt backups", makeNew
	case r.Replaced.Recipient != "":
		p.Code, p.Message, p.Hint = RecoveryKeyReplaced, "your recovery key was replaced, because the key had been stored on a node that was removed: create a new recovery key, and keep it outside the cluster", makeNew
	case e.s.IsMember(r.Node):
		p.Message += ": move recovery.key from the data directory of " + e.s.NodeName(r.Node) + " to a safe place"
	}
	if e.s.Remotes.Len() > 0 {
		p.Severity = Warning
	}
	e.add(p)
}
