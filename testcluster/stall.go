//go:build linux

package testcluster

// StallDisk blocks the fsync calls of a node's agent, keeper (process supervisor) and services until ResumeDisk or a power cut. The cluster needs
// WithSyncCounters. Syncs.Hold stalls the agent alone.
func (n *Node) StallDisk() {
	n.c.t.Helper()
	if !n.c.config.syncs {
		n.c.t.Fatalf("stall disk of %s: the cluster needs WithSyncCounters", n.Name)
	}
	n.c.observer.Fault(n.Name, "disk stalls")
	stall := make(chan struct{})
	n.machine.stall.CompareAndSwap(nil, &stall)
}

// BreakDisk is like StallDisk, but the syncs fail with EIO instead of blocking.
func (n *Node) BreakDisk() {
	n.c.t.Helper()
	if !n.c.config.syncs {
		n.c.t.Fatalf("break disk of %s: the cluster needs WithSyncCounters", n.Name)
	}
	n.c.observer.Fault(n.Name, "disk fails")
	n.machine.broken.Store(true)
}

// ResumeDisk ends StallDisk and BreakDisk.
func (n *Node) ResumeDisk() {
	n.machine.broken.Store(false)
	if stall := n.machine.stall.Swap(nil); stall != nil {
		close(*stall)
	}
}

func (m *machine) waitWhileDiskStalls() {
	if stall := m.stall.Load(); stall != nil {
		<-*stall
	}
}
