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

const useLinux = "run it on a Linux machine, in a virtual machine or in WSL"

func newAgentCommand(*console) *cobra.Command {
	return linuxOnly("agent", "Run this machine's node", useLinux+"; to use its cluster from here: isonomia login")
}

func newDevCommand(*console) *cobra.Command {
	return linuxOnly("dev", "Run a whole cluster on this machine", useLinux+"; to check a model here: isonomia config check")
}

func newBackupFetchCommand(*console) *cobra.Command {
	return linuxOnly("fetch", "Get a service's data from a remote", useLinux)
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
