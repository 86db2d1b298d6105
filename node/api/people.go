package api

import (
	"context"
	"net/http"
	"net/url"
	"time"
)

// MaxEntries bounds the managers, and the workers, in an Entrance.
const MaxEntries = 16

// Entrance is the answer of GET /v1/entrance: how to reach the cluster's managers, and the caller's role.
type Entrance struct {
	Cluster  string   `json:"cluster"`
	CA       []byte   `json:"ca"` // certificate, DER
	Managers []Entry  `json:"managers"`
	Workers  []Entry  `json:"workers,omitempty"` // they carry a person's connection to a manager
	Name     string   `json:"name"`              // "" for any other caller
	Role     string   `json:"role"`              // admin|deployer|reader
	Systems  []string `json:"systems,omitempty"`
	Caller   *Caller  `json:"caller,omitempty"`
}

// Caller says who has sent a request, and what they may do through the node that answers.
type Caller struct {
	Name       string     `json:"name"`              // as in the audit log
	Role       string     `json:"role"`              // admin|deployer|reader; a user of a node has the role with the same rights
	Systems    []string   `json:"systems,omitempty"` // that the caller may see; absent: all
	MayDeploy  bool       `json:"may_deploy"`        // in those systems: also restart, scale, rollback, snapshot, restore
	MayOperate bool       `json:"may_operate"`       // nodes, people, backups, the audit log
	Expires    *time.Time `json:"expires,omitempty"` // of an API token
}

// Entry is a node through which people reach the cluster.
type Entry struct {
	ID      string `json:"id"` // of its key
	Address string `json:"address"`
}

// Person is a row of GET /v1/people: a login, or an invitation that nobody has used. DELETE /v1/people/{name} revokes all of a person.
type Person struct {
	ID        string     `json:"id,omitempty"` // of the key; absent for an invitation
	Name      string     `json:"name"`
	Role      string     `json:"role"`
	Systems   []string   `json:"systems,omitempty"` // absent: all
	InvitedBy string     `json:"invited_by"`
	Since     *time.Time `json:"since,omitempty"`
	Expires   *time.Time `json:"expires,omitempty"` // of an invitation
	// CopiesOf are further systems, of which only anonymised copies may be made.
	CopiesOf []string `json:"copies_of,omitempty"`
}

// Invitation is the body of POST /v1/people. The answer is TokenCreated: the token is for one login.
type Invitation struct {
	Name    string        `json:"name"`
	Role    string        `json:"role"` // default reader
	Systems []string      `json:"systems,omitempty"`
	TTL     time.Duration `json:"ttl"` // nanoseconds, default one hour
	// CopiesOf are further systems, of which only anonymised copies may be made.
	CopiesOf []string `json:"copies_of,omitempty"`
}

// Entrance returns the managers' addresses, for later connections.
func (c *Client) Entrance(ctx context.Context) (Entrance, error) {
	return call[Entrance](ctx, c, queryTimeout, http.MethodGet, "/v1/entrance", nil)
}

// People lists logins and open invitations.
func (c *Client) People(ctx context.Context) ([]Person, error) {
	return call[[]Person](ctx, c, queryTimeout, http.MethodGet, "/v1/people", nil)
}

// Invite makes a token with which somebody logs in.
func (c *Client) Invite(ctx context.Context, req Invitation) (TokenCreated, error) {
	return call[TokenCreated](ctx, c, changeTimeout, http.MethodPost, "/v1/people", req)
}

// Revocation is the answer of DELETE /v1/people/NAME and DELETE /v1/api-tokens/NAME.
type Revocation struct {
	Name      string   `json:"name"`
	APITokens []string `json:"api_tokens"` // the names of all API tokens that have ended
}

// RevokePerson revokes a person's access. The error has CodeNotFound if no person has that name.
func (c *Client) RevokePerson(ctx context.Context, name string) error {
	_, err := c.RevokePersonAndList(ctx, name)
	return err
}

// RevokePersonAndList is like RevokePerson, and also returns the person's API tokens, which have ended.
func (c *Client) RevokePersonAndList(ctx context.Context, name string) (Revocation, error) {
	return call[Revocation](ctx, c, changeTimeout, http.MethodDelete, "/v1/people/"+url.PathEscape(name), nil)
}

// ConcernsAskedNode reports whether a path means the very node that gets the request, so that no other can stand in for it.
func ConcernsAskedNode(path string) bool {
	switch path {
	case "/v1/version", "/v1/profile", "/v1/recover", "/v1/recover/site", "/v1/reconstruct":
		return true
	}
	return false
}
