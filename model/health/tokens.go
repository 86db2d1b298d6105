package health

import "time"

// briefToken is the longest life of a token that was made to end.
const briefToken = 7 * day

// checkAPITokens tells of those that will end soon. A pipeline or a monitor would fail then, perhaps unseen.
func (e *examination) checkAPITokens() {
	for _, t := range e.s.APITokens.All() {
		if t.Expires.Sub(t.Created) > briefToken && t.Expires.After(e.seen.Now) && nearExpiry(t.Created, t.Expires, e.seen.Now) {
			e.add(Problem{Code: TokenExpiring, Subject: t.Name, Hint: "isonomia api-token list",
				Message: "the API token " + t.Name + " ends at " + t.Expires.UTC().Format(time.RFC3339) + ": give its users a new one, and revoke it"})
		}
	}
}
