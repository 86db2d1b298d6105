// Package state defines the replicated cluster state (State), the commands of the Raft log that change it, and Apply, which executes them.
//
// Apply must give the same result on every node and in every release. It also checks the gates: preconditions such as CanStart, CanStop and CanSave,
// which must hold when a node claims a step.
//
// This package contains all code that Apply can reach. If that code computes something different, two releases disagree about the same log, so such a
// change needs a new StateVersion. A test with a recorded log in package raftfsm checks this.
package state
