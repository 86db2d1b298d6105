//go:build linux

package testcluster

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
	"github.com/isonomia-mesh/isonomia/testcluster/pages"
)

// startExample does what make example does after its build. It also finds the node that the README calls n3.
const startExample = `isonomia dev guestbook >printed 2>&1 &
dev=$!
trap 'kill -INT $dev; wait $dev' EXIT
until grep -q 'Published at' printed; do kill -0 $dev; sleep 0.1; done
eval "$(grep 'export ISONOMIA_NODE' printed)"
[ -z "$(isonomia --help 2>&1 >/dev/null)" ] # only a real process shows what libraries write to stderr
node=$(isonomia ps -p guestbook | grep -ow 'n[1-3]')
`

// TestExample_Long follows the first run of the README, and compares the output with what the README shows.
func TestExample_Long(t *testing.T) {
	needs(t, "/usr/*bin/runc", "/usr/bin/curl")
	t.Parallel()
	dir := t.TempDir()
	runHere(t, "cp", "-r", "../examples/guestbook", dir)
	runHere(t, filepath.Join(dir, "guestbook", "make-image.sh"))
	blocks, err := pages.Read("..", "README.md")
	succeeded(t, err)
	var commands, shown string
	for _, b := range blocks {
		switch {
		case b.Notes[pages.Step] == "":
		case b.Language == "sh":
			commands += strings.ReplaceAll(b.Text, "n3", "$node")
		default:
			shown += b.Text
		}
	}
	if commands == "" || shown == "" {
		t.Fatal("the README has no first run")
	}
	machine := New(t, 1).Node(0)
	succeeded(t, machine.typeIn(dir, startExample+"exec >>commands-printed\n"+commands))
	printed, err := os.ReadFile(filepath.Join(dir, "printed"))
	succeeded(t, err)
	later, err := os.ReadFile(filepath.Join(dir, "commands-printed"))
	succeeded(t, err)
	all := strings.ReplaceAll(string(printed)+string(later), "/var/tmp/", "/tmp/") // dev avoids a /tmp that is in memory
	if missing := testkit.MissingOutput(shown, all); missing != "" {
		t.Errorf("the README shows %q, and the output is:\n%s", missing, all)
	}
}
