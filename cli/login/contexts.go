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
	defaultContext = "default"
	contextsDir    = "contexts"
	currentFile    = "current-context"
)

// Contexts is a directory of logins. Each has a name, and one is current.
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
	Error    string   `json:"error,omitempty"` // why it cannot be read
}

func (c Contexts) dir(name string) string {
	if name == defaultContext {
		return string(c)
	}
	return filepath.Join(string(c), contextsDir, name)
}

func (c Contexts) has(name string) bool {
	_, err := os.Stat(filepath.Join(c.dir(name), loginFile))
	return err == nil && state.ValidName(name)
}

// Names returns those of all contexts, sorted.
func (c Contexts) Names() []string {
	names := []string{defaultContext}
	entries, _ := os.ReadDir(filepath.Join(string(c), contextsDir)) // it comes with the first named context
	for _, e := range entries {
		names = append(names, e.Name())
	}
	slices.Sort(names)
	return slices.DeleteFunc(slices.Compact(names), func(name string) bool { return !c.has(name) })
}

// current returns "" if no context is. Another never stands in for one that is gone: it is another cluster.
func (c Contexts) current() string {
	text, err := os.ReadFile(filepath.Join(string(c), currentFile))
	name := strings.TrimSpace(string(text))
	if errors.Is(err, fs.ErrNotExist) {
		name = defaultContext
	}
	if !c.has(name) {
		return ""
	}
	return name
}

// List describes all contexts, without asking their clusters.
func (c Contexts) List() (all []Context) {
	for _, name := range c.Names() {
		f, err := readFile(c.dir(name))
		one := Context{Name: name, Current: name == c.current(), Cluster: f.Cluster, Person: f.Name, Role: f.Role, Managers: []string{}, Dir: c.dir(name)}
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

func checkName(name string) error {
	if state.ValidName(name) {
		return nil
	}
	return &api.Error{Code: api.CodeUsage, Message: fmt.Sprintf("%q cannot be the name of a context", name), Hint: "Use lower-case letters, digits and inner hyphens."}
}

// Check returns an error unless the context exists. For a name that is free, it is also an fs.ErrNotExist.
func (c Contexts) Check(name string) error {
	if err := checkName(name); err != nil || c.has(name) {
		return err
	}
	return errors.Join(&api.Error{Code: api.CodeUsage, Message: fmt.Sprintf("there is no context %q in %s", name, c),
		Hint: "You have: " + cmp.Or(strings.Join(c.Names(), ", "), "none") + ". To add a context, use isonomia login."}, fs.ErrNotExist)
}

// Open reads the login of a context, or with "" that of the current one.
func (c Contexts) Open(name string) (_ *Login, err error) {
	switch name = cmp.Or(name, c.current()); {
	case name != "":
		if err := c.Check(name); err != nil {
			return nil, err
		}
	case len(c.Names()) > 0:
		return nil, &api.Error{Code: api.CodeUsage, Message: "no context is current, so it is not known which cluster to use", Hint: "Choose one of " + strings.Join(c.Names(), ", ") + ": isonomia context use NAME"}
	default:
		name = defaultContext
	}
	l := &Login{dir: c.dir(name), context: name}
	if filepath.Base(filepath.Dir(filepath.Clean(l.dir))) == contextsDir { // --node may name the directory of one context
		l.context = filepath.Base(l.dir)
	}
	if l.file, err = readFile(l.dir); err != nil {
		return nil, err
	}
	if l.id, err = mesh.LoadIdentityFile(filepath.Join(l.dir, keyFile)); err == nil {
		l.readCache()
	}
	return l, err
}

// Use makes a context the current one.
func (c Contexts) Use(name string) error {
	if err := c.Check(name); err != nil || name == c.current() {
		return err
	}
	return durable.WriteFile(filepath.Join(string(c), currentFile), []byte(name+"\n"), 0o600)
}

// Rename copies before it deletes, so that a crash loses no login.
func (c Contexts) Rename(from, to string) error {
	if err := cmp.Or(c.Check(from), checkName(to)); err != nil {
		return err
	}
	if c.has(to) {
		return &api.Error{Code: api.CodeConflict, Message: "context " + to + " exists", Hint: "Choose another name."}
	}
	if err := os.MkdirAll(c.dir(to), 0o700); err != nil {
		return err
	}
	for _, name := range []string{keyFile, loginFile} {
		b, err := os.ReadFile(filepath.Join(c.dir(from), name))
		if err != nil {
			return err
		}
		if err := durable.WriteFile(filepath.Join(c.dir(to), name), b, 0o600); err != nil {
			return err
		}
	}
	if c.current() == from {
		if err := c.Use(to); err != nil {
			return err
		}
	}
	return c.Remove(from)
}

// Remove deletes a login and its key, and no other file: a recovery key may lie beside them.
func (c Contexts) Remove(name string) error {
	if err := c.Check(name); err != nil {
		return err
	}
	for _, file := range []string{loginFile, keyFile} {
		if err := os.Remove(filepath.Join(c.dir(name), file)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	if name != defaultContext {
		_ = os.Remove(c.dir(name)) // only if it is empty
	}
	return nil
}

// place returns the context for a new login. That is never one with a login of another cluster or person.
func (c Contexts) place(wanted, person, addr string, token mesh.Token) (string, error) {
	renews := func(name string) bool {
		f, err := readFile(c.dir(name))
		mends := errors.Is(err, errDamaged) && name == cmp.Or(wanted, c.current())
		return c.has(name) && (mends || f.Name == person && f.hasCAOf(token))
	}
	if wanted != "" {
		if c.has(wanted) && !renews(wanted) {
			return "", &api.Error{Code: api.CodeConflict, Message: "context " + wanted + " already has a login for another cluster, CA or user; the token was not used",
				Hint: "Give another --context, or delete that login: isonomia context remove " + wanted}
		}
		return wanted, checkName(wanted)
	}
	if len(c.Names()) == 0 {
		return defaultContext, nil
	}
	names := append([]string{c.current()}, c.Names()...)
	if i := slices.IndexFunc(names, renews); i >= 0 {
		return names[i], nil
	}
	host, _, _ := net.SplitHostPort(addr)
	base := strings.ReplaceAll(strings.ToLower(host), ".", "-")
	if !state.ValidName(base) || !state.ValidName(base+"-100") {
		base = "cluster"
	}
	name := base
	for n := 2; c.has(name); n++ {
		name = fmt.Sprintf("%s-%d", base, n)
	}
	return name, nil
}
