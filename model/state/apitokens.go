package state

import (
	"slices"
	"strings"
	"time"
)

// RoleMetrics is the role of an API token that may only read metrics.
const RoleMetrics = "metrics"

// APIToken lets a program or a browser use the API over HTTPS.
type APIToken struct {
	ID      string    `cbor:"1,keyasint"` // SHA-256 of the secret, in hex
	Name    string    `cbor:"2,keyasint"` // unique in the cluster
	Role    string    `cbor:"3,keyasint"`
	Systems []string  `cbor:"4,keyasint,omitempty"` // the systems that the token may access; nil means all
	Created time.Time `cbor:"5,keyasint"`
	Expires time.Time `cbor:"6,keyasint"`
	By      string    `cbor:"7,keyasint"`
	// Owner names the person who created the token, directly or through other tokens. It is empty if a local user of a manager node did.
	Owner string `cbor:"8,keyasint,omitempty"`
	// Maker is the id of the login or token that created this token. It is empty if a local user of a manager node did.
	Maker string `cbor:"9,keyasint,omitempty"`
	// CopiesOf is as in Person. Since Version 25.
	CopiesOf []string `cbor:"10,keyasint,omitempty" json:",omitempty"`
}

// CreateAPIToken adds a token. Apply sets its Owner.
type CreateAPIToken struct {
	Token APIToken `cbor:"1,keyasint"`
}

// RevokeAPIToken deletes a token, and all tokens that were created with it.
type RevokeAPIToken struct {
	ID string `cbor:"1,keyasint"`
}

func (CreateAPIToken) command() {}
func (RevokeAPIToken) command() {}

// Principal returns the name, role and systems of a login or an API token. It does not check the token's expiry.
func (s *State) Principal(id string) (Person, bool) {
	if t, ok := s.APITokens.Get(id); ok {
		return Person{ID: id, Name: "token:" + t.Name, Role: t.Role, Systems: t.Systems, CopiesOf: t.CopiesOf, By: t.By, Since: t.Created}, true
	}
	return s.People.Get(id)
}

// roleRank orders roles by their rights. It is negative for an unknown role.
func roleRank(role string) int {
	return slices.Index([]string{RoleMetrics, RoleReader, RoleDeployer, RoleAdmin}, role)
}

func checkTokenWithinCreatorRights(s *State, tok APIToken) Result {
	maker, known := s.Principal(tok.Maker)
	parent, byToken := s.APITokens.Get(tok.Maker)
	foreign := func(system string) bool { return !maker.May(system) }
	switch {
	case tok.Maker == "":
	case !known:
		return refuse(ErrDenied, "the access of %s was revoked", tok.By)
	case roleRank(tok.Role) > roleRank(maker.Role):
		return refuse(ErrDenied, "%s is %s, and cannot give the role %s", maker.Name, maker.Role, tok.Role)
	case len(maker.Systems) > 0 && len(tok.Systems) == 0, slices.ContainsFunc(tok.Systems, foreign):
		return refuse(ErrDenied, "%s can give access to %s only", maker.Name, strings.Join(maker.Systems, ", "))
	case slices.ContainsFunc(tok.CopiesOf, func(system string) bool { return !maker.MayCopy(system) }):
		return refuse(ErrDenied, "%s may not make copies of %s, and so cannot give that right", maker.Name, strings.Join(tok.CopiesOf, ", "))
	case byToken && tok.Expires.After(parent.Expires):
		return refuse(ErrDenied, "%s expires at %s, and cannot make a token that lasts longer", maker.Name, parent.Expires.UTC().Format(time.RFC3339))
	}
	return Result{}
}

func (t *tx) createAPIToken(c CreateAPIToken) Result {
	tok := c.Token
	switch {
	case t.s.Version < thirdRelease:
		return refuse(ErrInvalid, "every node must be upgraded first")
	case t.s.APITokens.Has(tok.ID):
		return Result{} // the command was already applied
	case tok.ID == "" || roleRank(tok.Role) < 0:
		return refuse(ErrInvalid, "an API token needs an id and a role")
	}
	if r := checkTokenWithinCreatorRights(t.s, tok); r.Code != OK {
		return r
	}
	tok.Owner = t.s.People.At(tok.Maker).Name
	if parent, ok := t.s.APITokens.Get(tok.Maker); ok {
		tok.Owner = parent.Owner
	}
	// The clock of the node that made tok may be ahead, so a token that looks expired goes only if it is in the way.
	isExpired := func(old APIToken) bool { return !old.Expires.After(tok.Created) }
	tokens := withoutAPITokens(t.s.APITokens, func(old APIToken) bool {
		return isExpired(old) && (old.Name == tok.Name || t.s.Version < eighthRelease)
	})
	if checkRoomForAPIToken(tokens, tok).Code == ErrLimit {
		tokens = withoutAPITokens(tokens, isExpired)
	}
	if r := checkRoomForAPIToken(tokens, tok); r.Code != OK {
		return r
	}
	t.s.APITokens = tokens.Set(tok.ID, tok)
	return Result{}
}

func checkRoomForAPIToken(tokens Table[APIToken], tok APIToken) Result {
	owned := 0
	for _, old := range tokens.All() {
		if old.Name == tok.Name {
			return refuse(ErrConflict, "there is an API token called %s: revoke it, or choose another name", tok.Name)
		}
		if old.Owner == tok.Owner {
			owned++
		}
	}
	if tokens.Len() >= MaxAPITokens || tok.Maker != "" && owned >= MaxOwnAPITokens {
		return refuse(ErrLimit, "a cluster has at most %d API tokens, and a person %d: revoke some", MaxAPITokens, MaxOwnAPITokens)
	}
	return Result{}
}

func (t *tx) revokeAPIToken(c RevokeAPIToken) Result {
	t.s.APITokens = withoutAPITokens(t.s.APITokens, func(tok APIToken) bool { return t.s.StemsFrom(tok, c.ID) })
	return Result{}
}

// StemsFrom reports whether tok has the given id, or was created, directly or indirectly, with the token that has that id.
func (s *State) StemsFrom(tok APIToken, id string) bool {
	for range s.APITokens.Len() {
		if tok.ID == "" || tok.ID == id {
			return tok.ID != ""
		}
		tok = s.APITokens.At(tok.Maker)
	}
	return false
}

// MetricsTokens returns the metrics-only API tokens. They are kept when all tokens may have leaked, because workers can see them anyway.
func (s *State) MetricsTokens() Table[APIToken] {
	return withoutAPITokens(s.APITokens, func(tok APIToken) bool { return tok.Role != RoleMetrics })
}

func withoutAPITokens(tokens Table[APIToken], drop func(APIToken) bool) Table[APIToken] {
	for id, tok := range tokens.All() {
		if drop(tok) {
			tokens = tokens.Delete(id)
		}
	}
	return tokens
}
