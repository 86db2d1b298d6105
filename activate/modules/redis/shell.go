package redis

import (
	"errors"
	"net"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/runner"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// Shell returns the command for redis-cli or valkey-cli on the server, as its default user.
func (m *Module) Shell(in activate.Instance) (runner.Command, error) {
	addr, err := address(in)
	if err != nil {
		return runner.Command{}, err
	}
	client, err := findProgram(clientProgramSuffix, in.Settings)
	if err != nil {
		return runner.Command{}, err
	}
	host, port, err := net.SplitHostPort(addr)
	c := runner.Command{Program: client, Args: []string{"-h", host, "-p", port}, Dirs: []string{types.RedisPrograms.In(in.Settings)}}
	w, err2 := wishesOf(in)
	if password := w.password(in); password != "" {
		c.Env = []string{"REDISCLI_AUTH=" + password}
	}
	return c, errors.Join(err, err2)
}
