package rights

import (
	"path"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

func TestRefusal(t *testing.T) {
	t.Parallel()
	set := func(typ, name, value string) state.Spec {
		return state.Spec{Type: typ, Settings: map[string]string{name: value}}
	}
	own, attributes := Allowed{Capabilities: []string{"cap_net_raw"}, Paths: []string{"/media/"}}, map[string]string{}
	own.Announce(attributes)
	for _, c := range []struct {
		spec state.Spec
		flag string // that the refusal names; "": there is none
	}{
		{state.Spec{Type: types.Process, User: "www-data"}, ""},
		{state.Spec{Type: types.Process, User: "root"}, "--allow-root"},
		{state.Spec{Type: types.Dysnomia}, "--allow-root"},
		{set(types.PostgreSQL, "postgresqlUsername", "root"), "--allow-root"},
		{set(types.MySQL, "mysqlPrograms", "/usr/local/mysql/bin"), ""},
		{set(types.MySQL, "mysqlPrograms", "/usr/../tmp"), "--allow-root"},
		{set(types.MySQL, "mysqlPrograms", state.PackagePlaceholder("tools")), "--allow-root"},
		{set(types.MySQL, "mysqlPrograms", "/usr/bin:/opt/x"), "--allow-root"},
		{set(types.Package, "targetDir", "/opt/tools"), ""},
		{set(types.Package, "targetDir", "/var/www"), "--allow-path /var/www"},
		{set(types.Package, "targetDir", state.PackagePlaceholder("tools")+"/../../x"), "--allow-path"},
		{set(types.Fileset, "targetDir", "/opt/../root/.ssh"), "--allow-path /root/.ssh"},
		{state.Spec{Launch: state.Launch{Capabilities: "NET_RAW", Mounts: "/media:/m:ro\n/media/a:/a"}}, ""},
		{state.Spec{Launch: state.Launch{Capabilities: "NET_RAW SETUID"}}, "--allow-capability SETUID"},
		{state.Spec{Launch: state.Launch{Mounts: "/media:/m\n/mediator:/n"}}, "--allow-path /mediator"},
		{state.Spec{Launch: state.Launch{Mounts: "/srv/a:/a"}}, "--allow-path /srv/a"},
	} {
		for _, allowed := range []Allowed{own, Announced(attributes)} {
			checkRefusal(t, allowed, Of(c.spec), c.flag)
		}
		if got := (Allowed{Root: true}).Refusal(Of(c.spec)); got != "" {
			t.Errorf("a node that allows root %s", got)
		}
	}
}

// checkRefusal expects a refusal whose command has the flag and ends the refusal, or none if the flag is "".
func checkRefusal(t *testing.T, allowed Allowed, asked Asked, flag string) {
	t.Helper()
	why, missing := allowed.Refusal(asked), allowed.Missing(asked)
	if command := Command("n1", missing...); (why == "") != (flag == "") || !strings.Contains(command, flag) || allowed.With(missing...).Refusal(asked) != "" {
		t.Errorf("%+v on %+v: %q (%s), want %q", asked, allowed, why, command, flag)
	}
}

func FuzzParseMount(f *testing.F) {
	f.Add("/srv/../media:/m:ro")
	f.Fuzz(func(t *testing.T, text string) {
		if m, ok := ParseMount(text); ok && (!path.IsAbs(m.From) || strings.Contains(m.From+"/", "/../") || Mounts(state.Launch{Mounts: text})[0] != m) {
			t.Errorf("%q is %+v", text, m)
		}
	})
}
