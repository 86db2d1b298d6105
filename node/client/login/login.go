// Package login stores a person's credentials for a cluster, and connects to one of the cluster's managers.
//
//	DIR/person.key        the person's key, which never leaves the machine
//	DIR/login.json        the cluster's CA certificate, and the addresses and ids of its managers and some workers
//	DIR/contexts/NAME/    the same two files for each context but "default"
//	DIR/current-context   the name of the current one; "default" if it is missing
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
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/fxamacker/cbor/v2"

	"github.com/isonomia-mesh/isonomia/mesh"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
)

const (
	keyFile     = "person.key"
	loginFile   = "login.json"
	enterWithin = 20 * time.Second
)

// Login is a person's access to a cluster.
type Login struct {
	dir     string
	context string
	former  string // the context that was current until Enter, if another
	id      *mesh.Identity

	connecting sync.Mutex   // guards the next three; taken before mu
	manager    *managerConn // nil until the first request
	stopChecks context.CancelFunc
	further    []mesh.Endpoint

	connections atomic.Int32

	mu   sync.Mutex
	file storedLogin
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

// Open reads the login of the current context in dir.
func Open(dir string) (*Login, error) { return Contexts(dir).Open("") }

// request asks a member to admit a person. It is the join request of a node, with other fields set.
type request struct {
	Token  string `cbor:"1,keyasint"`
	Proof  []byte `cbor:"4,keyasint"`
	Person string `cbor:"5,keyasint"`
}

// Enter loads or creates a person's key, and uses the token to register it with the cluster. The login becomes the current
// context, under the name as if that is given. The logins of other clusters and people stay.
func (c Contexts) Enter(ctx context.Context, as, name, addr, token string) (*Login, error) {
	ctx, cancel := context.WithTimeout(ctx, enterWithin)
	defer cancel()
	tok, err := mesh.ParseToken(token)
	if err != nil {
		return nil, &api.Error{Code: api.CodeUsage, Message: "token: " + err.Error()}
	}
	if as, err = c.chooseContextName(as, name, addr, tok); err != nil {
		return nil, err
	}
	dir := c.contextDir(as)
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	l := &Login{dir: dir, context: as}
	if current := c.currentContextName(); current != as {
		l.former = current
	}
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
	if !l.file.hasSameCA(tok) {
		return nil, errors.New(addr + " cannot be trusted: its CA does not match the CA in the token")
	}
	l.file.Given = addr
	for i := range l.file.Managers { // the answer may come from a worker, so its ids are not trusted
		l.file.Managers[i].ID = ""
	}
	m, err := l.findManager(ctx, nil)
	if err != nil {
		return l, err
	}
	m.close()
	earlier, _ := readStoredLogin(dir) // there may be none
	l.mu.Lock()
	defer l.mu.Unlock()
	l.file = storedLogin{Entrance: m.entrance, Asked: time.Now().UTC(), Given: addr, Outside: earlier.Outside}
	if err := l.file.write(dir); err != nil {
		return l, err
	}
	return l, c.Use(as)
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
		Hint: cmp.Or(mesh.Hint(err), "The UDP port of a node, 7878 by default, must be reachable from this computer.")}
}

// Client returns an API client that authenticates as this person.
func (l *Login) Client() *api.Client { return api.NewClientOver(l.String(), l.dialCurrentManager) }

func (l *Login) String() string { return fmt.Sprintf("%s's login in %s", l.Person().Name, l.dir) }

// Person returns the person's name, role and systems, and the cluster's entry points.
func (l *Login) Person() api.Entrance { return l.known().Entrance }

// Context returns the name of the login.
func (l *Login) Context() string { return l.context }

// Switched tells a person that Enter has changed the current context; "" if it has not.
func (l *Login) Switched() string {
	if l.former == "" {
		return ""
	}
	return fmt.Sprintf("the current context is now %s. Your former login is kept; to switch back: isonomia context use %s", l.context, l.former)
}

func (l *Login) known() storedLogin {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.file
}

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
	return &api.Error{Code: api.CodeDenied, Message: fmt.Sprintf("the cluster refuses the login of %s: the access was revoked", l.Person().Name),
		Hint: fmt.Sprintf("Ask an admin for a new token: isonomia people invite %s. If nobody has revoked your access, the manager may have outdated information: try again.", l.Person().Name)}
}

// accept returns nil if the certificate belongs to a manager: a known one, or one that the CA certifies. A worker's
// answers cannot be trusted.
func (l *Login) accept(chain []*x509.Certificate) error {
	if len(chain) == 0 {
		return mesh.ErrUnauthorized
	}
	known := l.known()
	if known.hasManager(idOf(chain[0])) {
		return nil
	}
	ca, err := x509.ParseCertificate(known.CA)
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
		return fmt.Errorf("%w: the node is a worker, not a manager", mesh.ErrUnauthorized)
	}
	return nil
}

func idOf(cert *x509.Certificate) string {
	key, _ := cert.PublicKey.(ed25519.PublicKey)
	return mesh.NodeID(key)
}

// Split reads NAME@HOST:PORT; the port may be left out.
func Split(at string) (name, addr string, err error) {
	name, addr, _ = strings.Cut(at, "@")
	if name == "" || addr == "" {
		return "", "", &api.Error{Code: api.CodeUsage, Message: fmt.Sprintf("%q is not NAME@HOST:PORT", at)}
	}
	return name, withPort(addr), nil
}

func withPort(addr string) string {
	if _, _, err := net.SplitHostPort(addr); err != nil {
		return net.JoinHostPort(strings.Trim(addr, "[]"), "7878")
	}
	return addr
}
