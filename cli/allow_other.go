//go:build !linux

package cli

import (
	"context"

	"github.com/isonomia-mesh/isonomia/cli/provision"
)

func (*console) findOwnNode(context.Context) ownNode { return ownNode{} }

func (ownNode) allow(context.Context, provision.AllowOptions) (provision.MachineReport, error) {
	return provision.MachineReport{}, needsLinuxError("a node", useLinuxHint)
}
