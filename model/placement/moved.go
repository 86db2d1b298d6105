// Package placement forwards to model/plan/placement, which release 1ccab31 exported under this import path.
//
// Deprecated: Use model/plan/placement.
package placement

import "github.com/isonomia-mesh/isonomia/model/plan/placement"

// Aliases for the types that have moved to model/plan/placement.
type (
	Apart     = placement.Apart
	Domain    = placement.Domain
	Item      = placement.Item
	Node      = placement.Node
	Objective = placement.Objective
	Problem   = placement.Problem
	Solver    = placement.Solver
	Strategy  = placement.Strategy
)

// Aliases for the constants that have moved to model/plan/placement.
const (
	Colouring     = placement.Colouring
	DefaultTries  = placement.DefaultTries
	Greedy        = placement.Greedy
	HighestBidder = placement.HighestBidder
	LowestBidder  = placement.LowestBidder
	MinCost       = placement.MinCost
	MinLinks      = placement.MinLinks
	MinLoad       = placement.MinLoad
	MinSetCover   = placement.MinSetCover
	MultiwayCut   = placement.MultiwayCut
	Optimal       = placement.Optimal
	RoundRobin    = placement.RoundRobin
	Spread        = placement.Spread
)

// Aliases for the functions and variables that have moved to model/plan/placement.
var (
	New        = placement.New
	Objectives = placement.Objectives
	Strategies = placement.Strategies
)
