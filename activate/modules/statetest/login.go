package statetest

import (
	"errors"
	"testing"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// Uses are statements for a database that several services use.
type Uses struct {
	Make   string   // creates an object that another service uses
	Use    string   // changes that object as only its owner may; repeatable
	Barred []string // what no service may do
}

// Logins tests that services can log in to a database and share objects, across changes of logins and restores. ask
// runs statements on the server.
func Logins(t *testing.T, m activate.Stateful, in activate.Instance, ask func(user, password, statements string) error, u Uses) {
	t.Helper()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	set := func(logins map[string]string) {
		in.Logins = map[string][]byte{}
		for service, password := range logins {
			in.Logins[service] = []byte(password)
		}
	}
	change := func(logins map[string]string) {
		t.Helper()
		set(logins)
		must(m.(activate.LoginSetter).SetLogins(t.Context(), in))
	}
	as := func(service, password, statements string) error {
		return ask(types.Login(in.Service, service), password, statements)
	}
	refused := func(service, password string) {
		t.Helper()
		if as(service, password, "SELECT 1") == nil {
			t.Errorf("%s is let in with %q", service, password)
		}
	}
	all := map[string]string{"migrate": "it's", "web": "made"}
	set(all)
	must(m.Start(t.Context(), in))
	must(as("migrate", "it's", u.Make))
	must(as("web", "made", u.Use))
	for _, more := range u.Barred {
		if as("web", "made", more) == nil {
			t.Errorf("it may %s", more)
		}
	}
	refused("web", "it's")
	change(map[string]string{"web": "new"}) // the one is gone, the other has another password
	refused("migrate", "it's")
	refused("web", "made")
	must(as("web", "new", u.Use))

	p, err := m.Dump(t.Context(), in, t.TempDir(), false)
	must(err)
	all["web"] = "newer"
	set(all)
	must(errors.Join(m.Stop(t.Context(), in), m.Load(t.Context(), in, p), m.Verify(t.Context(), in, p), m.Start(t.Context(), in), as("web", "newer", u.Use), as("migrate", "it's", u.Use)))
	must(errors.Join(m.Stop(t.Context(), in), m.Delete(t.Context(), in)))
	refused("web", "newer")

	// On a server that knows nobody of them.
	must(errors.Join(m.Load(t.Context(), in, p), m.Verify(t.Context(), in, p)))
	refused("web", "new")
	in.Secrets = map[string][]byte{state.MadeSecret(in.Service): []byte("shared")} // a service of an earlier release
	must(errors.Join(m.Start(t.Context(), in), as("web", "newer", u.Use), ask(types.UsersRole(in.Service), "shared", u.Use)))
	in.Secrets = nil
	change(nil)
	refused("web", "newer")
	if ask(types.UsersRole(in.Service), "shared", "SELECT 1") == nil {
		t.Error("the shared login is left")
	}
	must(errors.Join(m.Stop(t.Context(), in), m.Delete(t.Context(), in)))
}
