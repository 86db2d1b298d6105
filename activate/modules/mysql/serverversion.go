package mysql

import (
	"context"

	"github.com/isonomia-mesh/isonomia/activate"
)

var _ activate.ServerVersioner = (*Module)(nil)

// ServerVersion returns the product and version of the server that the settings name. See activate.ServerVersioner.
func (m *Module) ServerVersion(ctx context.Context, settings map[string]string) (string, error) {
	p, err := serverOf(settings).detectProduct(ctx)
	if err != nil {
		return "", err
	}
	return p.String(), nil
}

// ServerFile returns the server's socket, which is recreated when the server's version changes. See activate.ServerVersioner.
func (m *Module) ServerFile(settings map[string]string) string {
	return serverOf(settings).socket
}
