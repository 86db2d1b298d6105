package mysql

import (
	"fmt"
	"path/filepath"
	"slices"

	"github.com/isonomia-mesh/isonomia/activate/runner"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// clientProgram is the command-line client of MariaDB or of MySQL. Either client works with both servers.
type clientProgram struct {
	name           string
	scriptOptions  []string // the client's options for running a script
	sandboxOptions []string // options for an interactive user who must not run programs or read files through the client
}

// clientPrograms lists MariaDB's client first, because that client is also installed under the name mysql.
var clientPrograms = []clientProgram{
	{
		name:           "mariadb",
		scriptOptions:  []string{"--loose-skip-print-query-on-error"}, // do not print failed statements, which contain data and password hashes
		sandboxOptions: []string{"--sandbox"},
	},
	{
		name:          "mysql",
		scriptOptions: []string{"--comments"}, // without --comments, the client would strip MariaDB's executable comments
		// MySQL's client has no sandbox, and disables its built-in commands only in batch mode.
		sandboxOptions: []string{"--batch", "--binary-mode", "--table", "--unbuffered", "--force"},
	},
}

// findClient returns the client program from the first directory that has one. If none has, it returns MariaDB's client with an error.
func findClient(dirs ...string) (clientProgram, error) {
	for _, dir := range searchPath(dirs) {
		for _, c := range clientPrograms {
			if hasProgram(dir, c.name) {
				return c, nil
			}
		}
	}
	_, err := runner.Find(clientPrograms[0].name, dirs...)
	return clientPrograms[0], fmt.Errorf(`%w; "mysql" was not found either: install one of these clients, or %s`, err, missingProgramHint)
}

var missingProgramHint = fmt.Sprintf("specify the program's directory in the setting %s (outside /usr, that needs isonomia node allow --allow-root if %s is root)", types.MySQLPrograms, types.MySQLUsername)

func searchPath(dirs []string) []string { return slices.Concat(dirs, filepath.SplitList(runner.Path)) }

func hasProgram(dir, name string) bool {
	path, err := runner.Find(name, dir)
	return err == nil && path == filepath.Join(dir, name)
}
