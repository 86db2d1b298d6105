package redis

import (
	"bufio"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/registry"
	"github.com/isonomia-mesh/isonomia/activate/statedir"
	"github.com/isonomia-mesh/isonomia/internal/durable"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// wishes are the directives of a package's configuration that the module must respect.
type wishes struct {
	appendOnly bool              // nothing that was acknowledged may be lost
	aclFile    string            // of the users; in the package, or absolute
	renamed    map[string]string // commands, to what they are called now
	admits     bool              // the package configures access control itself
}

// needed are the commands that the module gives to a server.
var needed = []string{"AUTH", "BGSAVE", "CLIENT", "CONFIG", "INFO", "PING", "SAVE", "SHUTDOWN"}

func wishesOf(in activate.Instance) (wishes, error) {
	w := wishes{renamed: map[string]string{}}
	files, err := registry.PackageFiles(in, ".conf", maxConfig)
	if err != nil {
		return w, err
	}
	for _, path := range files {
		b, err := os.ReadFile(path)
		if err != nil {
			return w, err
		}
		lines := bufio.NewScanner(strings.NewReader(string(b)))
		lines.Buffer(nil, maxConfig)
		for lines.Scan() {
			words := strings.Fields(lines.Text())
			if len(words) < 2 {
				continue
			}
			value := strings.Trim(words[1], `"'`)
			switch strings.ToLower(words[0]) {
			case "protected-mode", "requirepass", "user":
				w.admits = true
			case "appendonly":
				w.appendOnly = strings.EqualFold(value, "yes")
			case "aclfile":
				w.admits = true
				if w.aclFile = value; value != "" && !filepath.IsAbs(value) {
					w.aclFile = filepath.Join(in.Package, value)
				}
			case "rename-command":
				if len(words) > 2 {
					w.renamed[strings.ToUpper(value)] = strings.Trim(words[2], `"'`)
				}
			}
		}
	}
	for _, command := range needed {
		if to, ok := w.renamed[command]; ok && to == "" {
			return w, fmt.Errorf("redis %q: its configuration disables %s, which is needed to save its dataset: rename the command instead (rename-command %[2]s SOMETHING)", in.Service, command)
		}
	}
	return w, nil
}

// password returns what clients need: that of the settings or, unless the package says who may use the server, one that the cluster chose.
func (w wishes) password(in activate.Instance) string {
	p := types.RedisPassword.In(in.Settings)
	if p == "" && !w.admits {
		p = in.Credential
	}
	return p
}

// ownUser is the user as which the module speaks to a server. The others are the package's, the default one too.
const ownUser = "isonomia"

func secretPath(in activate.Instance) string { return filepath.Join(in.StateDir, "secret") }

// secret returns the own user's password. "": its server is of an earlier release.
func secret(in activate.Instance) (string, error) {
	b, err := statedir.ReadFile(secretPath(in), 1<<10)
	if errors.Is(err, fs.ErrNotExist) {
		err = nil
	}
	return string(b), err
}

func makeSecret(in activate.Instance) (string, error) {
	s, err := secret(in)
	if err != nil || s != "" {
		return s, err
	}
	s = rand.Text()
	return s, durable.WriteFile(secretPath(in), []byte(s), 0o600)
}

// ownLine returns the line that defines the module's user, in a configuration or in an ACL file.
func ownLine(secret string) string { return userLine(ownUser, secret) }

func userLine(name, password string) string {
	sum := sha256.Sum256([]byte(password))
	return fmt.Sprintf("user %s reset on #%s ~* &* +@all\n", name, hex.EncodeToString(sum[:]))
}

const (
	usersFile = "users.acl" // beside the dataset
	maxUsers  = 64 << 20    // bytes of it
)

// writeUsers gives the server a file of users that it can change: that of the state, or the package's where the state has none yet.
func writeUsers(in activate.Instance, from, secret string) error {
	path := filepath.Join(statedir.Place(in.StateDir).Live(), usersFile)
	b, err := statedir.ReadFile(path, maxUsers)
	if errors.Is(err, fs.ErrNotExist) {
		b, err = firstUsers(in, from)
	}
	if err != nil {
		return fmt.Errorf("read the users of %q: %w", in.Service, err)
	}
	owner, err := statedir.OwnerOf(in.Spec)
	if err != nil {
		return err
	}
	if err := durable.WriteFile(path, append(othersIn(b), ownLine(secret)...), 0o600); err != nil || owner == nil {
		return err
	}
	return os.Lchown(path, owner.UID, owner.GID)
}

// firstUsers reads the ACL file that a package names. The agent can read more than the service, so a file outside the
// package needs --allow-root.
func firstUsers(in activate.Instance, path string) ([]byte, error) {
	if path = filepath.Clean(path); !strings.HasPrefix(path, in.Package+"/") && !in.Spec.MayBeRoot {
		return nil, fmt.Errorf("aclfile %q is not in its package: put it there (or isonomia agent --allow-root)", path)
	}
	return os.ReadFile(path)
}

// othersIn returns the lines of a file of users without the module's own one.
func othersIn(b []byte) []byte {
	var out strings.Builder
	for line := range strings.Lines(string(b)) {
		if !strings.HasPrefix(line, "user "+ownUser+" ") {
			out.WriteString(strings.TrimSuffix(line, "\n") + "\n")
		}
	}
	return []byte(out.String())
}
