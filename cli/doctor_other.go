//go:build !linux

package cli

import (
	"context"

	"github.com/isonomia-mesh/isonomia/node/monitor/doctor"
)

func hasOwnNode() bool { return false }

func (*doctorFlags) examineNode(context.Context, *console) (doctor.Observed, error) {
	return doctor.Observed{}, needsLinuxError("checking a node", "on this operating system, the command can only check a login: see isonomia login")
}
