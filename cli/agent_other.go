//go:build !linux

package cli

import (
	"runtime"
	"strings"

	"github.com/spf13/cobra"

	"github.com/isonomia-mesh/isonomia/internal/version"
)

// linkedVersion replaces node.Version on systems other than Linux, where the agent is not compiled. The linker sets it.
var linkedVersion = version.Unset

func ownVersion() string { return version.Of(linkedVersion) }

func agentHelpers() []*cobra.Command { return nil }

const useLinuxHint = "run this command on a Linux machine, in a virtual machine or in WSL"

func newAgentCommand(*console) *cobra.Command {
	return newLinuxOnlyCommand("agent", "Run the agent of a node", useLinuxHint+"; to use a cluster from this computer: isonomia login")
}

func newDevCommand(*console) *cobra.Command {
	return newLinuxOnlyCommand("dev", "Run a whole cluster on this machine", useLinuxHint+"; to check a Compose file or an HCL model on this computer: isonomia config check")
}

func newBackupFetchCommand(*console) *cobra.Command {
	return newLinuxOnlyCommand("fetch", "Download a service's data from a backup", useLinuxHint)
}

// newLinuxOnlyCommand returns a stub command that ignores its arguments, and fails with a hint that the real command needs Linux.
func newLinuxOnlyCommand(name, short, hint string) *cobra.Command {
	return &cobra.Command{Use: name, Short: short + " (needs Linux)", DisableFlagParsing: true,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return needsLinuxError(strings.TrimPrefix(cmd.CommandPath(), "isonomia "), hint)
		}}
}

func needsLinuxError(what, hint string) error {
	return usagef(hint, "%s needs Linux; on %s this program is only a client", what, runtime.GOOS)
}
