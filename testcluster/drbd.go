//go:build linux

package testcluster

import (
	"strings"

	"github.com/isonomia-mesh/isonomia/internal/testkit/fakedrbd"
)

// WithFakeDRBD lets the nodes use mirrored disks on this machine's kernel, by simulating DRBD. Package fakedrbd lists how it differs from real DRBD.
func WithFakeDRBD() Option { return func(c *config) { c.fakeDRBD = true } }

const fakeDRBDDir = "/drbd" // directory of the fake DRBD, below a node's etc directory

func (c *Cluster) addFakeDRBD() {
	for _, n := range c.nodes {
		m := n.machine
		m.drbd = c.drbd.Add(m.etc+fakeDRBDDir, func(path string) string { return m.disk + strings.TrimPrefix(path, dataDir) })
	}
}

func (m *machine) environment() []string {
	if m.drbd == nil {
		return agentEnv()
	}
	return append(agentEnv(), fakedrbd.RootVariable+"="+etcDir+fakeDRBDDir)
}

// cutPower cuts the power of the fake DRBD around kill, which would otherwise wait for processes whose writes are blocked.
func (m *machine) cutPower(kill func()) {
	if m.drbd == nil {
		kill()
		return
	}
	m.drbd.CutPower(kill)
}
