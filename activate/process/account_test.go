package process

import (
	"errors"
	"os"
	"testing"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/runner"
)

func TestUserOfAContainerRunsNothingOutside(t *testing.T) {
	t.Parallel()
	b := Beside{Argv: []string{"/bin/true"}, As: &Account{contained: true}}
	_, _, ran := b.Ask(t.Context(), os.Getpid())
	_, copied := b.newCopyJob(os.Getpid(), runner.Command{}, Copy{})
	if !errors.Is(ran, activate.ErrNotRunning) || os.Geteuid() == 0 && !errors.Is(copied, activate.ErrNotRunning) {
		t.Errorf("exec: %v; cp: %v", ran, copied)
	}
}
