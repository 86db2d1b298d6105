package health

import (
	"time"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// briefToken is the longest life of a token that was made to end.
const briefToken = 7 * day

// checkTokens tells of those that will end soon. A pipeline, a monitor or a new machine would fail then, perhaps unseen.
func (e *examination) checkTokens() {
	announce := func(what, name string, created, expires time.Time, remedy, hint string) {
		if expires.Sub(created) > briefToken && expires.After(e.seen.Now) && nearExpiry(created, expires, e.seen.Now) {
			e.add(Problem{Code: TokenExpiring, Subject: name, Hint: hint, Message: what + " " + name + " expires at " + expires.UTC().Format(time.RFC3339) + ": " + remedy})
		}
	}
	for _, t := range e.s.APITokens.All() {
		announce("the API token", t.Name, t.Created, t.Expires, "give a new token to the programs that use this one, and then revoke the old token", "isonomia api-token list")
	}
	for _, t := range e.s.Tokens.All() {
		if t.UsesLeft > 0 && !state.IsPersonRole(t.Role) { // a person sees the refusal
			announce("the join token", t.ID, t.Created, t.Expires, "give a new join token to the scripts that add machines, and then revoke the old token", "isonomia token list")
		}
	}
}
