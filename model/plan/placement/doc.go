// Package placement chooses nodes for items.
//
// It knows nothing of services, models or State. An item wants a number of copies on different nodes. The rules are the same for
// all strategies. A copy needs a node that is allowed, has room, and is not too near to certain others. A strategy only chooses
// among such nodes.
//
//	Problem --New--> Solver --Place--> where each item is, what moved, and why
//
// Every function is total and depends on its arguments only: the same problem gives the same placement on every
// machine. Searches that could take exponential time (making room, the optimal strategy) count their tries, stop at a
// limit, and say so.
package placement
