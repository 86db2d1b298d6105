package agent

import (
	"os"
	"testing"

	"github.com/isonomia-mesh/isonomia/activate/keeper"
	"github.com/isonomia-mesh/isonomia/internal/testkit"
)

// TestMain makes the test binary a keeper too: BINARY keeper DIR.
func TestMain(m *testing.M) {
	if len(os.Args) == 3 && os.Args[1] == "keeper" {
		testkit.Exit(keeper.Main(os.Args[2]))
	}
	testkit.SkipLongByDefault()
	m.Run()
}
