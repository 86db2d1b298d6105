// Package state is the format of the replicated log: State, the commands that change it, and Apply.
//
//	State --Apply(commands)--> State        the same on every node, in every release
//	State --CanStart, CanStop, CanSave ...  the gates, checked again when a claim is applied
//
// This package contains all code that Apply can reach. If that code computes something different, two releases disagree
// about the same log, so such a change needs a new StateVersion. A test with a recorded log in package raftfsm checks this.
package state
