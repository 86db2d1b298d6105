// Package placement chooses nodes for items.
//
// It knows nothing of services, models or State. An item wants a number of copies on different nodes. Each copy needs a node that is
// allowed, has room, and breaks no anti-affinity rule. These conditions hold for all strategies; a strategy only chooses among such nodes.
//
//	Problem --New--> Solver --Place--> where each item is, what moved, and why
//
// Every function is deterministic: the same problem gives the same placement on every machine. Searches that could take
// exponential time (making room, the optimal strategy) stop after a number of tries, and report that.
package placement
