// Package reconcile compares the desired state of the cluster with the actual one, and computes what to do next.
//
// Next returns the steps that one node should take now. Decide returns the commands that the leader should propose now. Both are pure and
// level-triggered: they look at the whole State each time, so a missed event only causes a delay.
package reconcile
