package node

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/durable"
	"github.com/isonomia-mesh/isonomia/internal/text/textfile"
	"github.com/isonomia-mesh/isonomia/mesh"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/monitor/machine"
	"github.com/isonomia-mesh/isonomia/node/security/access"
	"github.com/isonomia-mesh/isonomia/node/security/trust"
)

// oneTimeStartSettings holds settings that apply to one start of the agent. They are stored in the data directory, not in the systemd unit: there every user
// could read the token, and --bootstrap would create a second cluster on an empty or unmounted disk.
type oneTimeStartSettings struct {
	Bootstrap bool          `json:"bootstrap,omitempty"`
	CertLife  time.Duration `json:"cert_life,omitempty"`
	Join      []string      `json:"join,omitempty"`
	Token     string        `json:"token,omitempty"`
	Rejoin    bool          `json:"rejoin,omitempty"`
}

func (p paths) oneTimeStartSettingsPath() string { return p.join("next-start.json") }

// IsPrepared reports whether the data directory belongs to a cluster, or has the start settings that Prepare has stored.
func IsPrepared(dir string) bool {
	return machine.Exists(paths(dir).cluster()) || machine.Exists(paths(dir).oneTimeStartSettingsPath())
}

// Prepare stores Bootstrap, CertLife, Join, Token and Rejoin for the next agent, which uses them once. It returns what
// that agent will do, such as "creates a new cluster", or why it would not start.
func Prepare(cfg Config) (does string, err error) {
	if cfg, err = cfg.withOneTimeStartSettings(); err != nil {
		return "", err
	}
	dir := paths(cfg.Dir)
	cluster, err := trust.Load(dir.cluster())
	switch {
	case err == nil:
		return prepareExistingMemberStart(cfg, cluster)
	case !errors.Is(err, trust.ErrNone):
		return "", err
	case cfg.Bootstrap && len(cfg.Join) > 0:
		return "", errors.New("--bootstrap makes a new cluster, but the configuration has join: remove one of them")
	case cfg.Bootstrap:
		return "creates a new cluster", dir.writeOneTimeStartSettings(oneTimeStartSettings{Bootstrap: true, CertLife: cfg.CertLife})
	case len(cfg.Join) == 0:
		return "", fmt.Errorf("%s belongs to no cluster yet: add --bootstrap, or --join HOST:PORT and --token-file FILE", cfg.Dir)
	case cfg.Token == "":
		return "", errors.New("--join needs a token: run 'isonomia token create' on a member and pass it with --token-file")
	}
	if _, err := mesh.ParseToken(cfg.Token); err != nil {
		return "", fmt.Errorf("the token for --join: %w", err)
	}
	facts := map[string]string{state.DataAttribute: cfg.Dir}
	maps.Copy(facts, cfg.Attributes)
	if err := access.Vet(&state.State{}, "", state.UpdateNode{Host: "localhost", Attributes: facts}); err != nil {
		return "", fmt.Errorf("this node's settings would be refused by any cluster: %w", err)
	}
	return "joins the cluster of " + cfg.Join[0], dir.writeOneTimeStartSettings(oneTimeStartSettings{Join: cfg.Join, Token: cfg.Token})
}

func prepareExistingMemberStart(cfg Config, cluster *trust.Cluster) (does string, err error) {
	dir, file := paths(cfg.Dir), cluster.Get()
	if err := (&Node{cfg: cfg, dir: dir}).mayStart(); err != nil {
		return "", err
	}
	token, err := mesh.ParseToken(cfg.Token)
	if err == nil && len(cfg.Join) > 0 && token.CAFingerprint != cluster.Fingerprint() && !slices.Contains(file.FormerCAs, token.CAFingerprint) {
		return "", fmt.Errorf("%s belongs to cluster %.8s and the token to another: joining needs an empty data directory", cfg.Dir, file.ID)
	}
	if machine.Exists(dir.join(leftFile)) {
		return "returns to its cluster", dir.writeOneTimeStartSettings(oneTimeStartSettings{Rejoin: true, Join: cfg.Join})
	}
	return fmt.Sprintf("stays a member of cluster %.8s", file.ID), nil
}

func (p paths) writeOneTimeStartSettings(next oneTimeStartSettings) error {
	text, err := json.Marshal(next)
	if err == nil {
		err = mkdirWorldReadable(string(p))
	}
	if err == nil {
		err = durable.WriteFile(p.oneTimeStartSettingsPath(), text, 0o600)
	}
	if errors.Is(err, fs.ErrPermission) {
		return fmt.Errorf("%w: use sudo", err)
	}
	return err
}

// mkdirWorldReadable makes directories that the users of services can enter, whatever the umask of the operator's shell is.
func mkdirWorldReadable(dir string) error {
	if _, err := os.Stat(dir); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := mkdirWorldReadable(filepath.Dir(dir)); err != nil {
		return err
	}
	if err := os.Mkdir(dir, 0o755); err != nil {
		return err
	}
	return os.Chmod(dir, 0o755)
}

// withOneTimeStartSettings adds the start settings that Prepare has stored. Settings that c already has take precedence.
func (c Config) withOneTimeStartSettings() (Config, error) {
	path := paths(c.Dir).oneTimeStartSettingsPath()
	if c.Bootstrap || !machine.Exists(path) {
		return c, nil
	}
	var next oneTimeStartSettings
	text, err := textfile.ReadFile(path, textfile.MaxSetting)
	if err != nil {
		return c, err
	}
	if err := json.Unmarshal(text, &next); err != nil {
		return c, fmt.Errorf("%s is damaged: %w: delete it, and repeat isonomia agent --prepare", path, err)
	}
	if len(c.Join) == 0 {
		c.Bootstrap, c.CertLife, c.Join = next.Bootstrap, next.CertLife, next.Join
	}
	c.Token, c.Rejoin = cmp.Or(c.Token, next.Token), c.Rejoin || next.Rejoin
	return c, nil
}

// deleteOneTimeStartSettings deletes the start settings that Prepare has stored, once the data directory belongs to a cluster.
func (p paths) deleteOneTimeStartSettings() error {
	if err := os.Remove(p.oneTimeStartSettingsPath()); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}
