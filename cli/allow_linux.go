package cli

import (
	"context"
	"path/filepath"
	"time"

	"github.com/isonomia-mesh/isonomia/cli/provision"
	"github.com/isonomia-mesh/isonomia/node"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/permissions"
	"github.com/isonomia-mesh/isonomia/node/security/trust"
)

// findOwnNode returns the node whose socket the command would use, or else the one that this machine has by default. Its agent need not run.
func (c *console) findOwnNode(ctx context.Context) ownNode {
	var f doctorFlags
	if !hasOwnNode() && c.clientConfig().Node == "" {
		f.config = systemConfigFile // it may name another data directory
	}
	dir, err := f.dataDir(c)
	if err != nil {
		return ownNode{}
	}
	if cluster, err := trust.Load(filepath.Join(dir, "cluster.json")); err == nil {
		login, err := c.clientConfig().OpenLogin()
		return ownNode{dir: dir, name: cluster.Get().Name, isOfOtherCluster: err == nil && login.Person().Cluster != cluster.Get().ID}
	}
	if !node.FindAgent(dir).Runs {
		return ownNode{}
	}
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	agent := api.NewClient(filepath.Join(dir, socketName))
	defer agent.Close()
	version, _ := agent.Version(ctx) // only root reads the file above; without a name, the node is meant only if no node is named
	return ownNode{dir: dir, name: version.Node}
}

func (n ownNode) allow(ctx context.Context, o provision.AllowOptions) (provision.MachineReport, error) {
	after, notes, err := permissions.Change(ctx, n.dir, o.Permissions, o.Remove)
	return provision.MachineReport{Destination: n.dir, Node: n.name, Steps: []provision.Step{}, Allowed: after.Allowed, Done: err == nil, Warnings: notes}, err
}
