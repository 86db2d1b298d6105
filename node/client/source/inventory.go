package source

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/text/textfile"
	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
)

const (
	generatorTimeout = 30 * time.Second
	generatorPause   = 2 * time.Second // how long its children may keep its output open after it has ended
	maxInventory     = 1 << 20         // bytes of one inventory
	maxInventories   = 20
	maxComplaint     = 2 << 10 // bytes of a generator's stderr that an error includes
)

// AddInventories adds inventories to a model: JSON files that describe nodes, or the output of programs (generators).
// Generators run on this machine. Their output is sent with the model, so nodes never need to run them.
func AddInventories(ctx context.Context, paths []string, src state.Source) error {
	if len(paths) > maxInventories {
		return &api.Error{Code: api.CodeUsage, Message: fmt.Sprintf("--inventory is given %d times, and the limit is %d", len(paths), maxInventories)}
	}
	room := config.MaxSourceBytes
	for _, text := range src.Files {
		room -= len(text)
	}
	for i, path := range paths {
		raw, err := readInventory(ctx, path)
		if err != nil {
			return err
		}
		if room -= len(raw); room < 0 {
			return Invalid(path, "the model and its inventories are larger than %s", mebibytes(config.MaxSourceBytes))
		}
		src.Files[fmt.Sprintf("%02d-%s%s", i+1, strings.TrimSuffix(filepath.Base(path), ".json"), config.InventorySuffix)] = raw
	}
	return nil
}

// readInventory returns the output of path if it is executable, and otherwise its content.
func readInventory(ctx context.Context, path string) ([]byte, error) {
	info, err := os.Stat(path)
	switch {
	case err != nil:
		return nil, Invalid(path, "read inventory: %v", err)
	case !info.Mode().IsRegular():
		return nil, Invalid(path, "inventory %q is not a regular file", path)
	case isProgram(info):
		return runGenerator(ctx, path, generatorTimeout)
	}
	return readAtMost(path, maxInventory, "the inventory is larger than "+mebibytes(maxInventory))
}

// runGenerator runs an executable and returns its output. At the deadline it kills the executable's process group.
func runGenerator(ctx context.Context, path string, deadline time.Duration) ([]byte, error) {
	path, err := filepath.Abs(path)
	if err != nil {
		return nil, fmt.Errorf("find inventory %q: %w", path, err)
	}
	ctx, cancel := context.WithTimeout(ctx, deadline)
	defer cancel()
	out, complaint := &limited{room: maxInventory}, &limited{room: maxComplaint}
	cmd := exec.CommandContext(ctx, path)
	cmd.Stdout, cmd.Stderr, cmd.WaitDelay = out, complaint, generatorPause
	killChildrenToo(cmd)
	err = cmd.Run()
	switch {
	case ctx.Err() != nil && errors.Is(ctx.Err(), context.DeadlineExceeded):
		return nil, Invalid(path, "the inventory generator did not finish within %s", deadline)
	case out.cut:
		return nil, Invalid(path, "the inventory generator prints more than %s", mebibytes(maxInventory))
	case err != nil && complaint.kept.Len() > 0:
		return nil, Invalid(path, "the inventory generator failed: %v: %s", err, strings.Join(strings.Fields(complaint.kept.String()), " "))
	case err != nil:
		return nil, Invalid(path, "the inventory generator failed: %v", err)
	}
	text, err := textfile.Decode(out.kept.Bytes())
	if err != nil {
		return nil, Invalid(path, "the output of the inventory generator: %v", err)
	}
	return text, nil
}

// limited is a buffer with a size limit. It records whether it dropped anything.
type limited struct {
	kept bytes.Buffer // not embedded: its ReadFrom has no limit
	room int
	cut  bool
}

func (l *limited) Write(b []byte) (int, error) {
	n := min(len(b), l.room-l.kept.Len())
	l.cut = l.cut || n < len(b)
	_, _ = l.kept.Write(b[:n])
	return len(b), nil
}
