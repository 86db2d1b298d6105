package mysql

import (
	"context"

	"github.com/isonomia-mesh/isonomia/activate"
)

var _ activate.ServerVersioner = (*Module)(nil)

// ServerVersion implements activate.ServerVersioner.
func (m *Module) ServerVersion(ctx context.Context, settings map[string]string) (string, error) {
	p, err := serverOf(settings).detectProduct(ctx)
	if err != nil {
		return "", err
	}
	return p.String(), nil
}

// ServerFile implements activate.ServerVersioner.
func (m *Module) ServerFile(settings map[string]string) string {
	return serverOf(settings).socket
}
