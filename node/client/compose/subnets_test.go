package compose

import (
	"fmt"
	"strings"
	"testing"
)

func TestFixedAddressesThatCannotWork(t *testing.T) {
	t.Parallel()
	const (
		fixed    = "    networks: {back: {ipv4_address: 172.20.0.5}}\n"
		subnet   = "ipam: {config: [{subnet: 172.20.0.0/24}]}"
		replicas = "services:\n  db:\n    image: postgres\n    volumes: ['pg:/var/lib/postgresql/data']\n    x-isonomia: {database: {replicas: 1}}\n"
	)
	for name, c := range map[string]struct {
		yaml, says string
		isRefused  bool
	}{
		"bridge":    {web + fixed + "networks: {back: {" + subnet + "}}", "", false},
		"no subnet": {web + fixed + "networks: {back: {}}", "which has no subnet", true},
		"macvlan":   {web + fixed + "networks: {back: {driver: macvlan, " + subnet + "}}", "the network has the driver macvlan", false},
		"replicas":  {replicas + fixed + "volumes: {pg: }\nnetworks: {back: {" + subnet + "}}", "db cannot have a fixed address", true},
	} {
		m := load(t, c.yaml, nil).Translate(nil)
		if says := fmt.Sprint(m.Diagnostics); m.Diagnostics.HasErrors() != c.isRefused || !strings.Contains(says, c.says) {
			t.Errorf("%s: it says %q", name, says)
		}
	}
}
