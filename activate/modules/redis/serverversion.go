package redis

import (
	"context"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/runner"
)

var _ activate.ServerVersioner = (*Module)(nil)

// ServerVersion returns the product and version of the server program that the settings name. See activate.ServerVersioner.
func (m *Module) ServerVersion(ctx context.Context, settings map[string]string) (string, error) {
	return serverVersion(ctx, settings, runner.Nobody())
}

// ServerFile returns the path of the server program, which is replaced when its version changes. See activate.ServerVersioner.
func (m *Module) ServerFile(settings map[string]string) string {
	path, _ := findProgram(serverProgramSuffix, settings) // ServerVersion reports this error
	return path
}
