package cli

import (
	"cmp"
	"context"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"github.com/isonomia-mesh/isonomia/node"
	"github.com/isonomia-mesh/isonomia/node/locate"
	"github.com/isonomia-mesh/isonomia/node/monitor/doctor"
)

func hasOwnNode() bool { return isNodeDataDir(node.DefaultDir()) }

func isNodeDataDir(dir string) bool {
	_, err := os.Stat(filepath.Join(dir, "node.key"))
	return err == nil
}

// examineNode checks this machine as a node. Its settings come from doctor's flags, then the running agent's flags, then the configuration file.
func (f *doctorFlags) examineNode(ctx context.Context, c *console) (doctor.Observed, error) {
	dir, err := f.dataDir(c)
	if err != nil {
		return doctor.Observed{}, err
	}
	agent, given := parseAgentFlags(node.FindAgent(dir))
	agent.config = cmp.Or(f.config, agent.config)
	cfg, unreadable := agent.nodeConfig(given)
	cfg.Dir, cfg.Bind, cfg.Name = dir, cmp.Or(f.bind, cfg.Bind), cmp.Or(f.name, cfg.Name)
	o := node.Examine(ctx, cfg, f.peers)
	o.Node.File, o.Node.ConfigErr = agent.config, cmp.Or(unreadable, o.Node.ConfigErr)
	return o, nil
}

func (f *doctorFlags) dataDir(c *console) (string, error) {
	dir := f.data
	if dir == "" && f.config != "" {
		cfg, _ := node.LoadConfig(f.config) // an error is reported as a finding later
		dir = cfg.Dir
	}
	if dir != "" {
		return filepath.Abs(dir)
	}
	named := cmp.Or(c.node, c.getenv("ISONOMIA_NODE"))
	if named == "" { // look for the node's key, because a stopped agent has no socket
		if !hasOwnNode() && isNodeDataDir(locate.SystemDataDir) {
			return locate.SystemDataDir, nil
		}
		return node.DefaultDir(), nil
	}
	socket := locate.Socket(named)
	if target, err := filepath.EvalSymlinks(socket); err == nil {
		socket = target
	}
	if !strings.HasSuffix(socket, socketName) {
		return "", usagef("specify the data directory with --data", "%s is neither a saved login nor the socket %s in a node's data directory", socket, socketName)
	}
	return filepath.Abs(filepath.Dir(socket))
}

// parseAgentFlags parses the command line of a running agent. If no agent runs, given reports false for every flag.
func parseAgentFlags(p doctor.Process) (f *agentFlags, given func(string) bool) {
	f, cmd := &agentFlags{}, &cobra.Command{FParseErrWhitelist: cobra.FParseErrWhitelist{UnknownFlags: true}}
	f.register(cmd)
	if p.WorkDir == "" { // no agent runs, or it belongs to another user, whose configuration file may be unreadable
		f.bind, p.Args = "", nil
	}
	_ = cmd.ParseFlags(p.Args) // the error is ignored, because the running agent has already accepted these flags
	if f.config != "" && !filepath.IsAbs(f.config) {
		f.config = filepath.Join(p.WorkDir, f.config)
	}
	return f, cmd.Flags().Changed
}
