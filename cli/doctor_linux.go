package cli

import (
	"cmp"
	"context"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"github.com/isonomia-mesh/isonomia/internal/doctor"
	"github.com/isonomia-mesh/isonomia/internal/locate"
	"github.com/isonomia-mesh/isonomia/node"
)

func hasOwnNode() bool { return holdsNode(node.DefaultDir()) }

func holdsNode(dir string) bool {
	_, err := os.Stat(filepath.Join(dir, "node.key"))
	return err == nil
}

// examineNode takes the settings from the doctor's flags, then from those of a running agent, then from the file.
func (f *doctorFlags) examineNode(ctx context.Context, c *console) (doctor.Observed, error) {
	dir, err := f.dataDir(c)
	if err != nil {
		return doctor.Observed{}, err
	}
	agent, given := flagsOf(node.FindAgent(dir))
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
		cfg, _ := node.LoadConfig(f.config) // an error becomes a finding later
		dir = cfg.Dir
	}
	if dir != "" {
		return filepath.Abs(dir)
	}
	named := cmp.Or(c.node, c.getenv("ISONOMIA_NODE"))
	if named == "" { // a stopped agent has no socket
		if !hasOwnNode() && holdsNode(locate.SystemDataDir) {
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

// flagsOf parses the command line of an agent. Without a process, no flag is given.
func flagsOf(p doctor.Process) (f *agentFlags, given func(string) bool) {
	f, cmd := &agentFlags{}, &cobra.Command{FParseErrWhitelist: cobra.FParseErrWhitelist{UnknownFlags: true}}
	f.register(cmd)
	if p.WorkDir == "" { // none runs, or another user's, whose file this one may not read
		f.bind, p.Args = "", nil
	}
	_ = cmd.ParseFlags(p.Args) // the agent has accepted them
	if f.config != "" && !filepath.IsAbs(f.config) {
		f.config = filepath.Join(p.WorkDir, f.config)
	}
	return f, cmd.Flags().Changed
}
