package sockhook

import (
	"testing"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
)

func TestTry(t *testing.T) {
	if err := Try(testkit.Cgroup(t)); err != nil {
		t.Fatal(err)
	}
}
