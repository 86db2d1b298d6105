// Package node is the agent: the one process that runs on every machine. It connects model, raftfsm, mesh, activate and
// snapshotstore.
//
// Two loops do the work. The loop of package agent runs on every node and makes that node match State. The loop of
// package leader runs only on the leader, and proposes changes to State. This package creates or joins a cluster
// (boot.go), and opens and closes all parts (node.go). Package server serves the requests of people and of other nodes.
//
// # Files in the data directory
//
//	lock           held while an agent runs
//	cluster.json   which cluster this is, the CA's certificate, this node's certificate, gossip keys (0600; see package trust)
//	node.key ...   identity and known peers (package mesh)
//	raft/          log and checkpoints (package raftfsm)
//	store/         objects of packages and snapshots (package snapshotstore)
//	packages/ID/   unpacked packages, read-only
//	keeper.*       files of the keeper
//	proxy/         routes, certificates and access log of the proxy; proxy.log is its own log
//	state/         data of services, in SYSTEM/SERVICE ($STATE_DIRECTORY)
//	run/, logs/    runtime files and logs of services
//	build/         the build sandbox and its cache
//	events         this node's recent events
//	api.sock       the local API
package node
