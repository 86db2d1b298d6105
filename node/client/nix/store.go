// Package nix reads the Nix store of the deploying machine, and presents store paths as packages.
package nix

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/isonomia-mesh/isonomia/model/storepath"
)

const maxLinks = 40 // most symlinks followed while resolving one path, as on Linux

// Store is a Nix store whose files this machine can read.
type Store struct {
	Root string // the directory that has nix/store; "" means the machine's root
}

// Local returns the store that nix-store uses. A directory in NIX_REMOTE selects a chroot store.
func Local() Store {
	if root := strings.TrimPrefix(os.Getenv("NIX_REMOTE"), "local?root="); path.IsAbs(root) {
		return Store{root}
	}
	return Store{}
}

// Find returns the local file to which a Nix store path resolves.
func (s Store) Find(p string) (string, error) {
	p, err := s.resolveSymlinks(p)
	return s.localPath(p), err
}

func (s Store) localPath(p string) string { return filepath.Join(s.Root, filepath.FromSlash(p)) }

// resolveSymlinks follows the links in p. They must stay in the store: no other file of this machine may get into a package.
func (s Store) resolveSymlinks(p string) (string, error) {
	at, rest := "/", strings.Split(p, "/")
	for links := 0; len(rest) > 0; {
		next := path.Join(at, rest[0])
		rest = rest[1:]
		target, err := os.Readlink(s.localPath(next))
		if err != nil || storepath.Entry(next) == "" {
			at = next
			continue
		}
		if links++; links > maxLinks {
			return "", &fs.PathError{Op: "open", Path: p, Err: syscall.ELOOP}
		}
		if rest = append(strings.Split(target, "/"), rest...); path.IsAbs(target) {
			at = "/"
		}
	}
	if storepath.Entry(at) == "" {
		return "", fmt.Errorf("%s leads out of the Nix store, to %s", p, at)
	}
	if _, err := os.Lstat(s.localPath(at)); errors.Is(err, fs.ErrNotExist) {
		return "", fmt.Errorf("%s is not in the Nix store of this machine: build it or copy it here first", at)
	}
	return at, nil
}

// Requisites returns the Nix store entries that p depends on, including p's own entry. Nothing is built or downloaded.
func (s Store) Requisites(ctx context.Context, p string) ([]string, error) {
	if _, err := s.resolveSymlinks(p); err != nil {
		return nil, err
	}
	cmd := exec.CommandContext(ctx, "nix-store", "--query", "--requisites", path.Join(storepath.Dir, storepath.Entry(p)))
	if s.Root != "" {
		cmd.Args = append(cmd.Args, "--store", s.Root)
	}
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("ask Nix on this machine for the closure of %s: %w", p, errors.Join(err, errors.New(strings.TrimSpace(stderr.String()))))
	}
	entries := strings.Fields(string(out))
	for i, line := range entries {
		if entries[i] = storepath.Entry(line); entries[i] == "" {
			return nil, fmt.Errorf("nix-store printed %q, which is not a store path", line)
		}
	}
	return entries, nil
}
