// Package plan computes the changes that lead from the deployed system to the one that a model describes.
//
//	Compose{State, Model}.Run() -> Manifest     every instance with its node, ports and settings
//	Diff(State, Manifest)       -> Plan         what changes, and why; the commands that bring it into the log
//
// The node that shows a plan and the leader that stores it compute the same manifest; its digest proves that.
//
// This package composes manifests. The comparison and its explanations, and the schedules of snapshots, backups, drills and
// certificates, are in its internal packages; moved.go forwards their names.
package plan
