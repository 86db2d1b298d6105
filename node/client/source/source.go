// Package source reads a model on the operator's machine: its files, the values of its variables, and inventories of nodes.
package source

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/isonomia-mesh/isonomia/internal/text/textfile"
	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// Read reads the files of a model: *.hcl and *.hcl.json directly in dir, not hidden, of bounded size. Of the files with
// values for variables, it reads only the automatic ones, such as *.auto.vars.hcl.
func Read(dir string) (state.Source, error) {
	src := state.Source{Files: map[string][]byte{}, Format: state.SourceFormat{Language: state.LanguageHCL}}
	entries, err := os.ReadDir(dir)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return src, Invalid(dir, "directory %q does not exist", dir)
	case err != nil:
		return src, Invalid(dir, "read directory %q: %v", dir, err)
	}
	room := int64(config.MaxSourceBytes)
	for _, e := range entries {
		name := e.Name()
		if strings.HasPrefix(name, ".") || !config.IsModelFile(name) && !config.IsAutoVarsFile(name) {
			continue
		}
		raw, err := readFile(filepath.Join(dir, name), room)
		if err != nil {
			return src, err
		}
		room -= int64(len(raw))
		src.Files[name] = raw
	}
	if len(src.Files) == 0 {
		return src, Invalid(dir, "there is no model in %q: no *.hcl or *.hcl.json file, compose.yaml or Dockerfile", dir)
	}
	return src, nil
}

// CheckPackage returns an error if the directory or archive of a local package does not exist.
func CheckPackage(dir string, svc *config.Service, pkg config.Package) error {
	if pkg.Remote() || pkg.InNixStore() {
		return nil
	}
	info, err := os.Stat(filepath.Join(dir, filepath.FromSlash(pkg.Location)))
	if err != nil || !info.IsDir() && !info.Mode().IsRegular() {
		return Invalid(config.Line(pkg.Range), "service %q: its package %q is not a directory or an archive here", svc.Name, pkg.Location)
	}
	return nil
}

// readFile reads and decodes one regular file of at most room bytes.
func readFile(path string, room int64) ([]byte, error) {
	return readAtMost(path, room, "the model is larger than "+mebibytes(config.MaxSourceBytes))
}

// readAtMost is readFile with the message for a file that is too large.
func readAtMost(path string, room int64, tooLarge string) ([]byte, error) {
	info, err := os.Stat(path)
	if err == nil && !info.Mode().IsRegular() {
		return nil, Invalid(path, "%q is not a regular file", path)
	}
	if err != nil {
		return nil, Invalid(path, "read %q: %v", path, err)
	}
	f, err := os.Open(path)
	if err != nil {
		return nil, Invalid(path, "read %q: %v", path, err)
	}
	defer f.Close()
	text, err := textfile.Read(f, room)
	switch {
	case errors.Is(err, textfile.ErrTooLarge):
		return nil, Invalid(path, "%s", tooLarge)
	case err != nil:
		return nil, Invalid(path, "read %q: %v", path, err)
	}
	return text, nil
}

// Invalid returns an error in the model, at the position where.
func Invalid(where, format string, args ...any) error {
	return &api.Error{Code: api.CodeInvalidModel, Where: where, Message: fmt.Sprintf(format, args...)}
}

func mebibytes(n int) string { return fmt.Sprintf("%d MiB", n>>20) }

// CheckNoModel returns an error if dir contains an HCL model, or cannot be read.
func CheckNoModel(dir string) error {
	entries, err := os.ReadDir(dir)
	for _, e := range entries {
		if name := strings.ToLower(e.Name()); config.IsModelFile(name) && !strings.HasPrefix(name, ".") { // compared in lower case, because the file system may ignore case
			return &api.Error{Code: api.CodeConflict, Message: filepath.Join(dir, e.Name()) + " exists, so nothing was written",
				Hint: "All *.hcl files in a directory together form its model. Edit the existing file, or move it away."}
		}
	}
	return err
}
