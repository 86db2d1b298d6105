// Package node is the agent: the one process that runs on every machine. It joins model, raftfsm, mesh, activate and
// snapshotstore.
//
// Two loops do the work. That of package agent runs on every node and does the node's part of what State wants. That of
// package leader runs only on the leader, and proposes changes of State. This package makes or joins a cluster
// (boot.go), and opens and closes everything (node.go). Package server answers people and other nodes.
//
// # Files in the data directory
//
//	lock           held while an agent runs
//	cluster.json   which cluster this is, the CA's certificate, this node's leaf, gossip keys (0600; see package trust)
//	node.key ...   mesh's: identity, peers
//	raft/          raftfsm's: log and checkpoints
//	store/         snapshotstore's: objects of packages
//	packages/ID/   packages materialised, read-only
//	keeper.*       keeper's
//	state/SERVICE  what services keep ($STATE_DIRECTORY)
//	run/, logs/    of services
//	build/         the build sandbox and its cache
//	events         ring of what this node noticed
//	api.sock       the local API
package node
