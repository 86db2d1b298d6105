package postgresql

import (
	"context"
	"path/filepath"
	"strings"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/model/types"
)

var _ activate.ServerVersioner = (*Module)(nil)

// ServerVersion returns the product and version of the server that the settings name. See activate.ServerVersioner.
func (m *Module) ServerVersion(ctx context.Context, settings map[string]string) (string, error) {
	release, err := serverOf(settings).names(ctx, versionQuery)
	if err != nil {
		return "", err
	}
	return types.ProductPostgreSQL + " " + strings.Join(release, ""), nil
}

// ServerFile returns the server's Unix socket, or "" if the settings name a TCP host. See activate.ServerVersioner.
func (m *Module) ServerFile(settings map[string]string) string {
	if s := serverOf(settings); filepath.IsAbs(s.socket) {
		return filepath.Join(s.socket, ".s.PGSQL."+s.port)
	}
	return ""
}
