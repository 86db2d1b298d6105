package hosts

import (
	"testing"

	"github.com/isonomia-mesh/isonomia/model/state"
)

func TestContainersOwnEntriesWin(t *testing.T) {
	t.Parallel()
	got := mergeContainerHosts("10.0.0.2 web\n10.0.0.7 DB", "127.0.1.1 machine\n10.0.0.9 nas\n240.0.0.1 db.shop.internal db\n240.0.0.2 web\n")
	if got != "127.0.0.1 localhost\n::1 localhost ip6-localhost ip6-loopback\n10.0.0.2 web\n10.0.0.7 DB\n10.0.0.9 nas\n240.0.0.1 db.shop.internal\n" {
		t.Error(got)
	}
}

func TestContainersWaitAsLongAsTheMachine(t *testing.T) {
	t.Parallel()
	own := state.Container{NameServers: "192.0.2.1", SearchDomains: "b\na", ResolverOptions: "ndots:2\nuse-vc"}
	if got := ContainerResolvConf("search c\n", own); got != "nameserver 127.0.0.11\noptions ndots:2 use-vc\nsearch b a\n" {
		t.Error(got)
	}
	if got := ContainerResolvConf("options ndots:5 timeout:9 rotate\n#options attempts:1\n", state.Container{}); got != "nameserver 127.0.0.11\noptions ndots:0 timeout:9\n" {
		t.Error(got)
	}
}
