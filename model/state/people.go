package state

import (
	"fmt"
	"slices"
	"strings"
	"time"
)

// Roles of people. Each role includes the rights of the roles below it.
const (
	RoleAdmin    = "admin"    // also changes the cluster's members
	RoleDeployer = "deployer" // changes what runs, and its data
	RoleReader   = "reader"   // has read access
)

// IsPersonRole reports whether a role is for people, not for nodes.
func IsPersonRole(role string) bool {
	return role == RoleAdmin || role == RoleDeployer || role == RoleReader
}

// Person is a key with which somebody operates the cluster from another machine. A person has a key for each machine.
type Person struct {
	ID      string    `cbor:"1,keyasint"` // derived from the key, like a node's id
	Name    string    `cbor:"2,keyasint"`
	Key     []byte    `cbor:"3,keyasint"` // Ed25519 public key
	Role    string    `cbor:"4,keyasint"`
	Systems []string  `cbor:"5,keyasint,omitempty"` // names and patterns of those that the person may read and deploy; nil = all
	By      string    `cbor:"6,keyasint"`           // the inviter
	Since   time.Time `cbor:"7,keyasint"`
	// CopiesOf are further systems of which the person may make anonymised copies. Since Version 25.
	CopiesOf []string `cbor:"8,keyasint,omitempty" json:",omitempty"`
}

// May reports whether the person's role applies to a system, or to all systems of a pattern.
func (p Person) May(system string) bool {
	return len(p.Systems) == 0 || slices.ContainsFunc(p.Systems, func(allowed string) bool {
		prefix, isPattern := strings.CutSuffix(allowed, "*")
		return allowed == system || isPattern && strings.HasPrefix(system, prefix)
	})
}

// MayCopy reports whether the person may make anonymised copies of a system.
func (p Person) MayCopy(system string) bool {
	return p.May(system) || slices.Contains(p.CopiesOf, system)
}

// ValidSystemPattern reports whether text is the name of a system, or the beginning of such names followed by an asterisk.
func ValidSystemPattern(text string) bool {
	prefix, isPattern := strings.CutSuffix(text, "*")
	return ValidSystem(text) || isPattern && prefix != "" && ValidSystem(prefix+"x")
}

// Enrol adds a person who presents a token. It is idempotent for each key.
type Enrol struct {
	Token string    `cbor:"1,keyasint"`
	Name  string    `cbor:"2,keyasint"`
	ID    string    `cbor:"3,keyasint"`
	Key   []byte    `cbor:"4,keyasint"`
	Proof []byte    `cbor:"5,keyasint"` // the token's signature of Text
	Now   time.Time `cbor:"6,keyasint"`
}

// Text returns the message that the token's holder signs. It binds the token to this one key.
func (c Enrol) Text() []byte {
	return fmt.Appendf(nil, "isonomia enrol %x %x %x", c.Token, c.Name, c.Key)
}

// RevokePerson deletes all keys of a person, the tokens that were issued for that person, and the person's API tokens.
type RevokePerson struct {
	Name string `cbor:"1,keyasint"`
}

func (Enrol) command()        {}
func (RevokePerson) command() {}

// CheckEnrol returns the answer for a person who is refused or already enrolled; otherwise a Result without a value.
// Members call it before they propose, so that unauthorized requests leave nothing in the log.
func CheckEnrol(s *State, c Enrol) Result {
	if p, in := s.People.Get(c.ID); in {
		return Result{Value: p.Role}
	}
	tok, r := goodToken(s, c.Token, nil, c.Text(), c.Proof, c.Now)
	switch {
	case r.Code != OK:
		return r
	case !IsPersonRole(tok.Role):
		return refuse(ErrInvalid, "the token is for machines: isonomia agent --join")
	case tok.Person != c.Name:
		return refuse(ErrInvalid, "the token is for %s, not for %s", tok.Person, c.Name)
	case s.People.Len() >= MaxPeople:
		return refuse(ErrLimit, "there are %d logins, the most there may be: revoke some", MaxPeople)
	}
	return Result{}
}

func (t *tx) enrol(c Enrol) Result {
	if r := CheckEnrol(t.s, c); r.Code != OK || r.Value != "" {
		return r
	}
	tok := t.s.Tokens.At(c.Token)
	tok.UsesLeft--
	t.s.Tokens = t.s.Tokens.Set(tok.ID, tok)
	t.s.People = t.s.People.Set(c.ID, Person{ID: c.ID, Name: c.Name, Key: c.Key, Role: tok.Role, Systems: tok.Systems, CopiesOf: tok.CopiesOf, By: tok.By, Since: c.Now})
	return Result{Value: tok.Role}
}

func (t *tx) revokePerson(c RevokePerson) Result {
	known := false
	for id, p := range t.s.People.All() {
		if p.Name == c.Name {
			t.s.People, known = t.s.People.Delete(id), true
		}
	}
	for id, tok := range t.s.Tokens.All() {
		if IsPersonRole(tok.Role) && tok.Person == c.Name {
			t.s.Tokens, known = t.s.Tokens.Delete(id), true
		}
	}
	if !known {
		return refuse(ErrUnknown, "nobody is called %q", c.Name)
	}
	t.s.APITokens = withoutAPITokens(t.s.APITokens, func(tok APIToken) bool { return tok.Owner == c.Name })
	return Result{}
}
