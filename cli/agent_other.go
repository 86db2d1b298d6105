//go:build !linux

package cli

import (
	"runtime"
	"strings"

	"github.com/spf13/cobra"

	"github.com/isonomia-mesh/isonomia/internal/version"
)

// linkedVersion stands in for node.Version. The build sets it.
var linkedVersion = version.Unset

func ownVersion() string { return version.Of(linkedVersion) }

func agentHelpers() []*cobra.Command { return nil }

const useLinux = "run this command on a Linux machine, in a virtual machine or in WSL"

func newAgentCommand(*console) *cobra.Command {
	return linuxOnly("agent", "Run the agent of a node", useLinux+"; to use a cluster from this computer: isonomia login")
}

func newDevCommand(*console) *cobra.Command {
	return linuxOnly("dev", "Run a whole cluster on this machine", useLinux+"; to check a Compose file or an HCL model on this computer: isonomia config check")
}

func newBackupFetchCommand(*console) *cobra.Command {
	return linuxOnly("fetch", "Download a service's data from a backup", useLinux)
}

// linuxOnly returns a command that says what to do instead, whatever its arguments are.
func linuxOnly(name, short, hint string) *cobra.Command {
	return &cobra.Command{Use: name, Short: short + " (needs Linux)", DisableFlagParsing: true,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return needsLinux(strings.TrimPrefix(cmd.CommandPath(), "isonomia "), hint)
		}}
}

func needsLinux(what, hint string) error {
	return usagef(hint, "%s needs Linux; on %s this program is only a client", what, runtime.GOOS)
}
