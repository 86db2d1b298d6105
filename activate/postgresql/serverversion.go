package postgresql

import (
	"context"
	"path/filepath"
	"strings"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/model/types"
)

var _ activate.ServerVersioner = (*Module)(nil)

// ServerVersion implements activate.ServerVersioner.
func (m *Module) ServerVersion(ctx context.Context, settings map[string]string) (string, error) {
	release, err := serverOf(settings).names(ctx, versionQuery)
	if err != nil {
		return "", err
	}
	return types.ProductPostgreSQL + " " + strings.Join(release, ""), nil
}

// ServerFile implements activate.ServerVersioner.
func (m *Module) ServerFile(settings map[string]string) string {
	if s := serverOf(settings); filepath.IsAbs(s.socket) {
		return filepath.Join(s.socket, ".s.PGSQL."+s.port)
	}
	return ""
}
