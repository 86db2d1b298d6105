// Package diskwatch measures how long writes to a disk take, so that a node with a slow or failing disk does not act as the Raft leader.
package diskwatch
