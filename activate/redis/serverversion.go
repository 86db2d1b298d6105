package redis

import (
	"context"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/runner"
)

var _ activate.ServerVersioner = (*Module)(nil)

// ServerVersion implements activate.ServerVersioner.
func (m *Module) ServerVersion(ctx context.Context, settings map[string]string) (string, error) {
	return serverVersion(ctx, settings, runner.Nobody())
}

// ServerFile implements activate.ServerVersioner.
func (m *Module) ServerFile(settings map[string]string) string {
	path, _ := findProgram(serverProgramSuffix, settings) // ServerVersion reports this error
	return path
}
