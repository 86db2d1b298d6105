package state

import "time"

// These are all the constants that Apply uses. They are part of the log format: nodes replay old logs, and releases run
// side by side during an upgrade. If a constant differed between two releases, they would make different States of one
// log, and the smaller part of the cluster would stop.
//
// To change one, raise StateVersion, and use the new value only in a State of that Version. Names that lie in State (phases, codes, outcomes,
// kinds) are beside their types, and never change.

// The versions of State that releases have stored, after the first one's 1. An upgrade jumps to the leader's version, so no other occurs in a log.
const (
	secondRelease  = 5  // 85000fe
	thirdRelease   = 10 // a471ed3
	fourthRelease  = 16 // da9688d
	fifthRelease   = 19 // 1cc8dc8
	sixthRelease   = 24 // cb9a0d2
	seventhRelease = 25 // fd2b74a5, the latest: only its nodes can work beside nodes of this one
	eighthRelease  = 26 // this one
)

// Limits on the size of State. If a table is full, Apply drops its oldest entry or refuses the new one. A node with
// different limits would drop or refuse entries that other nodes keep.
const (
	MaxIntents     = 50    // per system, beyond those a rollback can reach
	MaxGenerations = 50    // per system, beyond those of the intents that are kept
	MaxProposals   = 1000  // remembered results: a retry of an older proposal counts as new
	MaxPending     = 16    // generations that are being written
	MaxTokens      = 1000  // more are refused
	MaxOneOffs     = 256   // per system: more are refused
	MaxBuilds      = 10000 // outputs that are remembered
	MaxNodes       = 2000  // more are refused
	MaxPeople      = 1000  // logins; more are refused
	MaxSnapshots   = 1000  // generations of one service's state
	MaxTaken       = 64    // entries of Node.Taken
	MaxStrays      = 20    // stray snapshots of one component; more are refused
	MaxAmounts     = 1024  // of one drill; more are refused

	MaxCommandEnds         = 16 // ends of one-off commands that a system keeps: so many that their callers have seen, and so many others
	maxSavedBeforeCommands = 3  // snapshots of one volume that wait for the deployment of an image, which may never come

	MaxSecrets        = 100000          // more are refused
	MaxSecretVersions = MaxIntents + 20 // of one secret that are remembered: enough for a rollback to any deployment
	MaxSecret         = 32 << 10        // bytes of a value
	secretSlack       = 64              // bytes that encryption may add to a value
	MaxStateKeys      = 100             // keys of one component's snapshots: it gets a new one when all managers were lost

	tokenKept = 24 * time.Hour // after its expiry, measured by the Created time of the next new token
)

// How long texts may be. Apply cuts or refuses what is longer.
const (
	MaxNameLength = 63      // of services, nodes, ports and systems: a DNS label
	MaxSick       = 512     // bytes of why a node is sick
	MaxOutput     = 2 << 10 // bytes of the last output, and of the reason, of an instance that failed

	MaxVerificationReason = 512 // bytes
	maxOrigin             = 256 // bytes of a snapshot's Server and Schema together
)

// How many states may be saved and restored at one time. A node with different limits would accept claims that others refuse.
const (
	MovesAtOnce  = 16 // in the cluster, where the model says nothing
	MovesPerNode = 4  // to one node
)

// Strings from which Apply builds keys and timelines, and by which it recognizes them.
const (
	saverPrefix = "saver-"       // of the key of an instance that only saves a state
	takenOver   = ", taken over" // suffix of a timeline that began with a TakeOver
	newSchema   = ", new schema" // suffix of a timeline that began with a schema change
	placeMark   = "@"            // prefix of a place; instance keys begin with a node id instead
	madeEnd     = ".password"    // suffix of the name of a secret that is a generated password
)

// The ranges from which Apply gives containers their cluster-wide addresses.
const (
	containerRange = "172.29.128.0/17"
	gatewayRange   = "172.29.254.0/23" // left out: it has the gateways, and the containers from before seventhRelease
)

// tableDegree is half the number of children that a node of a Table may have. A change alters speed and memory, and no State.
const tableDegree = 8

// MaxSecrets and MaxSecretVersions replace these since seventhRelease.
const (
	formerMaxSecrets        = 1000
	formerMaxSecretVersions = 20
)

// secretReference precedes the name of a secret in a model that was translated from a Compose project.
const secretReference = "secret."

// maxRotatedStateKeys replaces MaxStateKeys since thirdRelease.
const maxRotatedStateKeys = 10000

// MaxProjectBytes bounds the Compose files and variables of a deployment, compressed and encrypted.
const MaxProjectBytes = 256 << 10

// MaxCutStores bounds the stores that a snapshot group lists by name. Before seventhRelease no group was larger.
const MaxCutStores = 32

// maxLosses is how many losses of one component are remembered.
const maxLosses = 20

// volumeContainer is the container of shared volumes.
const volumeContainer = "volume"

// imageServerContainer is the container of the servers that may stand in for a volume.
const imageServerContainer = "postgresql"

// Limits of the tables for alerts. More are refused.
const (
	MaxReceivers = 32
	MaxSilences  = 1000
	MaxAlerts    = 5000
)

// MaxRemotes is how many remotes a cluster may have; more are refused.
const MaxRemotes = 16

// How many earlier results State remembers for the timeline.
const (
	MaxPastBackups = 100 // of one remote
	MaxPastDrills  = 10  // of one component
)

// MaxCertificates is how many hosts may have a certificate. Unused ones make room for new ones.
const MaxCertificates = 5000

// The ports that no service can have on a node that serves an ingress.
const (
	HTTPPort  = 80
	HTTPSPort = 443
)

// Limits of API tokens. More are refused.
const (
	MaxAPITokens    = 1000
	MaxOwnAPITokens = 100 // of one person, so that a reader cannot fill the table
)

// Limits of Entrances and Arrivals. More is refused.
const (
	MaxObstacles      = 64  // of one node
	MaxObstacleDetail = 200 // bytes
	MaxArrivals       = 5000
	MaxHostAddresses  = 16
	maxHostLength     = 255 // bytes
)

// Limits of Addresses and DNSRecords. More is refused.
const (
	MaxAddresses = 1000
	MaxDNSHosts  = 1000
	MaxDNSValues = 64 // of one host
)

// maxRequests bounds Requests.Latest of a system that is only ever deployed in parts.
const maxRequests = 64

// maxFailure bounds the bytes of Replication.Failure.
const maxFailure = 512

// MinGenerations is the least value of Cluster.Generations: a rollback needs the deployment before.
const MinGenerations = 2

// maxArchiveNames bounds the bytes of the names in an Archive.
const maxArchiveNames = 256

// listingKeySuffix follows the name of a volume in its ListingKey.
const listingKeySuffix = "@listing"

// maxPackageID bounds the bytes of the id in a Mount.
const maxPackageID = 64

// MaxReplicas is how many replicas a model may ask for. Each may have a replacement, and a move adds one.
const (
	MaxReplicas     = 8
	maxReplicaNodes = 2*MaxReplicas + 1
)

// In a service's command, files and settings, a placeholder stands for a secret until the service starts. JSON encoding
// escapes the placeholder's "<". So FillSecrets can tell where it must escape the value for JSON.
const (
	secretMark = "@{secret."
	secretEnd  = "<}"
	secretJSON = `\u003c}`
	urlMark    = "%40%7Bsecret." // the same in a part of an URL
	urlEnd     = "%3C%7D"
)
