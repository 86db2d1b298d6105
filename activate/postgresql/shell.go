package postgresql

import (
	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/runner"
)

// Shell returns the command for psql on the database. Its environment works for other PostgreSQL programs, too.
func (m *Module) Shell(in activate.Instance) (runner.Command, error) {
	return serverOf(in.Settings).command(databaseOf(in), "psql"), nil
}
