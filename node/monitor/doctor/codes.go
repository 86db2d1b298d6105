package doctor

// Code names a check. Programs rely on codes: never rename or reuse one.
//
// The comments of the constants are written for users: make generate copies them to docs/appendix/DOCTOR.md.
type Code string

// The machine
const (
	// Checks that you run the command as root, and as the user who owns the node. Otherwise the result is a warning.
	CodeUser Code = "user"
	// Checks that the kernel supports pidfds (file descriptors for processes). Without pidfds the result is a warning.
	CodePidfd Code = "pidfd"
	// Checks that network and process namespaces can be created, which restore drills and isolated builds need. Otherwise the result is
	// a warning.
	CodeNamespaces Code = "namespaces"
	// Checks, for root only, that a service can get a private `/tmp`. Otherwise the result is a warning.
	CodeMounts Code = "mounts"
	// Runs a test container, for root only. If no container can run, the result is a warning.
	CodeContainers Code = "containers"
	// Checks, for root only, that an overlay file system can be mounted, which container images need. Otherwise the result is a warning.
	CodeOverlay Code = "overlay"
	// Checks, for root only and if the machine has AppArmor, that the profile for container images loads. Otherwise the result is a warning.
	CodeAppArmor Code = "apparmor"
	// Checks that the kernel loads the BPF program that routes connections to services. Otherwise the result is a warning.
	CodeBPF Code = "bpf"
	// Checks that a process can be started in a cgroup v2. Otherwise the result is a warning.
	CodeCgroups Code = "cgroups"
	// Checks that cgroups can limit CPU, memory and the number of processes. A missing cgroup controller is a warning.
	CodeLimits Code = "limits"
	// Checks, for root only, that a program's fixed port can be mapped to another port. Otherwise the result is a warning.
	CodePortMap Code = "port_mapping"
	// Checks that services can reach each other by name, and that their ports can be closed to machines outside the cluster. Otherwise
	// the result is a warning.
	CodeClosedPorts Code = "closed_ports"
	// Checks, for root only, that the DRBD programs are installed and that the DRBD kernel module loads. Only mirrors need DRBD, so a
	// missing DRBD is just a note.
	CodeMirror Code = "mirror"
	// Checks that `/run` or `/dev/shm` is a writable tmpfs, in which secrets are kept. Otherwise the result is a warning.
	CodeSecrets Code = "secrets_dir"
	// Checks that a process may have 8,192 open files. A lower limit is a warning.
	CodeOpenFiles Code = "open_files"
	// Checks that UDP buffers can hold 7 MiB. Smaller buffers are a warning.
	CodeUDPBuffers Code = "udp_buffers"
	// Checks that the system clock is synchronised, for example by NTP. An unsynchronised clock is a warning.
	CodeClock Code = "clock"
)

// The data directory
const (
	// Writes a file in the data directory. If the write fails or the disk does not respond, the check fails.
	CodeDataWrite Code = "data_write"
	// Compares the free disk space with the [reserve](../guides/DISK.md) that the node keeps free. The check fails if less than the
	// reserve is free, and warns if less than four times the reserve is free.
	CodeDataSpace Code = "data_space"
	// Compares the number of free inodes with the node's reserve of inodes, by the same rule as `data_space`.
	CodeDataInodes Code = "data_inodes"
	// Checks that programs in the data directory can be executed. The check fails on a `noexec` mount.
	CodeDataExec Code = "data_exec"
	// Checks that the file system can swap two directories atomically, which a restore needs. Otherwise the check fails.
	CodeDataExchange Code = "data_exchange"
	// Measures how long an fsync takes. The check warns at 100 ms or more, and fails at 2 seconds or more. The check also warns if the
	// data directory is in memory (tmpfs).
	CodeDataSync Code = "data_sync"
	// Checks that the users under which services run can enter the data directory. Otherwise the result is a warning.
	CodeDataAccess Code = "data_access"
)

// The node and the cluster
const (
	// Validates the agent's settings. The check fails if a setting is invalid.
	CodeConfig Code = "config"
	// Reads the node's `node.key` and `cluster.json`. The check fails if either file is
	// [damaged](../guides/RUNBOOK.md#a-data-directory-is-damaged).
	CodeIdentity Code = "identity"
	// If no agent is running, binds the agent's UDP port, and fails if that is not possible. If an agent is running, connects to the
	// address that the agent advertises, and warns if the agent does not answer.
	CodePort Code = "port"
	// If the machine has an active firewall, checks that the node [closes its own ports](../guides/NETWORK.md#the-nodes-own-ports) to
	// containers. Otherwise the result is a note.
	CodeNodePorts Code = "node_ports"
	// Checks that the agent answers within 8 seconds, and fails otherwise. A stopped agent, or an agent of a different version than the
	// command, is a warning.
	CodeAgent Code = "agent"
	// Checks that the keeper, the process that supervises the node's services, answers within 8 seconds. Otherwise the check fails.
	CodeKeeper Code = "keeper"
	// On a computer that has a login instead of a node, checks that a manager node accepts the login within 8 seconds. Otherwise the
	// check fails.
	CodeLogin Code = "login"
	// Lists the cluster's current [problems](../appendix/PROBLEMS.md). A critical problem counts as a failed check.
	CodeCluster Code = "cluster"
)

// Connections to other nodes
const (
	// Sends small UDP packets to each other node, and fails if no answer arrives. The result is only a warning if the running agent
	// still reaches that node, or if that node was stopped on purpose. A round trip of more than 500 ms is also a warning.
	CodePeerUDP Code = "peer_udp"
	// Sends packets of 1,228 bytes (1,248 with IPv6) in both directions, and fails if the packets do not arrive. The check warns if only
	// relayed packets, which are 32 bytes larger, do not fit.
	CodePeerMTU Code = "peer_mtu"
	// Checks that the expected node answers at each address. A different node or program is a failure, or a warning in the same cases as
	// for `peer_udp`.
	CodePeerIdentity Code = "peer_identity"
	// Compares this machine's clock with the clock of each other node. The check warns above 5 seconds of difference, and fails at an
	// hour or more. Before this machine has joined the cluster, the check can only compare the clock with the dates of the other node's
	// certificate.
	CodePeerClock Code = "peer_clock"
)
