// Package certificates obtains the TLS certificates of the ingress and installs them in the proxies. The leader obtains them (Lead), and every node
// installs the certificates of the hosts that it serves (Run). plan.CertificateCase makes the decisions. See DESIGN.md.
package certificates

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"github.com/isonomia-mesh/isonomia/activate/net/routing"
	"github.com/isonomia-mesh/isonomia/internal/locks"
	"github.com/isonomia-mesh/isonomia/model/certs"
	"github.com/isonomia-mesh/isonomia/model/rights"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// Replica is this node's copy of the replicated cluster State.
type Replica interface {
	Watch() (changed <-chan struct{}, stop func())
	Read(context.Context) (*state.State, error)
	Wait(ctx context.Context, index uint64) (*state.State, error)
}

// Config holds the settings and dependencies of a Manager.
type Config struct {
	Node    string        // this node's id
	File    string        // path of the file that stores the certificates and keys that this node serves
	Allowed rights.Source // says whether a DNS hook may run as root
	Log     *slog.Logger
	Emit    func(api.Event)
	Replica Replica
	Known   func() *state.State                        // returns the newest committed State, even after a boot without a quorum
	Propose func(context.Context, state.Command) error // commits a command, and returns once Known shows the change
	Keys    func(state.Cluster) ([][]byte, error)      // returns the managers' encryption keys
	// Publish returns once this node's proxy uses the certificates.
	Publish func(context.Context, routing.Certificates) error
	// Listens reports whether this node's proxy listens on the HTTP port.
	Listens func(context.Context) bool
	// AskInstall and AskKeys are RPCs that call Manager.Install and Manager.KeysFor on another node.
	AskInstall func(ctx context.Context, node string, index uint64) error
	AskKeys    func(ctx context.Context, node string, hosts []string) (map[string]routing.Certificate, error)
	// ReadApprovals passes the approvals of this node's proxy to handle until ctx ends. AskApprove calls Manager.Approve on the leader.
	ReadApprovals func(ctx context.Context, handle func(routing.Approval)) error
	AskApprove    func(context.Context, routing.Approval) error
	// Dial connects to an ingress host name the way an outside client would.
	Dial func(ctx context.Context, network, address string) (net.Conn, error)
}

// Manager installs certificates on one node, and also obtains them while that node is the leader.
type Manager struct {
	cfg        Config
	lagTimeout time.Duration // how long to retry while the CA's database replicas lag; only tests change it

	registering sync.Mutex   // held while the ACME account is registered or updated
	signing     sync.Mutex   // held while the local CA is created or renewed
	txtLocks    locks.ByName // one lock per TXT record: a wildcard and its domain share a record, which a simple DNS hook overwrites

	approvedOrders *rate.Limiter // rations the orders for approved hosts
	approvalFaults rate.Sometimes

	installing sync.Mutex             // guards the fields below
	unsaved    bool                   // the installed certificates have not been written to Config.File yet
	installed  *installedCertificates // nil until Config.File is read
	published  *routing.Certificates  // the certificates that the proxy last received; nil if unknown
}

// New returns a Manager, which stays idle until Run or Lead is called.
func New(cfg Config) *Manager {
	return &Manager{cfg: cfg, lagTimeout: defaultCALagTimeout, approvalFaults: rate.Sometimes{Interval: approvalFaultInterval},
		approvedOrders: rate.NewLimiter(rate.Every(certs.ApprovedOrderInterval), certs.ApprovedOrderBurst)}
}

// certificateStateInputs are the parts of State that certificates depend on. Most log entries change none of them.
type certificateStateInputs struct {
	systems         state.Table[state.System]
	certificates    state.Table[state.Certificate]
	secrets         state.Table[state.Secret]
	nodes           state.Table[state.Node]
	previews        state.Table[state.Preview]
	settings, local uint64
}

func stateInputsOf(s *state.State) certificateStateInputs {
	return certificateStateInputs{s.Systems, s.Certificates, s.Secrets, s.Nodes, s.Previews, s.Cluster.Issuers.Settings.Revision, s.Cluster.Issuers.Local.Revision}
}

// errStepInterrupted marks a failure of the cluster rather than of the CA. The step is retried, and does not count as a failed attempt.
var errStepInterrupted = errors.New("interrupted")

func (m *Manager) propose(ctx context.Context, c state.Command) error {
	if err := m.cfg.Propose(ctx, c); err != nil {
		return fmt.Errorf("%w: %w", errStepInterrupted, err)
	}
	return nil
}

func formatTime(t time.Time) string { return t.UTC().Format(time.RFC3339) }
