package mysql

import (
	"os"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/runner"
)

// Shell returns the command for an interactive client on the database.
func (m *Module) Shell(in activate.Instance) (runner.Command, error) {
	s := serverOf(in.Settings)
	client, err := findClient(s.dirs...)
	if err != nil {
		return runner.Command{}, err
	}
	c := s.command(client.name, "--no-auto-rehash", "--database="+databaseOf(in)) // to complete names, the client would open all views
	c.Env = append(c.Env, "MYSQL_UNIX_PORT="+s.socket)
	if s.password != "" {
		c.User = runner.Nobody()
	} else if !in.Spec.MayBeRoot && c.User == nil && os.Geteuid() == 0 {
		c.Args, c.Closed = append(append(c.Args, client.sandboxOptions...), "--local-infile=0"), true // socket login needs the system's root
		c.Env = append(c.Env, "EDITOR=/bin/false", "VISUAL=/bin/false", "MYSQL_HISTFILE=/dev/null")   // the sandbox still opens an editor
	}
	return c, nil
}
