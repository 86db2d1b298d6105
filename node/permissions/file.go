// Package permissions keeps what "isonomia node allow" has granted on this machine. The permissions are a file in the node's data directory, which
// only its owner can write. So nobody can widen them through the cluster, and they outlast restarts and upgrades.
package permissions

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"path/filepath"
	"slices"

	"github.com/isonomia-mesh/isonomia/internal/memo"
	"github.com/isonomia-mesh/isonomia/internal/text/textfile"
	"github.com/isonomia-mesh/isonomia/model/rights"
	"github.com/isonomia-mesh/isonomia/node/api"
)

func fileIn(dataDir string) string { return filepath.Join(dataDir, "allowed.json") }

func readText(dataDir string) ([]byte, error) {
	text, err := textfile.ReadFile(fileIn(dataDir), textfile.MaxSetting)
	if errors.Is(err, fs.ErrNotExist) {
		return []byte("[]"), nil
	}
	return text, err
}

func parse(text []byte) (granted []rights.Permission, err error) {
	if err := json.Unmarshal(text, &granted); err != nil {
		return nil, err
	}
	if err := (rights.Allowed{}).With(granted...).Check(); err != nil {
		return nil, err
	}
	return granted, nil
}

func read(dataDir string) (granted []rights.Permission, err error) {
	text, err := readText(dataDir)
	if err == nil {
		granted, err = parse(text)
	}
	if err != nil {
		return nil, &api.Error{Code: api.CodeFailed, Message: fmt.Sprintf("read %s: %v", fileIn(dataDir), err), Hint: "Repair or delete the file, and repeat the command."}
	}
	return granted, nil
}

// Open returns what a node allows: what its agent's configuration has, and what the file has at the time of each call. A damaged file grants nothing.
func Open(dataDir string, configured rights.Allowed, log *slog.Logger) rights.Source {
	var last memo.Last[string, rights.Allowed]
	return func() rights.Allowed {
		text, unreadable := readText(dataDir)
		return last.Get(string(text), func(string) rights.Allowed {
			granted, err := parse(text)
			if err != nil {
				log.Error("the permissions from isonomia node allow do not apply: repair or delete their file", "file", fileIn(dataDir), "err", errors.Join(unreadable, err))
			}
			return configured.With(granted...)
		})
	}
}

func fromAPI(p api.Permission) rights.Permission {
	return rights.Permission{Kind: rights.Kind(p.Kind), Value: p.Value}
}

// List returns a node's permissions, and marks those that its agent's configuration has.
func List(allowed, configured rights.Allowed) []api.Permission {
	all, fixed := []api.Permission{}, configured.Permissions()
	for _, p := range allowed.Permissions() {
		all = append(all, api.Permission{Kind: string(p.Kind), Value: p.Value, Configured: slices.Contains(fixed, p)})
	}
	return all
}
