// Package drills plans restore drills, in which a backup is restored and started in isolation from production. It hides when a drill
// is due, which services it includes, how their resources shrink to fit a node, and which verdict follows from their failures.
package drills
