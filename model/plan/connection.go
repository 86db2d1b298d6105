package plan

import (
	"fmt"
	"path"
	"strconv"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// The Redis user and database that a client gets by default.
const (
	redisUser     = "default"
	redisDatabase = "0"
)

// dataDirOnNode returns the directory of a service's data on a node, or "" if the node has not reported its data directory.
func (c *composer) dataDirOnNode(s *config.Service, node string) string {
	data := c.in.State.Nodes.At(node).Attributes[state.DataAttribute]
	if data == "" {
		return ""
	}
	if s.OnMirror() {
		return path.Join(data, types.MirroredStatePath(c.in.System, s.Name))
	}
	return path.Join(data, types.StatePath(c.in.System, s.Name))
}

// evaluateSelfStateDir returns the value of the model expression self.state, or "" if the service does not use that expression.
func (c *composer) evaluateSelfStateDir(s *config.Service, node string) string {
	if !s.ReadsState() {
		return ""
	}
	dir := c.dataDirOnNode(s, node)
	if dir == "" {
		c.fail(s.Range, fmt.Sprintf("the value of self.state is not known, because node %s has not announced its data directory", c.in.State.NodeName(node)), "Wait until the node has connected to the cluster, and try again.")
	}
	return dir
}

func (c *composer) addConnectionOutputs(s *config.Service, alias string, d config.DepScope, node string) {
	target := c.named[d.Service]
	for _, o := range types.Of(target.Type).Outputs {
		if !o.Optional || !s.Reads(alias, o.Name) {
			continue
		}
		parts := connectionOutputs(s.Name, target.Type, d, c.settings(target, node))
		d.Outputs[o.Name] = parts[o.Name]
		if o.Name == types.LoginPassword { // A client that does not read the password output keeps PostgreSQL's administrator as its user, as in earlier releases.
			d.Outputs[types.LoginUser] = parts[types.LoginUser]
		}
	}
}

func connectionOutputs(client, typ string, d config.DepScope, settings map[string]string) map[string]string {
	if t := types.Of(typ); t.HasLogin() {
		return map[string]string{
			types.LoginUser:     types.Login(t.Database(d.Service, settings), client),
			types.LoginPassword: state.SecretPlaceholder(state.LoginSecret(d.Service, client)),
			types.ReadURL:       d.Outputs[types.LoginURL],
			types.LoginPort:     t.Port(settings),
		}
	}
	parts := map[string]string{types.LoginUser: redisUser, types.LoginDatabase: redisDatabase}
	for _, port := range d.Ports { // Redis has exactly one port.
		parts[types.LoginURL] = fmt.Sprintf("redis://%s:%s@%s/%s", redisUser, state.URLText(d.Outputs[types.LoginPassword]), types.HostPort(d.Host, strconv.Itoa(port)), redisDatabase)
	}
	return parts
}
