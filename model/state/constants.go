package state

import "time"

// These are all the constants that Apply uses. They are part of the log format: nodes replay old logs, and releases run
// side by side during an upgrade. If a constant differed between two releases, they would make different States of one
// log, and the smaller part of the cluster would stop.
//
// To change one, raise StateVersion, and use the new value only in a State of that Version. Names that lie in State (phases, codes, outcomes,
// kinds) are beside their types, and never change.

// Limits on the size of State. If a table is full, Apply drops its oldest entry or refuses the new one. A node with
// different limits would drop or refuse entries that other nodes keep.
const (
	MaxIntents     = 50    // per system, beyond those a rollback can reach
	MaxGenerations = 50    // per system, beyond those of the intents that are kept
	MaxProposals   = 1000  // remembered results: a retry of an older proposal counts as new
	MaxPending     = 16    // generations that are being written
	MaxTokens      = 1000  // more are refused
	MaxBuilds      = 10000 // outputs that are remembered
	MaxNodes       = 2000  // more are refused
	MaxPeople      = 1000  // logins; more are refused
	MaxSnapshots   = 1000  // generations of one service's state
	MaxTaken       = 64    // entries of Node.Taken
	MaxStrays      = 20    // stray snapshots of one component; more are refused
	MaxSecrets     = 1000  // more are refused
	MaxAmounts     = 1024  // of one drill; more are refused

	MaxSecretVersions = 20       // of one secret that are remembered
	MaxSecret         = 32 << 10 // bytes of a value
	secretSlack       = 64       // bytes that encryption may add to a value
	MaxStateKeys      = 100      // keys of one component's snapshots: it gets a new one when all managers were lost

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

// tableDegree is half the number of children that a node of a Table may have. A change alters speed and memory, and no State.
const tableDegree = 8

// previousVersion is that of the latest release, the only one whose nodes can work beside nodes of this one.
const previousVersion = 24

// SettingsVersion is the first version of State that has settings.
const SettingsVersion = 6

// VerificationVersion is the first version of State that has verifications, Snapshot.Server and .Schema, and StatePolicy.Freeze.
const VerificationVersion = 7

// FallBackVersion is the first version of State that has Custody.Attempt and .Pinned, and Snapshot.Incidental.
const FallBackVersion = 7

// KeysVersion is the first version of State in which a removal replaces the keys of snapshots, and a recovery key is confirmed.
const KeysVersion = 7

// maxRotatedStateKeys replaces MaxStateKeys since KeysVersion.
const maxRotatedStateKeys = 10000

// RecoverVersion is the first version of State that has KindRecover.
const RecoverVersion = 7

// sqlRightsVersion is the version of State since which a package's SQL is confined to its database.
const sqlRightsVersion = 7

// TrialSecretsVersion is the first version of State in which a generation sets and withdraws secrets.
const TrialSecretsVersion = 15

// ImageServerVersion is the first version of State in which an image can have replicas.
const ImageServerVersion = 16

// CopiesVersion is the first version of State in which a backup counts as a copy, and data that were lost are remembered.
const CopiesVersion = 17

// ApplicationVersion is the first version of State in which the stores of an application stay together, and are cut at one moment.
const ApplicationVersion = 18

// ComparisonVersion is the first version of State that records clean stops and comparisons of a mirror's copies.
const ComparisonVersion = 20

// OptionalSnapshotVersion is the first version of State in which an update may go ahead without its automatic snapshot, and
// in which such a snapshot gives way on a full disk. It also has Archive.Bridges.
const OptionalSnapshotVersion = 21

// ProjectFilesVersion is the first version of State in which a deployment keeps its Compose files and the versions of its
// images and secrets, and in which a first deployment can keep running after a failure.
const ProjectFilesVersion = 22

// DedicatedWorkerVersion is the first version of State in which a worker's join token can limit the worker to some systems.
const DedicatedWorkerVersion = 23

// SidecarVersion is the first version of State in which a container can have devices, privileges, the network of its node or of
// another container, and private copies of files. It also has dependencies that need not become ready.
const SidecarVersion = 24

// WaitingVersion is the first version of State in which deployments wait for each other, succeed although an unchanged service is on a dead node,
// and stay successful when they are replaced during a restart.
const WaitingVersion = 25

// DiscardVersion is the first version of State in which data can be deleted while its node is down, and in which a container of a Compose
// project can keep running after a service that it depends on was undeployed.
const DiscardVersion = 25

// MaxProjectBytes bounds the Compose files and variables of a deployment, compressed and encrypted.
const MaxProjectBytes = 256 << 10

// UndeployedDataVersion is the first version with StatePolicy.Former and Custody.Final, and in which undeployed data does not decide the moment of a
// failover.
const UndeployedDataVersion = 25

// RestoreIntentVersion added Begin.Restores and Intent.Restores.
const RestoreIntentVersion = 25

// MaxCutStores bounds the stores that are cut together.
const MaxCutStores = 32

// maxLosses is how many losses of one component are remembered.
const maxLosses = 20

// volumeContainer is the container of shared volumes.
const volumeContainer = "volume"

// imageServerContainer is the container of the servers that may stand in for a volume.
const imageServerContainer = "postgresql"

// DrillVersion is the first version of State that has drills.
const DrillVersion = 7

// AlertsVersion is the first version of State that has receivers, silences and alerts.
const AlertsVersion = 7

// Limits of the tables for alerts. More are refused.
const (
	MaxReceivers = 32
	MaxSilences  = 1000
	MaxAlerts    = 5000
)

// RemotesVersion is the first version of State that has remotes and StatePolicy.NotOffsite.
const RemotesVersion = 7

// MaxRemotes is how many remotes a cluster may have; more are refused.
const MaxRemotes = 16

// pastVersion is the first version of State that has Remote.Past and Drills.Past.
const pastVersion = 8

// How many earlier results State remembers for the timeline.
const (
	MaxPastBackups = 100 // of one remote
	MaxPastDrills  = 10  // of one component
)

// CertificatesVersion is the first version of State that has certificates for the ingress.
const CertificatesVersion = 9

// MaxCertificates is how many hosts may have a certificate. Unused ones make room for new ones.
const MaxCertificates = 5000

// IngressVersion is the first version of State that has ingresses.
const IngressVersion = 9

// The ports that no service can have on a node that serves an ingress.
const (
	HTTPPort  = 80
	HTTPSPort = 443
)

// APITokensVersion is the first version of State that has API tokens.
const APITokensVersion = 8

// Limits of API tokens. More are refused.
const (
	MaxAPITokens    = 1000
	MaxOwnAPITokens = 100 // of one person, so that a reader cannot fill the table
)

// NetworkVersion is the State version from which every member knows Network, Follows and Rewire.
const NetworkVersion = 9

// VolumesVersion is the first version in which a model may have volumes and mount blocks.
const VolumesVersion = 9

// SupervisionVersion is the first version with Supervision, and with Retries and StartPeriod of a health check. From it on,
// a schedule also skips the runs that fall into a halt.
const SupervisionVersion = 9

// ReplicationVersion is the first version with replicas and carriers.
const ReplicationVersion = 10

// ContentsVersion is the first version with Snapshot.Contents.
const ContentsVersion = 11

// ResumeVersion is the first version in which the snapshot that an automatic rollback returns to becomes the newest again.
const ResumeVersion = 11

// RestoredStrayVersion is the first version in which DropSnapshots keeps a stray that is being restored.
const RestoredStrayVersion = 11

// EntranceVersion is the first version with Entrances, Arrivals and Published.Plain.
const EntranceVersion = 11

// Limits of Entrances and Arrivals. More is refused.
const (
	MaxObstacles      = 64  // of one node
	MaxObstacleDetail = 200 // bytes
	MaxArrivals       = 5000
	MaxHostAddresses  = 16
	maxHostLength     = 255 // bytes
)

// AddressVersion is the first version with Addresses and DNSRecords, and with the DNS and Floating of an ingress.
const AddressVersion = 12

// Limits of Addresses and DNSRecords. More is refused.
const (
	MaxAddresses = 1000
	MaxDNSHosts  = 1000
	MaxDNSValues = 64 // of one host
)

// DeposalVersion is the first version with the commands of deposal.go, and with Replica.Whole.
const DeposalVersion = 13

// maxFailure bounds the bytes of Replication.Failure.
const maxFailure = 512

// ReloadVersion is the first version in which a generation changes the settings of an instance that stays.
const ReloadVersion = 13

// EvictionVersion is the first version with Snapshot.Remote, Intent.Evictable, Cluster.Generations and Remote.Traffic.
const EvictionVersion = 14

// MinGenerations is the least value of Cluster.Generations: a rollback needs the deployment before.
const MinGenerations = 2

// maxArchiveNames bounds the bytes of the names in an Archive.
const maxArchiveNames = 256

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
