// Package voting decides which nodes are Raft servers and which of those vote. It has no side effects: package raftfsm carries out the actions that
// Shape returns, one after the other.
package voting
