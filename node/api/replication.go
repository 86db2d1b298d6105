package api

// The kinds of event with which a node tells how it has made its replica.
const (
	EventClone  = "clone"  // from a base backup
	EventRewind = "rewind" // from data that had left the primary's history
)
