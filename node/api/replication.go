package api

// Kinds of event that report how a node created its replica.
const (
	EventClone  = "clone"  // the replica was cloned from a base backup
	EventRewind = "rewind" // the replica was rewound from data that had diverged from the primary
)
