package process

import (
	"testing"

	"github.com/isonomia-mesh/isonomia/activate"
)

func TestPublishedProgramTrustsItsNode(t *testing.T) {
	const name = "FORWARDED_ALLOW_IPS"
	for _, c := range []struct {
		spec activate.Spec
		want string
	}{
		{activate.Spec{Host: "10.0.0.1"}, ""},
		{activate.Spec{Published: true, Host: "n1.example.org"}, ""},
		{activate.Spec{Published: true, Host: "10.0.0.1"}, "127.0.0.1,::1,10.0.0.1,::ffff:10.0.0.1"},
		{activate.Spec{Published: true, Host: "fd00::1"}, "127.0.0.1,::1,fd00::1"},
		{activate.Spec{Published: true, Host: "10.0.0.1", Env: map[string]string{name: "*"}}, "*"},
	} {
		if env, err := environ(activate.Instance{Spec: c.spec}, identity{}, ""); err != nil || lookup(env, name) != c.want {
			t.Errorf("on %s: %q, %v; want %q", c.spec.Host, lookup(env, name), err, c.want)
		}
	}
}
