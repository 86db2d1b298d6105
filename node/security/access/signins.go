package access

import (
	"maps"
	"net"
	"sync"
	"time"

	"github.com/isonomia-mesh/isonomia/node/api"
)

// The API has no sessions: each request proves its sender. So a sign-in is the first request with a key or token from a machine, after a pause.
const (
	signInPause    = 30 * time.Minute
	maxKnownSignIn = 10_000 // beyond that number, sign-ins are forgotten, and so recorded again
)

// SignIns remembers who has recently sent requests, and from where. The zero value is ready for use.
type SignIns struct {
	mu   sync.Mutex
	last map[signIn]time.Time
}

type signIn struct{ person, host string }

// begins notes a request, and reports whether it is a sign-in.
func (all *SignIns) begins(by caller, now time.Time) bool {
	host, _, _ := net.SplitHostPort(by.from)
	all.mu.Lock()
	defer all.mu.Unlock()
	if len(all.last) >= maxKnownSignIn {
		maps.DeleteFunc(all.last, func(_ signIn, at time.Time) bool { return now.Sub(at) > signInPause })
	}
	if all.last == nil || len(all.last) >= maxKnownSignIn {
		all.last = map[signIn]time.Time{}
	}
	before := all.last[signIn{by.person, host}]
	all.last[signIn{by.person, host}] = now
	return now.Sub(before) > signInPause
}

// signInEntry returns the audit entry of a sign-in.
func signInEntry(by caller, owner, role string) api.Event {
	means := "a login key"
	if by.token {
		means = "an API token"
	}
	return api.Event{Kind: api.EventAudit, By: by.name, Owner: owner, From: by.from, Operation: "signIn", Outcome: api.AuditDone, Count: 1, First: time.Now().UTC(),
		Message: "sign-in: done", Summary: "sign in with " + means + ", as " + role + ": done"}
}
