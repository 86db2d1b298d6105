// Package external lists the resources that a system uses outside of itself, such as host paths, accounts and host names. It hides which
// settings name such a resource, when the uses of two systems overlap, and which uses expose all systems.
package external
