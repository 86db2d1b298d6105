// Package testcluster runs real nodes as real processes, injects faults, and compares their State with reality.
//
//	c := testcluster.Start(t, 3)               // three machines, one cluster
//	dir := testcluster.Chain(5).Write(t)
//	r := c.Node(1).CLI(ctx, "deploy", "--yes", dir)
//	c.WaitLeader().PowerOff()
//	c.AwaitSettled(time.Minute, 1)
//
// Each node has its own network, mount, process, host-name, IPC and cgroup namespaces. All nodes use the same paths,
// and none sees another's files. The product has no test hooks: partitions are made in the network, deaths are signals,
// and full disks are small disks.
//
// After each test, Invariants compares State with the processes, sockets and files, and with the journal of an external
// observer. Then it stops everything. See DESIGN.md.
package testcluster
