//go:build linux

package testcluster

import (
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
)

// TestSystemdUnits_Long deploys, changes and undeploys a unit, through an agent on a machine that runs systemd.
func TestSystemdUnits_Long(t *testing.T) {
	Require(t)
	t.Parallel()
	model := func(answer string) string {
		return writeModel(t, map[string]string{
			"services.hcl":    "service \"web\" {\n type = \"systemd-unit\"\n package = \"./web\"\n settings = { answer = \"" + answer + "\", port = self.port.http }\n port \"http\" {}\n}\n",
			"web/run":         "[ $2 != broken ] || exit 3\nexec python3 -m http.server $1\n",
			"web/web.service": "[Service]\nUser=nobody\nExecStartPre=+/bin/sh -c 'echo @answer@ > /run/answer'\nExecStart=/bin/sh @package@/run @port@ @answer@\n"}, nil)
	}
	said, err := testkit.Systemd(t, strings.NewReplacer("PROGRAM", Build(t), "FIRST", model("first"), "SECOND", model("second"), "BROKEN", model("broken")).Replace(`
exec 2>&1
data=$TMPDIR/data ISONOMIA_NODE=$TMPDIR/data/api.sock; export ISONOMIA_NODE
start() { PROGRAM agent --data $data --bind 127.0.0.1:7878 --name n1 "$@" > $TMPDIR/log & pid=$!; until PROGRAM members > /dev/null; do sleep 0.2; done; }
ip link set lo up
start --bootstrap
PROGRAM deploy --yes FIRST; echo "without the right: $?"
kill $pid; wait $pid
start --allow-root
sleep 6 # it announces that
PROGRAM deploy --yes FIRST && cat /run/answer && systemctl is-active web.service
python3 -c 'import time, urllib.request as r; time.sleep(1); print("port 8000:", r.urlopen("http://127.0.0.1:8000").status)'
PROGRAM deploy --yes SECOND && cat /run/answer
PROGRAM deploy --yes BROKEN; echo "broken: $?"; cat /run/answer; systemctl is-active web.service
PROGRAM undeploy --yes; systemctl is-active web.service
kill $pid; wait $pid`))
	for _, want := range []string{"the node does not allow services to run as root", "without the right: 1\n", "\nfirst\nactive\nport 8000: 200\n", "\nsecond\n", "broken: 4\nsecond\nactive\n", "\ninactive\n"} {
		if !strings.Contains(said, want) {
			t.Errorf("it does not say %q: %v", want, err)
		}
	}
	if t.Failed() {
		t.Log(said)
	}
}
