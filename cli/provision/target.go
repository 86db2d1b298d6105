package provision

import (
	"cmp"
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"unicode"

	"github.com/isonomia-mesh/isonomia/internal/durable"
	"github.com/isonomia-mesh/isonomia/internal/text/textfile"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// Target is a machine to work on, and how to reach it over ssh.
type Target struct {
	Destination string   `json:"destination"`       // the destination argument of ssh, such as root@host
	Options     []string `json:"options,omitempty"` // options for ssh -o
	Name        string   `json:"-"`                 // the node's name, if the user gave one
	Advertise   string   `json:"-"`
}

const invalidNodeNameHint = "a node's name may have only lower-case letters, digits and inner hyphens; give a name as NAME=USER@HOST"

// ParseTargets parses arguments of the form [NAME=][USER@]HOST. advertise maps a target's name or host to the address that its node advertises.
func ParseTargets(args, options []string, advertise map[string]string) ([]Target, error) {
	var targets []Target
	for _, arg := range args {
		t := Target{Destination: arg, Options: options}
		if name, rest, named := strings.Cut(arg, "="); named {
			if t.Name, t.Destination = name, rest; !state.ValidName(name) {
				return nil, usageErrorf(invalidNodeNameHint, "%q cannot be the name of a node", name)
			}
		}
		odd := func(r rune) bool { return r == ' ' || r == ',' || !unicode.IsPrint(r) }
		if t.host() == "" || strings.ContainsAny(t.Destination[:1], "-@") || strings.ContainsFunc(t.Destination, odd) {
			return nil, usageErrorf("write a destination such as root@10.0.0.1, or the name of a Host in ~/.ssh/config", "%q is not USER@HOST", arg)
		}
		if strings.Count(t.host(), ":") == 1 && !strings.HasPrefix(t.Destination, "ssh://") {
			return nil, usageErrorf("write ssh://"+t.Destination, "ssh does not accept a port in the form %q", arg)
		}
		targets = append(targets, t)
	}
	for key, address := range advertise {
		i := slices.IndexFunc(targets, func(t Target) bool { return key == t.Name || key == t.host() || key == t.Destination })
		if i < 0 || key == "" || address == "" {
			return nil, usageErrorf("for example n1=root@203.0.113.7 --advertise n1=203.0.113.7", "--advertise %s=%s must name one of the given machines, and an address for it", key, address)
		}
		targets[i].Advertise = address
	}
	return targets, nil
}

func (t Target) host() string { return t.Destination[strings.LastIndex(t.Destination, "@")+1:] }

// knownMachines is the content of machines.json, in which the node commands remember machines. The file is stored next to the logins.
type knownMachines struct {
	Nodes map[string]Target `json:"nodes"` // how ssh reaches each node, by node ID
	// Founder is the ID of the machine on which this computer began to create a cluster. It is kept until the recovery key is saved, so that a
	// repeated command can tell this half-created cluster from somebody else's.
	Founder string `json:"founder,omitempty"`
	// Closed lists the IDs of clusters whose last node was uninstalled from this computer, and which are therefore not expected to answer.
	Closed []string `json:"closed,omitempty"`
}

const knownMachinesFile = "machines.json"

func readKnownMachines(dir string) (n knownMachines, err error) {
	path := filepath.Join(dir, knownMachinesFile)
	text, err := textfile.ReadFile(path, textfile.MaxSetting)
	if err == nil {
		err = json.Unmarshal(text, &n)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return n, Failf("repair or delete this file: it only records how ssh reaches each node", "read %s: %v", path, err)
	}
	if n.Nodes == nil {
		n.Nodes = map[string]Target{}
	}
	return n, nil
}

func (n knownMachines) write(dir string) error {
	text, err := json.MarshalIndent(n, "", "  ")
	if err = cmp.Or(err, os.MkdirAll(dir, 0o700)); err != nil {
		return err
	}
	return durable.WriteFile(filepath.Join(dir, knownMachinesFile), append(text, '\n'), 0o600)
}
