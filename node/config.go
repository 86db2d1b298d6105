package node

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/text/textfile"
	"github.com/isonomia-mesh/isonomia/internal/version"
	"github.com/isonomia-mesh/isonomia/model/config/syntax"
	"github.com/isonomia-mesh/isonomia/model/rights"
	"github.com/isonomia-mesh/isonomia/node/journal"
	"github.com/isonomia-mesh/isonomia/node/locate"
	"github.com/isonomia-mesh/isonomia/node/rebuild"
	"github.com/isonomia-mesh/isonomia/node/security/access"
	"github.com/isonomia-mesh/isonomia/node/security/trust"
	"github.com/isonomia-mesh/isonomia/node/server"
)

// Version is the version of this binary. The build sets it.
var Version = version.Unset

func init() { Version = version.Of(Version) }

// Config has an operator's choices. The zero value of a field means its default.
type Config struct {
	Dir        string            // data directory; must be given
	Bind       string            // host:port of the mesh's UDP socket; default 0.0.0.0:7878
	Advertise  string            // host:port told to others; default: the bind host, or the address of the default route
	Name       string            // default: the host name
	Bootstrap  bool              // make a new cluster
	CertLife   time.Duration     // with Bootstrap: how long the certificates of its nodes live; default mesh.LeafLife
	Join       []string          // addresses of members
	Token      string            // for joining
	Attributes map[string]string // zone and other facts
	Allowed    rights.Allowed    // extra rights that services may get on this node
	LogFormat  string            // text (default) or json
	ServiceLog ServiceLog        // how much output of services is kept
	HTTPS      server.HTTPS      // the listener for browsers and programs; default: none
	Ingress    IngressPorts      // default: 80 and 443
	Rejoin     bool              // come back after having left
	// StopServices stops the services and the keeper when the agent exits.
	StopServices bool
	// BackWithin is how long a stopped agent may stay away while its services keep running. With 0, its exit counts as
	// the node's failure.
	BackWithin time.Duration
	Log        *slog.Logger // default: to standard error
	// IngressAddress is the only IP address on which ingresses are served; default: all.
	IngressAddress string
	// CloseNodePorts keeps containers from the ports of the machine's own programs, except through host-gateway. If it is nil, they are
	// closed while the machine has an active firewall.
	CloseNodePorts *bool

	// CheckImages asks registries for newer images when the dashboard requests that. It is optional.
	CheckImages server.ImageChecker

	namedAfterHost bool // Name was not given
}

// DefaultDir returns where an agent keeps its data by default: /var/lib/isonomia for root, else below the user's state
// directory.
func DefaultDir() string {
	return locate.DataDir()
}

// configFile is the HCL form of Config.
type configFile struct {
	Data              string            `hcl:"data,optional"`
	Bind              string            `hcl:"bind,optional"`
	Advertise         string            `hcl:"advertise,optional"`
	Name              string            `hcl:"name,optional"`
	Join              []string          `hcl:"join,optional"`
	TokenFile         string            `hcl:"token_file,optional"`
	Attributes        map[string]string `hcl:"attributes,optional"`
	AllowRoot         bool              `hcl:"allow_root,optional"`
	AllowCapabilities []string          `hcl:"allow_capabilities,optional"`
	AllowPaths        []string          `hcl:"allow_paths,optional"`
	AllowOwners       []string          `hcl:"allow_owners,optional"`
	AllowDevices      []string          `hcl:"allow_devices,optional"`
	AllowHostNetwork  bool              `hcl:"allow_host_network,optional"`
	AllowPrivileged   bool              `hcl:"allow_privileged,optional"`
	LogFormat         string            `hcl:"log_format,optional"`
	ServiceLogRate    int               `hcl:"service_log_rate,optional"`
	ServiceLogBurst   int               `hcl:"service_log_burst,optional"`
	ServiceLogSize    string            `hcl:"service_log_size,optional"`
	HTTPS             string            `hcl:"https,optional"`
	HTTPSNames        []string          `hcl:"https_names,optional"`
	HTTPSCert         string            `hcl:"https_cert,optional"`
	HTTPSKey          string            `hcl:"https_key,optional"`
	IngressHTTPPort   int               `hcl:"ingress_http_port,optional"`
	IngressHTTPSPort  int               `hcl:"ingress_https_port,optional"`
	IngressAddress    string            `hcl:"ingress_address,optional"`
	AllowUpstreams    []string          `hcl:"allow_upstreams,optional"`
	CloseNodePorts    *bool             `hcl:"close_node_ports,optional"`
}

// ErrTokenFile means that only the token_file of a configuration could not be read. LoadConfig returns the rest with it.
var ErrTokenFile = errors.New("read token")

// LoadConfig reads an agent's configuration file (HCL).
func LoadConfig(path string) (Config, error) {
	var f configFile
	text, err := textfile.ReadFile(path, textfile.MaxSetting)
	if err != nil {
		return Config{}, fmt.Errorf("read configuration: %w", err)
	}
	if err := syntax.Decode(text, path, &f); err != nil {
		return Config{}, fmt.Errorf("read configuration: %w", err)
	}
	c := Config{Dir: f.Data, Bind: f.Bind, Advertise: f.Advertise, Name: f.Name, Join: f.Join, Attributes: f.Attributes, LogFormat: f.LogFormat,
		HTTPS:   server.HTTPS{Listen: f.HTTPS, Names: f.HTTPSNames, CertFile: f.HTTPSCert, KeyFile: f.HTTPSKey},
		Ingress: IngressPorts{HTTP: f.IngressHTTPPort, HTTPS: f.IngressHTTPSPort}, IngressAddress: f.IngressAddress, CloseNodePorts: f.CloseNodePorts,
		ServiceLog: ServiceLog{Rate: f.ServiceLogRate, Burst: f.ServiceLogBurst, Size: f.ServiceLogSize},
		Allowed:    rights.Allowed{Root: f.AllowRoot, Capabilities: f.AllowCapabilities, Paths: f.AllowPaths, Owners: f.AllowOwners, Upstreams: f.AllowUpstreams}}
	c.Allowed.Devices, c.Allowed.HostNetwork, c.Allowed.Privileged = f.AllowDevices, f.AllowHostNetwork, f.AllowPrivileged
	if f.TokenFile != "" {
		b, err := textfile.ReadFile(f.TokenFile, textfile.MaxSetting)
		if err != nil {
			return c, fmt.Errorf("%w: %w", ErrTokenFile, err)
		}
		c.Token = strings.TrimSpace(string(b))
	}
	return c, nil
}

// maxSocketPath is the longest path of the local socket, in bytes. The kernel allows a few more, which a temporary name
// beside it needs.
const maxSocketPath = 100

func fitsSocket(path string) error {
	if len(path) <= maxSocketPath {
		return nil
	}
	return fmt.Errorf("the path %s has %d bytes, which is too long for a socket (at most %d): use a shorter data directory (--data)", path, len(path), maxSocketPath)
}

// A shorter lifetime would mean constant renewals. A longer one would not limit the damage from a lost key.
const (
	minCertLife = 10 * time.Second
	maxCertLife = 90 * 24 * time.Hour
)

// Check returns the error with which Run would refuse the settings.
func (c Config) Check() error {
	_, err := c.complete()
	return err
}

// complete fills in defaults and refuses settings that cannot work.
func (c Config) complete() (Config, error) {
	if c.Dir == "" {
		return c, errors.New("a data directory is needed (--data)")
	}
	dir, err := filepath.Abs(c.Dir)
	if err != nil {
		return c, fmt.Errorf("resolve %q: %w", c.Dir, err)
	}
	c.Dir = dir
	if err := errors.Join(c.Allowed.Check(), c.HTTPS.Check(), c.Ingress.Check(), checkIngressAddress(c.IngressAddress)); err != nil {
		return c, err
	}
	if _, err := c.ServiceLog.parseLogLimits(); err != nil {
		return c, err
	}
	c.Bind = cmp.Or(c.Bind, "0.0.0.0:7878")
	for _, hp := range append([]string{c.Bind}, c.Join...) {
		if _, _, err := net.SplitHostPort(hp); err != nil {
			return c, fmt.Errorf("address %q is not HOST:PORT", hp)
		}
	}
	if host, _, err := net.SplitHostPort(c.Advertise); c.Advertise != "" && (err != nil || host == "" || net.ParseIP(host).IsUnspecified()) {
		return c, fmt.Errorf("other nodes cannot reach this node at address %q: give a specific HOST:PORT (--advertise)", c.Advertise)
	}
	if err := fitsSocket(paths(c.Dir).socket()); err != nil {
		return c, err
	}
	switch {
	case c.CertLife != 0 && !c.Bootstrap:
		return c, errors.New("--cert-life can be set only when the cluster is made, together with --bootstrap")
	case c.CertLife != 0 && (c.CertLife < minCertLife || c.CertLife > maxCertLife):
		return c, fmt.Errorf("the lifetime of certificates must be from %v to %v, not %v (--cert-life)", minCertLife, maxCertLife, c.CertLife)
	}
	if c.BackWithin < 0 || c.BackWithin > access.MaxAway {
		return c, fmt.Errorf("an agent can announce an absence of at most %v, not %v (--back-within)", access.MaxAway, c.BackWithin)
	}
	for name := range c.Attributes {
		if strings.TrimSpace(name) == "" {
			return c, errors.New("an attribute needs a name: NAME=VALUE (--attribute)")
		}
	}
	if c.Name == "" {
		host, err := os.Hostname()
		if err != nil {
			return c, fmt.Errorf("look up the host name: %w", err)
		}
		c.Name, _, _ = strings.Cut(strings.ToLower(host), ".")
		c.namedAfterHost = true
	}
	if !trust.NodeName().MatchString(c.Name) {
		return c, fmt.Errorf("node name %q: use lower-case letters, digits and inner hyphens, at most 63 (--name)", c.Name)
	}
	if c.Log == nil {
		c.Log = newLogger(c.LogFormat)
	}
	return c, nil
}

func newLogger(format string) *slog.Logger {
	opts := &slog.HandlerOptions{Level: slog.LevelInfo}
	if os.Getenv("ISONOMIA_DEBUG") != "" {
		opts.Level = slog.LevelDebug
	}
	if format == "json" {
		return slog.New(slog.NewJSONHandler(os.Stderr, opts))
	}
	return slog.New(slog.NewTextHandler(os.Stderr, opts))
}

// paths names the files of a data directory.
type paths string

func (p paths) join(elem ...string) string {
	return filepath.Join(append([]string{string(p)}, elem...)...)
}
func (p paths) lock() string          { return p.join("lock") }
func (p paths) recoveryKey() string   { return p.join("recovery.key") }
func (p paths) cluster() string       { return p.join("cluster.json") }
func (p paths) raft() string          { return rebuild.Dir(p).Raft() }
func (p paths) store() string         { return p.join("store") }
func (p paths) journal() journal.File { return journal.In(string(p)) }
func (p paths) packages() string      { return p.join("packages") }
func (p paths) socket() string        { return p.join("api.sock") }
func (p paths) events() string        { return p.join("events") }
