package postgresql

import (
	"context"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/runner"
)

// Shell returns the command for psql on the database. Its environment works for other PostgreSQL programs, too.
func (m *Module) Shell(in activate.Instance) (runner.Command, error) {
	s := serverFor(in)
	s.options = ""                                                  // its commits wait for the replicas
	if d, err := s.choosePgDump(context.Background()); err == nil { // else the program will say what is wrong
		s.dirs = d.dirs
	}
	return s.command(databaseOf(in), "psql"), nil
}
