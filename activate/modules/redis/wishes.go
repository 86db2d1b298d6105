package redis

import (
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
	"github.com/isonomia-mesh/isonomia/activate/modules/statedir"
	"github.com/isonomia-mesh/isonomia/internal/durable"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// wishes are the directives of a package's configuration that the module must respect.
type wishes struct {
	appendOnly bool              // nothing that was acknowledged may be lost
	aclFile    string            // of the users; in the package, or absolute
	renamed    map[string]string // commands, to what they are called now
	admits     bool              // the package configures access control itself
	saves      bool              // it says when to save
	dataset    string            // its name for the RDB file
	log        appendLog         // its names for the append-only file
	directives []configDirective // all of them
}

// needed are the commands that the module gives to a server.
var needed = []string{"AUTH", "BGSAVE", "CLIENT", "CONFIG", "INFO", "PING", "SAVE", "SHUTDOWN"}

func wishesIn(in activate.Instance, directives []configDirective) wishes {
	w := wishes{renamed: map[string]string{}, dataset: rdbFile, log: appendLog{appendDir, appendFile}, directives: directives}
	for _, d := range directives {
		if len(d.args) == 0 {
			continue
		}
		switch value := d.args[0]; d.name {
		case "protected-mode", "requirepass", "user":
			w.admits = w.admits || !filepath.IsAbs(d.file) // a file of the machine never took the generated password away
		case "appendonly":
			w.appendOnly = strings.EqualFold(value, "yes")
		case "appenddirname":
			w.log.dir = value
		case "appendfilename":
			w.log.file = value
		case "dbfilename":
			w.dataset = value
		case "save":
			w.saves = true
		case "aclfile":
			w.admits = true
			if w.aclFile = value; value != "" {
				w.aclFile = resolveConfigPath(in, value)
			}
		case "rename-command":
			if len(d.args) > 1 {
				w.renamed[strings.ToUpper(value)] = d.args[1]
			}
		}
	}
	return w
}

// lastWishes returns those with which the state's last server ran. An instance that only its mark describes has no package.
func lastWishes(in activate.Instance) wishes {
	if w, err := wishesOf(in); err == nil && in.Package != "" {
		return w
	}
	text, _ := os.ReadFile(configPath(in)) // without it, the defaults
	return wishesIn(in, parseConfig("", string(text)))
}

// checkPlaces refuses a configuration that keeps data outside the state.
func (w wishes) checkPlaces(in activate.Instance) error {
	for _, d := range w.directives {
		if len(d.args) == 0 {
			continue
		}
		path := filepath.Clean(d.args[0])
		if d.name == "dir" && path != "." || d.name == "cluster-config-file" && !filepath.IsLocal(path) || d.name == "appenddirname" && (path == "." || path == "..") {
			return fmt.Errorf("redis %q: %s: %s %q cannot be used, because Isonomia keeps the data in the service's state directory: remove the line, and import existing data with isonomia snapshots import",
				in.Service, d.fileAndLine(), d.name, d.args[0])
		}
	}
	return nil
}

func wishesOf(in activate.Instance) (wishes, error) {
	directives, err := readPackageConfig(in)
	if err != nil {
		return wishes{}, err
	}
	w := wishesIn(in, directives)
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
	return saveUsers(in, path, b, secret)
}

// saveUsers writes a file of users, with the module's own one, for the instance's server.
func saveUsers(in activate.Instance, path string, b []byte, secret string) error {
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
		return nil, fmt.Errorf("aclfile %q is not in the service's package: put the file into the package (or use isonomia node allow --allow-root)", path)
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
