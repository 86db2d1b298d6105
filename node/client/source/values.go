package source

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/isonomia-mesh/isonomia/internal/text/suggest"
	"github.com/isonomia-mesh/isonomia/internal/text/textfile"
	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// ValueFlag implements --var and --var-file. Both append to one list, because the last value wins.
type ValueFlag struct {
	Given *[]config.Argument
	File  bool
}

func (ValueFlag) Type() string   { return "value" }
func (ValueFlag) String() string { return "" }

// Set appends one argument to the list.
func (f ValueFlag) Set(text string) error {
	a := config.Argument{File: text}
	if !f.File {
		name, value, ok := strings.Cut(text, "=")
		if !ok || name == "" {
			return errors.New("write NAME=VALUE")
		}
		a = config.Argument{Name: strings.TrimSpace(name), Value: value}
	} else if text == "" {
		return errors.New("name a file")
	}
	*f.Given = append(*f.Given, a)
	return nil
}

// AddValues adds the values of a model's variables to src: from --var, --var-file and the environment. They are sent
// with the model, so a node that evaluates it later gets the same values.
func AddValues(src state.Source, arguments []config.Argument, getenv func(string) string) error {
	given := config.Given{}
	for _, name := range config.VariableNames(src) {
		if value := getenv(config.VariablePrefix + name); value != "" {
			if given.Environment == nil {
				given.Environment = map[string]string{}
			}
			given.Environment[name] = value
		}
	}
	for _, a := range arguments {
		if a.File != "" {
			name, err := addFile(src, a.File)
			if err != nil {
				return err
			}
			a.File = name
		}
		given.Arguments = append(given.Arguments, a)
	}
	if len(given.Environment)+len(given.Arguments) == 0 {
		return nil
	}
	raw, err := json.Marshal(given)
	if err == nil {
		src.Files[config.GivenFile] = raw
	}
	return err
}

// addFile adds a file with values to src, and returns its name there. That is its base name, or its path if a different file has that name.
func addFile(src state.Source, path string) (string, error) {
	as := path
	if !config.IsVarsFile(as) {
		as = strings.ToLower(path) // PROD.VARS.HCL
	}
	if !config.IsVarsFile(as) {
		return "", &api.Error{Code: api.CodeUsage, Message: fmt.Sprintf("--var-file %s: the name of a file with variable values must end in .vars.hcl or .vars.hcl.json", path),
			Hint: "Rename the file. The required suffix prevents the file from being read as part of the model."}
	}
	raw, err := readFile(path, room(src))
	if err != nil {
		return "", err
	}
	name := filepath.Base(as)
	if old, there := src.Files[name]; there && string(old) != string(raw) {
		name = filepath.ToSlash(filepath.Clean(as))
	}
	src.Files[name] = raw
	return name, nil
}

// Texts returns the reader for files that the model in dir refers to with the functions file and template.
func Texts(dir string, src state.Source) func(string) ([]byte, error) {
	return func(name string) ([]byte, error) {
		root, err := os.OpenRoot(dir) // symbolic links cannot escape dir either
		if err != nil {
			return nil, err
		}
		defer root.Close()
		info, err := root.Stat(name)
		switch {
		case os.IsNotExist(err):
			return nil, fmt.Errorf("there is no file %q%s", name, beside(root, name))
		case err != nil:
			return nil, fmt.Errorf("read %q: %w", name, err)
		case !info.Mode().IsRegular():
			return nil, fmt.Errorf("%q is not a regular file", name)
		case info.Size() > room(src):
			return nil, fmt.Errorf("with %q the model is larger than %s", name, mebibytes(config.MaxSourceBytes))
		}
		raw, err := root.ReadFile(name)
		if err != nil || !textfile.IsUTF16(raw) {
			return raw, err // file() passes UTF-8 on byte for byte
		}
		return textfile.Decode(raw)
	}
}

// beside returns a suggestion for a misspelt file name, or "".
func beside(root *os.Root, name string) string {
	dir, base := filepath.Split(name)
	f, err := root.Open(filepath.Clean(dir))
	if err != nil {
		return ""
	}
	defer f.Close()
	names, _ := f.Readdirnames(1000) // a guess needs no more
	if s := suggest.Name(base, names); s != "" {
		return fmt.Sprintf("; there is %q", strings.TrimPrefix(filepath.Join(dir, s), "./"))
	}
	return ""
}

// room returns how many bytes a model may still grow by.
func room(src state.Source) int64 {
	left := int64(config.MaxSourceBytes)
	for _, text := range src.Files {
		left -= int64(len(text))
	}
	return left
}
