package previews

import (
	"fmt"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/modeltest"
	"github.com/isonomia-mesh/isonomia/model/state"
)

func TestACopyIsRefusedAWayOut(t *testing.T) {
	t.Parallel()
	s := &state.State{}
	s.Previews = s.Previews.Set("pr-1", state.Preview{CopyOf: "shop", Outgoing: true})
	site := func(setting string) string {
		return container("web", `port "http" { to = 80 }`) + "ingress \"pr-1.shop.test\" {\nservice = \"web\"\n" + setting + "\n}\n"
	}
	for text, want := range map[string]string{
		site(""):                            "",
		site(`forward_auth = "web/verify"`): "",
		site(`forward_auth = "http://sso.shop.internal:80/verify"`):         "checks logins at sso.shop.internal:80",
		site(`path "/old" { upstream = "http://old.test" }`):                "forwards requests to old.test:80",
		container("web", "", "data") + `service "data" { type = "volume" }`: "",
		container("web", "run { host_network = true }"):                     "uses the network of its node",
		modeltest.Service("web", ""):                                        "runs outside a container",
		`service "db" { type = "mysql-database" }`:                          "runs outside a container",
	} {
		m := modeltest.Parse(t, text)
		if diags := CheckNetwork(s, "pr-1", m); diags.HasErrors() != (want != "") || !strings.Contains(fmt.Sprint(diags), want) {
			t.Errorf("%s: %v; want %q", text, diags, want)
		}
		if diags := CheckNetwork(s, "shop", m); diags.HasErrors() {
			t.Errorf("%s is refused for a system that is no copy: %v", text, diags)
		}
	}
}

func TestOnlyTheSourceGivesTheInternet(t *testing.T) {
	t.Parallel()
	c := modeltest.NewCluster(t, 1)
	c.Upgrade()
	closed := modeltest.Service("web", "")
	open := closed + "previews { outgoing = true }\n"
	c.Must(state.SetPreview{System: "pr-1", Preview: state.Preview{CopyOf: "default", Outgoing: true}}, state.SetPreview{System: "pr-2", Preview: state.Preview{CopyOf: "default"}})
	c.Run(open)
	c.DeploySystem("pr-2", open)
	for source, want := range map[string]bool{"default": true, "pr-1": true, "pr-2": false, "gone": false} {
		if AllowsOutgoing(config.ParseKnown, c.S, source) != want {
			t.Errorf("a copy of %s gets the internet: %t", source, !want)
		}
	}
	if commands := WithdrawOutgoing(config.ParseKnown, c.S); len(commands) > 0 {
		t.Errorf("withdrawn although it is allowed: %v", commands)
	}
	c.Run(closed)
	for _, command := range WithdrawOutgoing(config.ParseKnown, c.S) {
		c.Must(command)
	}
	if p := c.S.Previews.At("pr-1"); p.Outgoing || p.CopyOf != "default" {
		t.Errorf("after the source has withdrawn it: %+v", p)
	}
}
