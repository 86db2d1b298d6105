package health

import (
	"time"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// maxShortTokenLifetime is the lifetime up to which a token is assumed to be temporary, so that its expiry is not reported.
const maxShortTokenLifetime = 7 * day

// checkTokens reports API tokens and join tokens that will expire soon, because the scripts that use them might then fail unnoticed.
func (e *checker) checkTokens() {
	announce := func(what, name string, created, expires time.Time, remedy, hint string) {
		if expires.Sub(created) > maxShortTokenLifetime && expires.After(e.seen.Now) && isNearExpiry(created, expires, e.seen.Now) {
			e.add(Problem{Code: TokenExpiring, Subject: name, Hint: hint, Message: what + " " + name + " expires at " + expires.UTC().Format(time.RFC3339) + ": " + remedy})
		}
	}
	for _, t := range e.s.APITokens.All() {
		announce("the API token", t.Name, t.Created, t.Expires, "give a new token to the programs that use this one, and then revoke the old token", "isonomia api-token list")
	}
	for _, t := range e.s.Tokens.All() {
		if t.UsesLeft > 0 && !state.IsPersonRole(t.Role) { // skip login tokens: a person notices when one is refused
			announce("the join token", t.ID, t.Created, t.Expires, "give a new join token to the scripts that add machines, and then revoke the old token", "isonomia token list")
		}
	}
}
