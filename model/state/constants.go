package state

import "time"

// These are all the constants that Apply uses. They are part of the log format: nodes replay old logs, and releases run
// side by side during an upgrade. If a constant differed between two releases, they would make different States of one
// log, and the smaller part of the cluster would stop.
//
// To change one, raise StateVersion, and use the new value only in a State of that Version. Names that lie in State (phases, codes, outcomes,
// kinds) are beside their types, and never change.

// How much State keeps. Where a table is full, Apply drops its oldest entry or refuses a new one. With another bound a node
// drops, or refuses, what others keep.
const (
	MaxIntents     = 50    // per system, beyond those a rollback can reach
	MaxGenerations = 50    // per system, beyond those of the intents that are kept
	MaxProposals   = 1000  // answers that are remembered: a proposal that comes again later than that is new
	MaxPending     = 16    // generations that are being written
	MaxTokens      = 1000  // more are refused
	MaxBuilds      = 10000 // outputs that are remembered
	MaxNodes       = 2000  // more are refused
	MaxPeople      = 1000  // logins; more are refused
	MaxSnapshots   = 1000  // generations of one service's state
	MaxTaken       = 64    // port numbers of a node that strangers have
	MaxStrays      = 20    // of one component: they wait for an operator, and more are refused
	MaxSecrets     = 1000  // more are refused

	MaxSecretVersions = 20       // of one secret that are remembered
	MaxSecret         = 32 << 10 // bytes of a value
	secretSlack       = 64       // of its encryption
	MaxStateKeys      = 100      // of the snapshots of one component: it gets another when all managers were lost

	tokenKept = 24 * time.Hour // after it expired, by the time that the next token is stamped with
)

// How long texts may be. Apply cuts or refuses what is longer.
const (
	MaxNameLength = 63      // of services, nodes, ports and systems: a DNS label
	MaxSick       = 512     // bytes of why a node is sick
	MaxOutput     = 2 << 10 // bytes of the last output, and of the reason, of an instance that failed
)

// How many states may be saved and restored at one time. With another number a node accepts a claim that others refuse.
const (
	MovesAtOnce  = 16 // in the cluster, where the model says nothing
	MovesPerNode = 4  // to one node
)

// Texts that Apply makes keys and timelines of, and finds them by.
const (
	saverPrefix = "saver-"       // of the key of an instance that only saves a state
	takenOver   = ", taken over" // end of the timeline of data that go on from a copy
	newSchema   = ", new schema" // end of the timeline of data whose schema changed at its beginning
	placeMark   = "@"            // begins a place among instance keys, which begin with a node's id
	madeEnd     = ".password"    // behind the name of a service in that of the secret which is its password
)

// tableDegree is half the number of children that a node of a Table may have. A change alters speed and memory, and no State.
const tableDegree = 8
