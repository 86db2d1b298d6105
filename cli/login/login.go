// Package login stores a person's credentials for a cluster, and connects to one of the cluster's managers.
//
//	DIR/person.key   the person's key, which never leaves the machine
//	DIR/login.json   the cluster's CA certificate, and the addresses and ids of its managers and some workers
package login

import (
	"cmp"
	"context"
	"crypto/ed25519"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/fxamacker/cbor/v2"

	"github.com/isonomia-mesh/isonomia/internal/durable"
	"github.com/isonomia-mesh/isonomia/mesh"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
)

const (
	keyFile     = "person.key"
	loginFile   = "login.json"
	freshFor    = time.Hour // after this the list of managers is refreshed
	enterWithin = 20 * time.Second
)

// Login is a person's access to a cluster.
type Login struct {
	dir  string
	id   *mesh.Identity
	file file

	mu    sync.Mutex
	visit *mesh.Visit // nil until the first request
}

type file struct {
	api.Entrance
	Asked time.Time `json:"asked"`
	// Given is the address that the person logged in at. It may be the only one that they can reach.
	Given string `json:"given,omitempty"`
}

// endpoints returns where to try, in order. The given address comes early, so that a person who needs it does not wait for
// every manager.
func (f file) endpoints() (endpoints []mesh.Endpoint) {
	for _, m := range f.Managers {
		endpoints = append(endpoints, mesh.Endpoint{Address: m.Address})
	}
	isGiven := func(e api.Entry) bool { return e.Address == f.Given }
	direct, carried := mesh.Endpoint{Address: f.Given}, mesh.Endpoint{Address: f.Given, Carried: true}
	switch second := min(1, len(endpoints)); {
	case f.Given == "" || slices.ContainsFunc(f.Managers, isGiven):
	case slices.ContainsFunc(f.Workers, isGiven):
		endpoints = slices.Insert(endpoints, second, carried)
	default: // a name or a public address, of either kind of node
		endpoints = slices.Insert(endpoints, second, carried, direct)
	}
	for _, w := range f.Workers {
		if !isGiven(w) {
			endpoints = append(endpoints, mesh.Endpoint{Address: w.Address, Carried: true})
		}
	}
	return endpoints
}

// Dir returns the default directory of a user's login.
func Dir(getenv func(string) string) string {
	base := getenv("XDG_CONFIG_HOME")
	if base == "" && runtime.GOOS == "windows" {
		base = getenv("AppData")
	}
	if base == "" {
		base = filepath.Join(getenv("HOME"), ".config")
	}
	return filepath.Join(base, "isonomia")
}

// Open reads the login that is stored in dir.
func Open(dir string) (*Login, error) {
	l := &Login{dir: dir}
	b, err := os.ReadFile(filepath.Join(dir, loginFile))
	if err != nil {
		return nil, err
	}
	if err := json.Unmarshal(b, &l.file); err != nil {
		return nil, fmt.Errorf("%s is damaged: %w; log in again", filepath.Join(dir, loginFile), err)
	}
	l.id, err = mesh.LoadIdentityFile(filepath.Join(dir, keyFile))
	return l, err
}

// request asks a member to admit a person. It is the join request of a node, with other fields set.
type request struct {
	Token  string `cbor:"1,keyasint"`
	Proof  []byte `cbor:"4,keyasint"`
	Person string `cbor:"5,keyasint"`
}

// Enter loads or creates a person's key, and uses the token to register it with the cluster. The new login replaces any earlier one in dir.
func Enter(ctx context.Context, dir, name, addr, token string) (*Login, error) {
	ctx, cancel := context.WithTimeout(ctx, enterWithin)
	defer cancel()
	tok, err := mesh.ParseToken(token)
	if err != nil {
		return nil, &api.Error{Code: api.CodeUsage, Message: "token: " + err.Error()}
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	l := &Login{dir: dir}
	if l.id, err = mesh.LoadIdentityFile(filepath.Join(dir, keyFile)); err != nil {
		return nil, err
	}
	text := state.Enrol{Token: tok.ID, Name: name, Key: l.id.Public()}.Text()
	ask, err := cbor.Marshal(request{Token: tok.ID, Proof: ed25519.Sign(tok.Key(), text), Person: name})
	if err != nil {
		return nil, err
	}
	answer, err := mesh.Join(ctx, addr, l.id, tok.CAFingerprint, ask)
	if err != nil {
		return nil, explain(err, addr)
	}
	if err := json.Unmarshal(answer, &l.file.Entrance); err != nil {
		return nil, fmt.Errorf("decode the answer of %s: %w", addr, err)
	}
	ca, err := x509.ParseCertificate(l.file.CA)
	if err != nil || (&mesh.CA{Cert: ca}).Fingerprint() != tok.CAFingerprint {
		return nil, errors.New(addr + " cannot be trusted: its CA is not the one that the token names")
	}
	l.file.Given = addr
	for i := range l.file.Managers { // the answer may come from a worker, so its ids are not trusted
		l.file.Managers[i].ID = ""
	}
	return l, l.refresh(ctx)
}

func explain(err error, addr string) error {
	refused := (*mesh.Refused)(nil)
	switch {
	case errors.As(err, &refused):
		return &api.Error{Code: api.CodeDenied, Message: "not let in: " + refused.Message}
	case errors.Is(err, mesh.ErrWrongCluster):
		return &api.Error{Code: api.CodeConflict, Message: addr + " does not belong to the token's cluster, or the CA was replaced after the token was made", Hint: "Ask for a new token: isonomia people invite NAME."}
	}
	return &api.Error{Code: api.CodeUnreachable, Message: strings.ReplaceAll(err.Error(), "\n", "; "),
		Hint: cmp.Or(mesh.Hint(err), "The UDP port of a node, 7878 by default, has to be reachable.")}
}

// Client returns an API client that authenticates as this person.
func (l *Login) Client() *api.Client { return api.NewClientOver(l.String(), l.dial) }

func (l *Login) String() string { return fmt.Sprintf("%s's login in %s", l.file.Name, l.dir) }

// Person returns the person's name, role and systems, and the cluster's entry points.
func (l *Login) Person() api.Entrance {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.file.Entrance
}

// dial opens a connection to the manager that answered last, or to another one.
func (l *Login) dial(ctx context.Context) (net.Conn, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if time.Since(l.file.Asked) > freshFor && !l.file.Asked.IsZero() {
		l.file.Asked = time.Now()
		go l.refreshLater(l.file)
	}
	if l.visit != nil {
		if c, err := l.visit.Dial(ctx); err == nil {
			return l.heard(c), nil
		}
		_ = l.visit.Close()
		l.visit = nil
	}
	v, err := mesh.CallVia(ctx, l.file.endpoints(), l.id, l.accept)
	if errors.Is(err, mesh.ErrUnknownPerson) && !errors.Is(err, mesh.ErrWrongCluster) {
		return nil, l.explain(mesh.ErrUnauthorized)
	}
	if err != nil {
		return nil, explain(err, "the cluster")
	}
	l.visit = v
	c, err := v.Dial(ctx)
	if err != nil {
		return nil, l.explain(err)
	}
	return l.heard(c), nil
}

// heard wraps c so that a refusal by the manager becomes a readable error. A refusal shows only after the first request.
func (l *Login) heard(c net.Conn) net.Conn { return heard{c, l} }

type heard struct {
	net.Conn
	login *Login
}

func (h heard) Read(b []byte) (int, error) {
	n, err := h.Conn.Read(b)
	return n, h.login.explain(err)
}

func (h heard) Write(b []byte) (int, error) {
	n, err := h.Conn.Write(b)
	return n, h.login.explain(err)
}

func (l *Login) explain(err error) error {
	if !errors.Is(err, mesh.ErrUnauthorized) {
		return err
	}
	return &api.Error{Code: api.CodeDenied, Message: fmt.Sprintf("the cluster does not let %s in: the access was revoked", l.file.Name),
		Hint: fmt.Sprintf("Ask an admin for a new token: isonomia people invite %s. If nobody has revoked it, a manager may just be starting: try again.", l.file.Name)}
}

// accept returns nil if the certificate belongs to a manager: a known one, or one that the CA certifies. A worker's
// answers cannot be trusted.
func (l *Login) accept(chain []*x509.Certificate) error {
	if len(chain) == 0 {
		return mesh.ErrUnauthorized
	}
	key, _ := chain[0].PublicKey.(ed25519.PublicKey)
	id := mesh.NodeID(key)
	if slices.ContainsFunc(l.file.Managers, func(m api.Entry) bool { return m.ID == id }) {
		return nil
	}
	ca, err := x509.ParseCertificate(l.file.CA)
	if err != nil {
		return fmt.Errorf("the CA's certificate in %s: %w", l.dir, err)
	}
	if _, err := mesh.VerifyNode(chain[0], []*x509.Certificate{ca}, time.Now()); err != nil {
		if invalid := (x509.CertificateInvalidError{}); errors.As(err, &invalid) && invalid.Reason == x509.Expired {
			return err // a clock is wrong, and a new token would not help
		}
		return fmt.Errorf("%w: %w", mesh.ErrWrongCluster, err)
	}
	if !mesh.IsManager(chain[0]) {
		return fmt.Errorf("%w: it is a worker", mesh.ErrUnauthorized)
	}
	return nil
}

// refresh fetches the current list of managers from a manager, and stores it.
func (l *Login) refresh(ctx context.Context) error {
	c := l.Client()
	defer c.Close()
	e, err := c.Entrance(ctx)
	if err != nil {
		return err
	}
	l.file = file{e, time.Now().UTC(), l.file.Given}
	b, err := json.MarshalIndent(l.file, "", "  ")
	if err != nil {
		return err
	}
	return durable.WriteFile(filepath.Join(l.dir, loginFile), b, 0o600)
}

// refreshLater runs refresh on a separate connection. If it fails, the next command tries again.
func (l *Login) refreshLater(known file) {
	ctx, cancel := context.WithTimeout(context.Background(), enterWithin)
	defer cancel()
	again := &Login{dir: l.dir, id: l.id, file: known}
	defer again.Close()
	if again.refresh(ctx) == nil { // isonomia ui may outlast the managers that it began with
		l.mu.Lock()
		defer l.mu.Unlock()
		l.file.Managers, l.file.Workers, l.file.CA = again.file.Managers, again.file.Workers, again.file.CA
	}
}

// Close ends the connection.
func (l *Login) Close() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.visit != nil {
		_ = l.visit.Close()
		l.visit = nil
	}
}

// Split reads NAME@HOST:PORT; the port may be left out.
func Split(at string) (name, addr string, err error) {
	for i := range at {
		if at[i] == '@' {
			name, addr = at[:i], at[i+1:]
			break
		}
	}
	if name == "" || addr == "" {
		return "", "", &api.Error{Code: api.CodeUsage, Message: fmt.Sprintf("%q is not NAME@HOST:PORT", at)}
	}
	if _, _, err := net.SplitHostPort(addr); err != nil {
		addr = net.JoinHostPort(strings.Trim(addr, "[]"), "7878")
	}
	return name, addr, nil
}
