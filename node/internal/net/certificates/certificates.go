// Package certificates gets the certificates of the ingress, and brings them to the proxies. plan.CertificateCase decides.
// The leader obtains them (Lead), and every node installs those of the hosts that it serves (Run). See DESIGN.md.
package certificates

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"sync"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/locks"
	"github.com/isonomia-mesh/isonomia/internal/net/routing"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// Replica is this node's view of the log.
type Replica interface {
	Watch() (changed <-chan struct{}, stop func())
	Read(context.Context) (*state.State, error)
	Wait(ctx context.Context, index uint64) (*state.State, error)
}

// Config is what a Manager needs.
type Config struct {
	Node      string // id
	File      string // for the certificates and keys that this node serves
	AllowRoot bool   // a hook may run as root
	Log       *slog.Logger
	Emit      func(api.Event)
	Replica   Replica
	Known     func() *state.State                        // the newest committed State, also after a boot without a quorum
	Propose   func(context.Context, state.Command) error // returns once Known has the change
	Keys      func(state.Cluster) ([][]byte, error)      // of managers
	// Publish returns once this node's proxy uses the certificates.
	Publish func(context.Context, routing.Certificates) error
	// Listens reports whether this node's proxy has the port for HTTP.
	Listens func(context.Context) bool
	// AskInstall and AskKeys call Install and KeysFor on another node.
	AskInstall func(ctx context.Context, node string, index uint64) error
	AskKeys    func(ctx context.Context, node string, hosts []string) (map[string]routing.Certificate, error)
	// Dial reaches the hosts of the ingress from outside.
	Dial func(ctx context.Context, network, address string) (net.Conn, error)
}

// Manager has one node's part in the certificates.
type Manager struct {
	cfg         Config
	lagPatience time.Duration // tests shorten it

	registering sync.Mutex   // held while the account is made
	signing     sync.Mutex   // held while the local CA is made
	records     locks.ByName // a wildcard and its domain share a TXT record, which a simple hook overwrites

	installing sync.Mutex            // guards what follows
	unsaved    bool                  // held is newer than Config.File
	held       *held                 // nil until Config.File is read
	published  *routing.Certificates // nil: unknown
}

// New returns a Manager that does nothing before Run and Lead.
func New(cfg Config) *Manager { return &Manager{cfg: cfg, lagPatience: defaultLagPatience} }

// inputs are the parts of State that certificates depend on. Most entries of the log change none of them.
type inputs struct {
	systems         state.Table[state.System]
	certificates    state.Table[state.Certificate]
	secrets         state.Table[state.Secret]
	nodes           state.Table[state.Node]
	settings, local uint64
}

func inputsOf(s *state.State) inputs {
	return inputs{s.Systems, s.Certificates, s.Secrets, s.Nodes, s.Cluster.Issuers.Settings.Revision, s.Cluster.Issuers.Local.Revision}
}

// errInterrupted marks trouble of the cluster itself. The step is repeated, and does not count as a failed attempt.
var errInterrupted = errors.New("interrupted")

func (m *Manager) propose(ctx context.Context, c state.Command) error {
	if err := m.cfg.Propose(ctx, c); err != nil {
		return fmt.Errorf("%w: %w", errInterrupted, err)
	}
	return nil
}

func stamp(t time.Time) string { return t.UTC().Format(time.RFC3339) }
