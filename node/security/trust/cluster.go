// Package trust decides which peers are members, and maintains this node's credentials: its certificate, the gossip
// keys, and on raft servers the CA's key. It also replaces the keys that a removed node knew.
package trust

import (
	"crypto/ed25519"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"sync"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/durable"
	"github.com/isonomia-mesh/isonomia/mesh"
)

// File is cluster.json: what a node must know of its cluster before it can speak with other nodes. Its mode is
// 0600, and it is replaced as a whole. A data directory without it belongs to no cluster.
type File struct {
	Version    int      `json:"version"` // 1
	ID         string   `json:"id"`
	Name       string   `json:"name"`                 // of this node
	CA         []byte   `json:"ca"`                   // certificate, DER
	FormerCAs  []string `json:"former_cas,omitempty"` // fingerprints of earlier CAs, which tokens in configuration files may still name
	Leaf       []byte   `json:"leaf"`                 // this node's certificate, DER
	GossipKeys [][]byte `json:"gossip_keys"`
	Join       []string `json:"join,omitempty"` // addresses as the operator gave them
	Init       []byte   `json:"init,omitempty"` // of a bootstrap that is not in the log yet: the Init command's parts
	// Roles is set once all members run a release that writes the role, manager or worker, into certificates.
	Roles   bool      `json:"roles,omitempty"`
	Created time.Time `json:"created"`
}

// Cluster decides whether a peer is a member. Every handshake asks it, so it has everything in memory.
type Cluster struct {
	path    string
	write   sync.Mutex // held while the file is written: handshakes do not wait for the disk
	mu      sync.Mutex // guards what follows
	file    File
	ca      *x509.Certificate // of file
	roots   authority
	look    func(id string) Known // never nil
	shunned map[string]time.Time  // by node: until when it is refused, see Shun
}

// authority is the CA of State, which signs new members. This node's own certificate may be of a former one for a moment.
type authority struct {
	der  []byte
	cert *x509.Certificate // nil = State has not come yet
}

// Know sets the function that looks up members.
func (t *Cluster) Know(look func(id string) Known) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.look = look
}

// ErrNone says that a data directory belongs to no cluster.
var ErrNone = errors.New("the data directory belongs to no cluster")

// NodeName matches valid node names.
var NodeName = sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(`^[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?$`) })

// Load reads cluster.json; ErrNone when there is none.
func Load(path string) (*Cluster, error) {
	b, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, ErrNone
	}
	if err != nil {
		return nil, fmt.Errorf("read cluster file: %w", err)
	}
	var f File
	if err := json.Unmarshal(b, &f); err != nil {
		return nil, fmt.Errorf("cluster file %s is damaged: %w", path, err)
	}
	if f.Version != 1 {
		return nil, fmt.Errorf("cluster file %s is of version %d; this binary knows version 1", path, f.Version)
	}
	if err := f.check(); err != nil {
		return nil, fmt.Errorf("cluster file %s is damaged: %w", path, err)
	}
	return read(path, f)
}

// Write makes cluster.json.
func Write(path string, f File) (*Cluster, error) {
	t, err := read(path, f)
	if err != nil {
		return nil, err
	}
	return t, t.Change(func(*File) {})
}

func read(path string, f File) (*Cluster, error) {
	ca, err := x509.ParseCertificate(f.CA)
	if err != nil {
		return nil, fmt.Errorf("cluster file %s: the CA's certificate is damaged: %w", path, err)
	}
	return &Cluster{path: path, file: f, ca: ca, look: func(string) Known { return Known{} }}, nil
}

// check refuses a file with which the agent would fail later, when the reason is harder to see.
func (f File) check() error {
	if len(f.ID) < 8 || !NodeName().MatchString(f.Name) {
		return errors.New("the cluster id or the node id is missing")
	}
	if len(f.GossipKeys) == 0 || slices.ContainsFunc(f.GossipKeys, func(k []byte) bool { return len(k) != gossipKeySize }) {
		return errors.New("its gossip keys are missing or incomplete")
	}
	if _, err := renewalDue(f.Leaf, time.Now()); err != nil {
		return err
	}
	return nil
}

// HeldBy returns an error unless the file was written for the node with that identity.
func (t *Cluster) HeldBy(id *mesh.Identity) error {
	leaf, err := x509.ParseCertificate(t.file.Leaf)
	if err != nil {
		return fmt.Errorf("cluster file %s is damaged: %w", t.path, err)
	}
	named, err := mesh.VerifyNode(leaf, []*x509.Certificate{t.ca}, time.Time{}) // expiry is not checked: Renew replaces an expired certificate
	if err != nil {
		return fmt.Errorf("cluster file %s: %w", t.path, err)
	}
	if named != id.ID {
		return fmt.Errorf("%s was made for node %.8s, but node.key beside it is that of %.8s: the data directory mixes files from two nodes", t.path, named, id.ID)
	}
	return nil
}

// Rejoin adds new addresses of members. It needs no token, but a given one must be of the same cluster.
func (t *Cluster) Rejoin(addrs []string, token string) error {
	if token != "" {
		tok, err := mesh.ParseToken(token)
		if err != nil {
			return fmt.Errorf("token: %w", err)
		}
		if tok.CAFingerprint != t.Fingerprint() && !slices.Contains(t.Get().FormerCAs, tok.CAFingerprint) {
			return fmt.Errorf("the data directory %s belongs to cluster %.8s and the token to another: use another directory (--data) to join that one", filepath.Dir(t.path), t.file.ID)
		}
	}
	return t.Change(func(f *File) { f.Join = addrs })
}

// Change edits the file and makes it durable.
func (t *Cluster) Change(edit func(*File)) error {
	t.write.Lock()
	defer t.write.Unlock()
	t.mu.Lock()
	edit(&t.file)
	text, err := json.MarshalIndent(t.file, "", "  ")
	t.mu.Unlock()
	if err != nil {
		return fmt.Errorf("write cluster file: %w", err)
	}
	return durable.WriteFile(t.path, text, 0o600)
}

// Get returns the content of the file.
func (t *Cluster) Get() File {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.file
}

// Fingerprint names the CA of this node's certificate, as tokens do.
func (t *Cluster) Fingerprint() string {
	t.mu.Lock()
	defer t.mu.Unlock()
	return (&mesh.CA{Cert: t.ca}).Fingerprint()
}

// certified replaces this node's certificate, and the CA's if the cluster has a new one. It refuses a certificate that
// the CA did not sign.
func (t *Cluster) certified(leaf, authority []byte) error {
	ca, err := x509.ParseCertificate(authority)
	if err != nil {
		return fmt.Errorf("the CA's certificate: %w", err)
	}
	cert, err := x509.ParseCertificate(leaf)
	if err != nil {
		return fmt.Errorf("the leader returned an invalid certificate: %w", err)
	}
	if _, err := mesh.VerifyNode(cert, []*x509.Certificate{ca}, time.Now()); err != nil {
		return err
	}
	return t.Change(func(f *File) {
		if !t.ca.Equal(ca) {
			f.FormerCAs = append(slices.Clip(f.FormerCAs), (&mesh.CA{Cert: t.ca}).Fingerprint())
		}
		f.Leaf, f.CA, t.ca = leaf, authority, ca
	})
}

// Chain returns the certificates that this node presents.
func (t *Cluster) Chain() ([][]byte, error) {
	f := t.Get()
	return [][]byte{f.Leaf, f.CA}, nil
}

// setAuthority sets the CA that must have signed the certificates of peers whose keys this node does not know.
func (t *Cluster) setAuthority(der []byte) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(der) == 0 || slices.Equal(der, t.roots.der) {
		return
	}
	if cert, err := x509.ParseCertificate(der); err == nil {
		t.roots = authority{der, cert}
	}
}

// Shun refuses a node until the given time. Voters use it to depose a leader that is being removed.
func (t *Cluster) Shun(id string, until time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	shunned := map[string]time.Time{id: until}
	for other, end := range t.shunned {
		if other != id && time.Now().Before(end) {
			shunned[other] = end
		}
	}
	t.shunned = shunned
}

// Barred returns an error if a node was removed or is shunned.
func (t *Cluster) Barred(id string) error {
	t.mu.Lock()
	shunned, look := t.shunned[id], t.look
	t.mu.Unlock()
	switch {
	case time.Now().Before(shunned):
		return fmt.Errorf("node %.8s is being removed", id)
	case look(id).Removed:
		return fmt.Errorf("node %.8s was removed", id)
	}
	return nil
}

// Accept returns nil for a peer whose key is in State or whose certificate is of the CA, unless the node was removed.
func (t *Cluster) Accept(pub ed25519.PublicKey, chain []*x509.Certificate) error {
	id := mesh.NodeID(pub)
	if err := t.Barred(id); err != nil {
		return err
	}
	t.mu.Lock()
	look, ca := t.look, t.ca
	if t.roots.cert != nil {
		ca = t.roots.cert
	}
	t.mu.Unlock()
	if key := look(id).Key; key != nil && pub.Equal(ed25519.PublicKey(key)) {
		return nil
	}
	if len(chain) == 0 {
		return fmt.Errorf("node %.8s is unknown to this node and presented no certificate", id)
	}
	named, err := mesh.VerifyNode(chain[0], []*x509.Certificate{ca}, time.Now())
	if err != nil {
		return err
	}
	if named != id {
		return fmt.Errorf("the certificate names node %.8s, but the key is that of %.8s", named, id)
	}
	return nil
}

// Manager returns nil if a connection leads to a manager. State decides, or the certificate if State does not know the node yet.
func (t *Cluster) Manager(c net.Conn) error {
	peer, ok := c.(interface {
		PeerID() string
		Leaf() *x509.Certificate
	})
	if !ok {
		return errors.New("the node at the other end of the connection cannot be identified")
	}
	t.mu.Lock()
	look, roles := t.look, t.file.Roles
	t.mu.Unlock()
	if k := look(peer.PeerID()); k.Manager || k.Key == nil && (!roles || mesh.IsManager(peer.Leaf())) {
		return nil
	}
	return fmt.Errorf("node %.8s is not a manager", peer.PeerID())
}

// Managers returns a listener that accepts streams of managers only.
func (t *Cluster) Managers(l net.Listener) net.Listener { return managers{l, t} }

type managers struct {
	net.Listener
	of *Cluster
}

func (m managers) Accept() (net.Conn, error) {
	for {
		c, err := m.Listener.Accept()
		if err != nil || m.of.Manager(c) == nil {
			return c, err
		}
		_ = c.Close()
	}
}

// learnRoles records permanently that all members write roles into certificates.
func (t *Cluster) learnRoles() error {
	if t.Get().Roles {
		return nil
	}
	return t.Change(func(f *File) { f.Roles = true })
}
