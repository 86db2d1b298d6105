package plan

import (
	"fmt"
	"path"
	"slices"
	"strconv"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// What a client of Redis gets unless it asks for something else.
const (
	redisUser     = "default"
	redisDatabase = "0"
)

// stateDir returns a service's state directory on a node; "" if the node has not announced its data directory.
func (c *composer) stateDir(s *config.Service, node string) string {
	data := c.in.State.Nodes.At(node).Attributes[state.DataAttribute]
	if data == "" {
		return ""
	}
	if s.OnMirror() {
		return path.Join(data, types.MirroredStatePath(c.in.System, s.Name))
	}
	return path.Join(data, types.StatePath(c.in.System, s.Name))
}

// ownState returns self.state; "" for a service that does not name it.
func (c *composer) ownState(s *config.Service, node string) string {
	if !s.ReadsState() {
		return ""
	}
	c.needsVersion7(s, "self.state")
	dir := c.stateDir(s, node)
	if dir == "" {
		c.fail(s.Range, fmt.Sprintf("the value of self.state is not known, because node %s has not announced its data directory", c.in.State.NodeName(node)), "Wait until the node has connected to the cluster, and try again.")
	}
	return dir
}

// addConnection gives d, an instance of a dependency on a node, the optional outputs that s names.
func (c *composer) addConnection(s *config.Service, alias string, d config.DepScope, node string) {
	target := c.named[d.Service]
	for _, o := range types.Of(target.Type).Outputs {
		if !o.Optional || !s.Reads(alias, o.Name) {
			continue
		}
		c.needsVersion7(s, "dep."+alias+"."+o.Name)
		if o.Name == types.ReadURL {
			c.needsVersion(state.ReplicationVersion, s, "dep."+alias+"."+o.Name)
		}
		parts := connection(s.Name, target.Type, d, c.settings(target, node))
		d.Outputs[o.Name] = parts[o.Name]
		if o.Name == types.LoginPassword { // without it, PostgreSQL's user is the administrator, as in every release
			d.Outputs[types.LoginUser] = parts[types.LoginUser]
		}
	}
}

// connection returns the optional outputs of a database for the service named client.
func connection(client, typ string, d config.DepScope, settings map[string]string) map[string]string {
	if t := types.Of(typ); t.HasLogin() {
		return map[string]string{
			types.LoginUser:     types.Login(t.Database(d.Service, settings), client),
			types.LoginPassword: state.SecretPlaceholder(state.LoginSecret(d.Service, client)),
			types.ReadURL:       d.Outputs[types.LoginURL],
			types.LoginPort:     t.Port(settings),
		}
	}
	parts := map[string]string{types.LoginUser: redisUser, types.LoginDatabase: redisDatabase}
	for _, port := range d.Ports { // there is one
		parts[types.LoginURL] = fmt.Sprintf("redis://%s:%s@%s/%s", redisUser, state.URLText(d.Outputs[types.LoginPassword]), types.HostPort(d.Host, strconv.Itoa(port)), redisDatabase)
	}
	return parts
}

func (c *composer) needsVersion7(s *config.Service, name string) { c.needsVersion(7, s, name) }

// needsVersion refuses a name that an older leader could not evaluate when it adapts the deployment.
func (c *composer) needsVersion(version int, s *config.Service, name string) {
	summary := fmt.Sprintf("service %q cannot use %s yet, because a node runs an older release", s.Name, name)
	if c.in.State.Version < version && !slices.ContainsFunc(c.diags, func(d config.Diagnostic) bool { return d.Summary == summary }) {
		c.fail(s.Range, summary, upgradeHint)
	}
}
