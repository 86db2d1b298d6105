package remote_test

import (
	"testing"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
)

func TestMain(m *testing.M) {
	testkit.SkipLongByDefault()
	m.Run()
}
