package health

import (
	"time"

	"github.com/isonomia-mesh/isonomia/model/state"
)

func (e *problemChecker) checkRecoveryKey() {
	if p, unsaved := UnsavedRecoveryKey(e.s); unsaved {
		e.addProblem(p)
	}
}

// UnsavedRecoveryKey describes a recovery key that nobody has confirmed saving outside the cluster. The severity is only Info until backups depend on
// the key, or the cluster has replaced the key that the operator saved.
func UnsavedRecoveryKey(s *state.State) (_ Problem, unsaved bool) {
	r := s.Cluster.Recovery
	if !r.Confirmed.IsZero() {
		return Problem{}, false
	}
	const makeNew = "isonomia recovery-key new-recovery.key"
	p := Problem{Code: RecoveryKeyUnconfirmed, Message: "nobody has confirmed saving the recovery key, which is needed to decrypt backups", Hint: "isonomia recovery-key --confirm recovery.key"}
	switch {
	case r.Recipient == "":
		p.Message, p.Hint = "this cluster has no recovery key, which is needed to encrypt backups", makeNew
	case r.Replaced.Recipient != "":
		p.Code, p.Message, p.Hint = RecoveryKeyReplaced, "your recovery key was replaced, because the key had been stored on a node that was removed: create a new recovery key, and keep it outside the cluster", makeNew
	case s.IsMember(r.Node):
		p.Message += ": move recovery.key from the data directory of " + s.NodeName(r.Node) + " to a safe place"
	}
	if s.Remotes.Len() > 0 {
		p.Severity = Warning
	}
	return p, true
}

// maxShortTokenLifetime is the lifetime up to which a token is assumed to be temporary, so that its expiry is not reported.
const maxShortTokenLifetime = 7 * day

// checkTokens reports API tokens and join tokens that will expire soon, because the scripts that use them might then fail unnoticed.
func (e *problemChecker) checkTokens() {
	announce := func(what, name string, created, expires time.Time, remedy, hint string) {
		if expires.Sub(created) > maxShortTokenLifetime && expires.After(e.seen.Now) && isNearExpiry(created, expires, e.seen.Now) {
			e.addProblem(Problem{Code: TokenExpiring, Subject: name, Hint: hint, Message: what + " " + name + " expires at " + expires.UTC().Format(time.RFC3339) + ": " + remedy})
		}
	}
	for _, t := range e.s.APITokens.All() {
		announce("the API token", t.Name, t.Created, t.Expires, "give a new token to the programs that use this one, and then revoke the old token", "isonomia api-token list")
	}
	for _, t := range e.s.Tokens.All() {
		if t.UsesLeft > 0 && !state.IsPersonRole(t.Role) { // skip the tokens with which users log in, because a user notices when such a token is refused
			announce("the join token", t.ID, t.Created, t.Expires, "give a new join token to the scripts that add machines, and then revoke the old token", "isonomia token list")
		}
	}
}
