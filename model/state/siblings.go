package state

import "fmt"

// Since Version 8 a service may have several instances on one node. These siblings differ in their Index. They share
// their Place, and so their addresses and their dependents, but each has its own successor.

// MaxPerNode bounds the siblings on a node.
const MaxPerNode = 256

// Slot is what an instance hands on to its successor, and shares with no sibling.
type Slot struct {
	Service, Node string
	Index         int
}

// Slot returns the instance's slot within its system.
func (r InstanceSpec) Slot() Slot { return Slot{r.Service, r.Node, r.Index} }

// ShownIndex returns Index, or nil if the service has no per_node.
func (r InstanceSpec) ShownIndex() *int {
	if !r.PerNode {
		return nil
	}
	return new(r.Index)
}

// Label names the instance among those of its node: "web", or with per_node "web[2]".
func (r InstanceSpec) Label() string {
	if !r.PerNode {
		return r.Service
	}
	return fmt.Sprintf("%s[%d]", r.Service, r.Index)
}

// areSiblings reports whether two instances on a node may run together for good. One may be from before per_node was set.
func areSiblings(a, b *Instance) bool {
	shares := func(r *Instance) bool {
		return !r.Managed && !r.Exclusive && (r.Spec.Floating || len(r.Spec.Ports) == 0)
	}
	return a.Index != b.Index && a.System == b.System && a.Service == b.Service && shares(a) && shares(b)
}

// standsForPlace reports whether a dependent goes by sibling a rather than b. It waits for all that are on their way, but
// not for one that has failed while another is active.
func standsForPlace(a, b Phase) bool { return b == Failed || b == Active && a != Failed }
