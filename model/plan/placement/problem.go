package placement

import (
	"crypto/sha256"
	"encoding/binary"
)

// Strategy says how a node is chosen among the possible ones.
type Strategy string

// Strategies.
const (
	Spread        Strategy = "spread"          // the node with the fewest instances; the default
	RoundRobin    Strategy = "round-robin"     // the next node after the one chosen last
	Greedy        Strategy = "greedy"          // the first node with room, in name order
	HighestBidder Strategy = "highest-bidder"  // the node with the most room left
	LowestBidder  Strategy = "lowest-bidder"   // the node with the least room that is enough
	MinSetCover   Strategy = "min-set-cover"   // the cheapest set of nodes
	MultiwayCut   Strategy = "multiway-cut"    // the fewest links between nodes
	Colouring     Strategy = "graph-colouring" // linked items never on one node, with few nodes
	Optimal       Strategy = "optimal"         // the best by Minimize; if cut off, it reports a lower bound
)

// Strategies returns the names of all strategies, in display order.
func Strategies() []string {
	var out []string
	for _, s := range []Strategy{Spread, RoundRobin, Greedy, HighestBidder, LowestBidder, MinSetCover, MultiwayCut, Colouring, Optimal} {
		out = append(out, string(s))
	}
	return out
}

// Objective is the value that Optimal minimises.
type Objective string

// Objectives.
const (
	MinLoad  Objective = "load"  // the sum of the squares of the nodes' numbers of instances: the evenest spread
	MinCost  Objective = "cost"  // the sum of the costs of nodes that are used
	MinLinks Objective = "links" // links between items on different nodes
)

// Objectives returns the names of all objectives, in display order.
func Objectives() []string { return []string{string(MinLoad), string(MinCost), string(MinLinks)} }

// Problem has the items to place, and the nodes.
type Problem struct {
	Nodes      []Node
	Items      []Item   // strategies go through them in this order
	Dimensions []string // names of the resources: memory, cores ...
	Domains    []Domain // for Apart rules; domain 0 is the node itself and is not listed
	Apart      []Apart
	Links      [][2]int // pairs of items that talk to each other
	// Together has sets of items, each with one copy, that prefer to share a node.
	Together [][]int

	Strategy  Strategy
	Dimension int       // the resource that the bidder strategies compare
	Minimize  Objective // of Optimal
	// MoveCost is the price of moving a copy of weight 1, in units of Optimal's objective. 0 means that nothing moves
	// that could stay.
	MoveCost int64
	// Tries bounds the search: how often a node is tried for an item. 0: DefaultTries.
	Tries int
	// Amount writes an amount of a dimension for people; nil: as a number.
	Amount func(dimension string, amount int64) string
}

// DefaultTries is the default of Problem.Tries. So many tries take well below a second.
const DefaultTries = 200_000

// Node is where copies of items can be.
type Node struct {
	ID       string // for ties: the same ID ranks the same in every problem
	Name     string // for people
	Capacity []int64
	Used     []int64 // capacity that is in use outside of this problem; nil: none
	Load     int     // instances outside of this problem
	Cost     int64   // of using it at all
	// Headroom is the memory that was measured to be free. It only steers Spread, and only for items with a Footprint.
	Headroom int64
}

// Item is a service to place, or several that must be on one node.
type Item struct {
	Name   string
	Size   int     // instances that a copy stands for
	Demand []int64 // of a copy; nil: nothing
	// DemandOn, unless nil, has the demand of a copy by node. Demand is then the least that it can be.
	DemandOn [][]int64
	Copies   int // wanted, each on a node of its own
	// Everywhere asks for a copy on every allowed node that has room, instead of Copies.
	Everywhere bool
	Allowed    []int // nodes, ascending; may be shared between items
	// Previous are the nodes that have the item or its state, the best first. It stays there if it may.
	Previous []int
	Fixed    []int // nodes where it stays, regardless of capacity and rules
	Avoided  []int // nodes to which Together does not draw it
	// Weight is the cost of moving a copy, at least 1.
	Weight int64
	// Footprint is the memory that a copy was measured to use; 0 = not known.
	Footprint int64
}

func (it *Item) demand(node int) []int64 {
	if it.DemandOn != nil {
		return it.DemandOn[node]
	}
	return it.Demand
}

// Domain groups nodes that may fail together: those with the same value. A node with a negative value is alone.
type Domain struct {
	Name   string
	Values []int // by node
}

// Apart forbids copies of two items in one domain. If A equals B, it forbids two copies of that item.
type Apart struct {
	A, B   int
	Domain int // 0: the node itself; else Domains[Domain-1]
}

// ranking decides ties. The order is the same on every machine, spreads items evenly, and is stable when nodes come and
// go.
func ranking(name string) uint64 {
	sum := sha256.Sum256([]byte(name))
	return binary.BigEndian.Uint64(sum[:8])
}

// mixed joins two rankings into one (the finalizer of murmur3).
func mixed(a, b uint64) uint64 {
	x := a ^ (b<<31 | b>>33)
	x ^= x >> 33
	x *= 0xff51afd7ed558ccd
	x ^= x >> 33
	x *= 0xc4ceb9fe1a85ec53
	return x ^ x>>33
}
