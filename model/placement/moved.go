// Package placement is the name of model/plan/placement in release 1ccab31.
//
// Deprecated: Use model/plan/placement.
package placement

import "github.com/isonomia-mesh/isonomia/model/plan/placement"

// Types of release 1ccab31 that have moved.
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

// Constants of release 1ccab31 that have moved.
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

// Functions and variables of release 1ccab31 that have moved.
var (
	New        = placement.New
	Objectives = placement.Objectives
	Strategies = placement.Strategies
)
