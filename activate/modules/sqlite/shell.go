package sqlite

import (
	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/modules/statedir"
	"github.com/isonomia-mesh/isonomia/activate/runner"
)

// Shell returns the command for sqlite3 on the database.
func (m *Module) Shell(in activate.Instance) (runner.Command, error) {
	dir := statedir.Place(in.StateDir).Live()
	owner, err := statedir.OwnerAt(dir)
	return runner.Command{Program: "sqlite3", Args: []string{file}, Dir: dir, User: owner.User()}, err
}
