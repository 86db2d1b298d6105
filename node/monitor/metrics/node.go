package metrics

import (
	"runtime"
	"slices"

	"github.com/isonomia-mesh/isonomia/mesh"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/monitor/logship"
	"github.com/isonomia-mesh/isonomia/node/monitor/usage"
	"github.com/isonomia-mesh/isonomia/node/net/proxy"
	"github.com/isonomia-mesh/isonomia/raftfsm"
	"github.com/isonomia-mesh/isonomia/snapshotstore"
)

// Node is the input for the metrics of one node.
type Node struct {
	ID, Version string
	State       *state.State
	Usage       usage.Reading
	Raft        raftfsm.Stats
	Peers       []Peer
	Store       snapshotstore.Stats
	Proxy       proxy.Stats
	Logs        map[logship.Log]logship.Report
}

// Peer describes this node's connection to another member.
type Peer struct {
	Status  mesh.Status
	Relayed bool
	Sample  mesh.Sample // round-trip time and clock offset; zero if there is no measurement
}

func (n *Node) collect(c *collector) {
	c.defineMetric("build_info", "Always 1.", "version", "goversion")(1, n.Version, runtime.Version())
	n.collectServices(c)
	n.collectLogShipping(c)
	n.collectMachine(c)
	n.collectRaft(c)
	n.collectPeerConnectionMetrics(c)
	n.collectProxy(c)
	c.defineMetric("store_objects", "Number of objects in the node's package and snapshot store.")(float64(n.Store.Objects))
	c.defineMetric("store_damaged_objects", "Number of stored objects that were found damaged and are not replaced yet.")(float64(n.Store.Damaged))
	c.defineMetric("store_disk_bytes", "Size of the node's package and snapshot store on disk.")(float64(n.Store.Disk))
}

func (n *Node) collectServices(c *collector) {
	define := func(name, help string) seriesAdder {
		return c.defineMetric("service_"+name, help, labelSystem, labelService)
	}
	var (
		cpu            = define("cpu_seconds_total", "CPU time used by all processes of the service.")
		reservedCPU    = define("cpu_reserved_cores", "CPU cores that the service reserves.")
		memory         = define("memory_bytes", "Anonymous and shared memory used by the service, excluding cached files.")
		reservedMemory = define("memory_reserved_bytes", "Memory that the service reserves.")
		restarts       = define("restarts_total", "Number of times the node restarted the service's active instances. Updates are not counted.")
		connections    = define("connections_total", "Number of connections to the service that have been closed.")
		received       = define("received_bytes_total", "Bytes received from clients, counted when a connection closes.")
		sent           = define("sent_bytes_total", "Bytes sent to clients, counted when a connection closes.")
	)
	for name, r := range usage.Newest(n.State, n.ID) {
		labels, needs := []string{name.System, name.Name}, usage.ReservedWith(n.State, r)
		reservedCPU.addIfKnown(needs.CPU, labels...)
		reservedMemory.addIfKnown(needs.Memory, labels...)
		if t, ok := n.Usage.Services[name]; ok {
			cpu.addIfKnown(t.CPUSeconds, labels...)
			memory.addIfKnown(t.Memory, labels...)
			restarts(float64(t.Restarts), labels...)
			connections.addIfKnown(t.Connections, labels...)
			received.addIfKnown(t.Received, labels...)
			sent.addIfKnown(t.Sent, labels...)
		}
	}
}

func (n *Node) collectLogShipping(c *collector) {
	var (
		sent    = c.defineMetric("service_log_lines_sent_total", "Number of the service's log lines that the node has sent to the journal or to syslog.", labelSystem, labelService)
		dropped = c.defineMetric("service_log_lines_dropped_total", "Number of the service's log lines that were dropped before they could be sent.", labelSystem, labelService)
	)
	sums := map[[2]string]logship.Report{} // each replica has a log of its own
	for log, r := range n.Logs {
		name := [2]string{log.System, r.Service}
		sums[name] = logship.Report{Sent: sums[name].Sent + r.Sent, Dropped: sums[name].Dropped + r.Dropped}
	}
	for name, sum := range sums {
		sent(float64(sum.Sent), name[:]...)
		dropped(float64(sum.Dropped), name[:]...)
	}
}

func (n *Node) collectMachine(c *collector) {
	has, reserved := usage.Capacity(n.State.Nodes.At(n.ID)), usage.Reserved(n.State, n.ID)
	c.defineMetric("node_cpu_seconds_total", "CPU time used by the whole machine.").addIfKnown(n.Usage.CPUSeconds)
	c.defineMetric("node_cpu_reserved_cores", "CPU cores that services have reserved.").addIfKnown(reserved.CPU)
	c.defineMetric("node_cpu_capacity_cores", "CPU cores of the node, from its attribute named cores.").addIfKnown(has.CPU)
	c.defineMetric("node_memory_used_bytes", "Memory in use on the machine: total minus available.").addIfKnown(n.Usage.Used.Memory)
	c.defineMetric("node_memory_reserved_bytes", "Memory that services have reserved.").addIfKnown(reserved.Memory)
	c.defineMetric("node_memory_capacity_bytes", "Memory of the node, from its attribute named memory.").addIfKnown(has.Memory)
	c.defineMetric("node_disk_used_bytes", "Space in use (total minus available) on the file system of the data directory.").addIfKnown(n.Usage.Used.Disk)
	c.defineMetric("node_disk_reserved_bytes", "Disk space that services have reserved.").addIfKnown(reserved.Disk)
	c.defineMetric("node_disk_capacity_bytes", "Disk space of the node, from its attribute named disk.").addIfKnown(has.Disk)
	stalls := c.defineMetric("node_stall_seconds_total", "Time that the node's processes spent waiting for cpu, memory or disk, or lost to the hypervisor (steal).", "resource")
	stalls.addIfKnown(n.Usage.StallSeconds.CPU, "cpu")
	stalls.addIfKnown(n.Usage.StallSeconds.Memory, "memory")
	stalls.addIfKnown(n.Usage.StallSeconds.Disk, "disk")
	stalls.addIfKnown(n.Usage.StallSeconds.Steal, "steal")
}

func (n *Node) collectRaft(c *collector) {
	c.defineMetric("raft_has_leader", "1 if the node knows the current Raft leader.").addBool(n.Raft.Leader != "")
	c.defineMetric("raft_is_leader", "1 if it leads.").addBool(n.Raft.Leading)
	c.defineMetric("raft_is_voter", "1 if it votes.").addBool(n.Raft.Voter)
	c.defineMetric("raft_applied_index", "Raft log index of the last command that the node has applied.")(float64(n.Raft.StateIndex))
	var (
		term      = c.defineMetric("raft_term", "Current Raft term of the server. The term increases with each election.")
		committed = c.defineMetric("raft_commit_index", "Log index that a raft server knows to be committed.")
		proposals = c.defineMetric("raft_pending_proposals", "Number of proposals in progress on the Raft server.")
		contact   = c.defineMetric("raft_last_contact_seconds", "Time since the Raft server last heard from the leader.")
		write     = c.defineMetric("raft_write_seconds", "Duration of a raft server's last write to its log, or of the write in progress if that is longer.")
	)
	if !slices.ContainsFunc(n.Raft.Servers, func(s raftfsm.Server) bool { return s.ID == n.ID }) {
		return
	}
	term(float64(n.Raft.Term))
	committed(float64(n.Raft.CommitIndex))
	proposals(float64(n.Raft.ProposalsBegun))
	if n.Raft.LeaderContact >= 0 {
		contact(n.Raft.LeaderContact.Seconds())
	}
	if took := max(n.Raft.LastWrite, n.Raft.DiskStall); took > 0 {
		write(took.Seconds())
	}
}

// collectPeerConnectionMetrics aggregates over all peers, because one series per peer would grow with the square of the cluster's size.
func (n *Node) collectPeerConnectionMetrics(c *collector) {
	byStatus, relayed := map[mesh.Status]float64{mesh.StatusAlive: 0, mesh.StatusSuspect: 0, mesh.StatusFailed: 0}, 0.0
	var trips, offsets []float64
	for _, p := range n.Peers {
		if p.Status != mesh.StatusAlive && p.Status != mesh.StatusSuspect {
			byStatus[mesh.StatusFailed]++
			continue
		}
		if byStatus[p.Status]++; p.Relayed {
			relayed++
		}
		if p.Sample.RTT > 0 {
			trips = append(trips, p.Sample.RTT.Seconds())
		}
		if p.Sample.HasOffset {
			offsets = append(offsets, p.Sample.Offset.Abs().Seconds())
		}
	}
	peers := c.defineMetric("mesh_peers", "Number of other nodes, by gossip status: alive, suspect or failed.", "status")
	for status, count := range byStatus {
		peers(count, string(status))
	}
	c.defineMetric("mesh_relayed_peers", "Number of nodes that this node reaches only through another node.")(relayed)
	c.defineMetric("mesh_max_round_trip_seconds", "Longest round-trip time to another node.").addIfKnown(maxOrNil(trips))
	c.defineMetric("mesh_max_clock_offset_seconds", "Largest difference between this node's clock and another node's.").addIfKnown(maxOrNil(offsets))
}

func maxOrNil(values []float64) *float64 {
	if len(values) == 0 {
		return nil
	}
	return new(slices.Max(values))
}
