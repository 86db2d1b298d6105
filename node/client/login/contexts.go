package login

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/isonomia-mesh/isonomia/internal/durable"
	"github.com/isonomia-mesh/isonomia/mesh"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
)

const (
	defaultContext     = "default"
	contextsDir        = "contexts"
	currentContextFile = "current-context"
)

// Contexts is the path of a directory of named logins (contexts), one of which is current.
type Contexts string

// Context describes a stored login.
type Context struct {
	Name     string   `json:"name"`
	Current  bool     `json:"current"`
	Cluster  string   `json:"cluster"`
	Person   string   `json:"person"`
	Role     string   `json:"role"`
	Managers []string `json:"managers"`
	Dir      string   `json:"dir"`
	Error    string   `json:"error,omitempty"` // why the login cannot be read; empty if it can
}

func (c Contexts) contextDir(name string) string {
	if name == defaultContext {
		return string(c)
	}
	return filepath.Join(string(c), contextsDir, name)
}

func (c Contexts) hasContext(name string) bool {
	_, err := os.Stat(filepath.Join(c.contextDir(name), loginFile))
	return err == nil && state.ValidName(name)
}

// Names returns the sorted names of all contexts.
func (c Contexts) Names() []string {
	names := []string{defaultContext}
	entries, _ := os.ReadDir(filepath.Join(string(c), contextsDir)) // the directory does not exist until the first named context is created
	for _, e := range entries {
		names = append(names, e.Name())
	}
	slices.Sort(names)
	return slices.DeleteFunc(slices.Compact(names), func(name string) bool { return !c.hasContext(name) })
}

// currentContextName returns the name of the current context, or "". It never falls back to another context, because that would be another cluster.
func (c Contexts) currentContextName() string {
	text, err := os.ReadFile(filepath.Join(string(c), currentContextFile))
	name := strings.TrimSpace(string(text))
	if errors.Is(err, fs.ErrNotExist) {
		name = defaultContext
	}
	if !c.hasContext(name) {
		return ""
	}
	return name
}

// List describes all contexts, without contacting their clusters.
func (c Contexts) List() (all []Context) {
	for _, name := range c.Names() {
		f, err := readStoredLogin(c.contextDir(name))
		one := Context{Name: name, Current: name == c.currentContextName(), Cluster: f.Cluster, Person: f.Name, Role: f.Role, Managers: []string{}, Dir: c.contextDir(name)}
		for _, m := range f.Managers {
			one.Managers = append(one.Managers, m.Address)
		}
		if err != nil {
			one.Error = err.Error()
		}
		all = append(all, one)
	}
	return all
}

func checkContextName(name string) error {
	if state.ValidName(name) {
		return nil
	}
	return &api.Error{Code: api.CodeUsage, Message: fmt.Sprintf("%q cannot be the name of a context", name), Hint: "Use lower-case letters, digits and inner hyphens."}
}

// Check returns an error unless the context exists. For a valid but unused name, the error matches fs.ErrNotExist.
func (c Contexts) Check(name string) error {
	if err := checkContextName(name); err != nil || c.hasContext(name) {
		return err
	}
	return errors.Join(&api.Error{Code: api.CodeUsage, Message: fmt.Sprintf("there is no context %q in %s", name, c),
		Hint: "You have: " + cmp.Or(strings.Join(c.Names(), ", "), "none") + ". To add a context, use isonomia login."}, fs.ErrNotExist)
}

// Open reads the login of the named context, or of the current context if name is "".
func (c Contexts) Open(name string) (_ *Login, err error) {
	switch name = cmp.Or(name, c.currentContextName()); {
	case name != "":
		if err := c.Check(name); err != nil {
			return nil, err
		}
	case len(c.Names()) > 0:
		return nil, &api.Error{Code: api.CodeUsage, Message: "no context is current, so it is not known which cluster to use", Hint: "Choose one of " + strings.Join(c.Names(), ", ") + ": isonomia context use NAME"}
	default:
		name = defaultContext
	}
	l := &Login{dir: c.contextDir(name), context: name}
	if filepath.Base(filepath.Dir(filepath.Clean(l.dir))) == contextsDir { // --node may point directly at one context's directory
		l.context = filepath.Base(l.dir)
	}
	if l.file, err = readStoredLogin(l.dir); err != nil {
		return nil, err
	}
	if l.id, err = mesh.LoadIdentityFile(filepath.Join(l.dir, keyFile)); err == nil {
		l.readCache()
	}
	return l, err
}

// Use makes a context the current one.
func (c Contexts) Use(name string) error {
	if err := c.Check(name); err != nil || name == c.currentContextName() {
		return err
	}
	return durable.WriteFile(filepath.Join(string(c), currentContextFile), []byte(name+"\n"), 0o600)
}

// Rename renames a context. It copies the files before it deletes them, so that a crash cannot lose the login.
func (c Contexts) Rename(from, to string) error {
	if err := cmp.Or(c.Check(from), checkContextName(to)); err != nil {
		return err
	}
	if c.hasContext(to) {
		return &api.Error{Code: api.CodeConflict, Message: "context " + to + " exists", Hint: "Choose another name."}
	}
	if err := os.MkdirAll(c.contextDir(to), 0o700); err != nil {
		return err
	}
	for _, name := range []string{keyFile, loginFile} {
		b, err := os.ReadFile(filepath.Join(c.contextDir(from), name))
		if err != nil {
			return err
		}
		if err := durable.WriteFile(filepath.Join(c.contextDir(to), name), b, 0o600); err != nil {
			return err
		}
	}
	if c.currentContextName() == from {
		if err := c.Use(to); err != nil {
			return err
		}
	}
	return c.Remove(from)
}

// Remove deletes a context's login and key. It keeps other files, because a recovery key may be stored in the same directory.
func (c Contexts) Remove(name string) error {
	if err := c.Check(name); err != nil {
		return err
	}
	for _, file := range []string{loginFile, keyFile} {
		if err := os.Remove(filepath.Join(c.contextDir(name), file)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	if name != defaultContext {
		_ = os.Remove(c.contextDir(name)) // removing the directory succeeds only if it is empty
	}
	return nil
}

// chooseContextName returns the context in which to store a new login. It never picks one that has a login of another cluster or user.
func (c Contexts) chooseContextName(wanted, person, addr string, token mesh.Token) (string, error) {
	renews := func(name string) bool {
		f, err := readStoredLogin(c.contextDir(name))
		mends := errors.Is(err, errLoginFileDamaged) && name == cmp.Or(wanted, c.currentContextName())
		return c.hasContext(name) && (mends || f.Name == person && f.hasSameCA(token))
	}
	if wanted != "" {
		if c.hasContext(wanted) && !renews(wanted) {
			return "", &api.Error{Code: api.CodeConflict, Message: "context " + wanted + " already has a login for another cluster, CA or user; the token was not used",
				Hint: "Give another --context, or delete that login: isonomia context remove " + wanted}
		}
		return wanted, checkContextName(wanted)
	}
	if len(c.Names()) == 0 {
		return defaultContext, nil
	}
	names := append([]string{c.currentContextName()}, c.Names()...)
	if i := slices.IndexFunc(names, renews); i >= 0 {
		return names[i], nil
	}
	host, _, _ := net.SplitHostPort(addr)
	base := strings.ReplaceAll(strings.ToLower(host), ".", "-")
	if !state.ValidName(base) || !state.ValidName(base+"-100") {
		base = "cluster"
	}
	name := base
	for n := 2; c.hasContext(name); n++ {
		name = fmt.Sprintf("%s-%d", base, n)
	}
	return name, nil
}
