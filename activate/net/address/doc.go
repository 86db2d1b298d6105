// Package address routes connections from a service's stable address to its changing instances.
//
// An address is a node's host and a service's reserved port. Behind it, each instance listens on its own instance port. New connections go to the
// first instance (target) that is alive and listens. While there is none, they wait; see DESIGN.md.
package address
