// Package reconcile compares the desired state of the cluster with the actual one, and computes what to do next.
//
// Next returns the steps that one node should take now. Decide returns the commands that the leader should propose now.
// Both are level-triggered: they look at the whole State each time, so a lost event only costs time.
package reconcile
