package state

import "fmt"

// Since Version 8, a service may have several instances on one node, called siblings, which differ in their Index. They share their Place, and
// therefore their addresses and dependents, but an update replaces each of them separately.

// MaxPerNode is the maximum number of instances of one service on one node.
const MaxPerNode = 256

// Slot identifies an instance's position by service, node and index. An update puts the new instance into the slot of the instance that it replaces.
type Slot struct {
	Service, Node string
	Index         int
}

// Slot returns the instance's slot within its system.
func (r InstanceSpec) Slot() Slot { return Slot{r.Service, r.Node, r.Index} }

// ShownIndex returns the instance's Index for display, or nil if the service does not set per_node.
func (r InstanceSpec) ShownIndex() *int {
	if !r.PerNode {
		return nil
	}
	return new(r.Index)
}

// Label returns the instance's display name on its node: "web", or "web[2]" if the service sets per_node.
func (r InstanceSpec) Label() string {
	if !r.PerNode {
		return r.Service
	}
	return fmt.Sprintf("%s[%d]", r.Service, r.Index)
}

// mayCoexistOnOneNode reports whether two instances of a service may run on one node permanently. One of them may predate the per_node setting.
func mayCoexistOnOneNode(a, b *Instance) bool {
	shares := func(r *Instance) bool {
		return !r.Managed && !r.Exclusive && (r.Spec.Floating || len(r.Spec.Ports) == 0)
	}
	return a.Index != b.Index && a.System == b.System && a.Service == b.Service && shares(a) && shares(b)
}

// isPhaseMoreRelevantToDependent reports whether a dependent should look at a sibling instance in phase a rather than one in phase b. It waits for all
// siblings that are starting, but not for a failed sibling while another is active.
func isPhaseMoreRelevantToDependent(a, b Phase) bool {
	return b == Failed || b == Active && a != Failed
}
