package client

import (
	"os"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
	"github.com/isonomia-mesh/isonomia/node/api"
)

func TestWithoutLoginOnAnotherSystem(t *testing.T) {
	t.Parallel()
	home := t.TempDir()
	err := new(Client).connect(Config{Getenv: func(string) string { return home }}, "darwin")
	if api.CodeOf(err) != api.CodeUnreachable || !strings.Contains(asAPIError(err).Hint, "isonomia login") {
		t.Errorf("got %+v", err)
	}
}

func TestModelErrorHasThePlace(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	testkit.Check(t, os.WriteFile(dir+"/s.hcl", []byte("\nservise \"web\" {}\n"), 0o600))
	_, err := Load(t.Context(), dir, LoadOptions{})
	if api.CodeOf(err) != api.CodeInvalidModel || asAPIError(err).Where != "s.hcl:2" || !strings.Contains(err.Error(), "servise") {
		t.Errorf("got %v", err)
	}
}
