// Package raftfsm keeps State the same on every node, through one log of commands.
//
//	commands --Propose--> leader's log --raft--> log of each raft server --Apply--> State, behind an atomic pointer
//	                                                     |
//	                                                     +--feed--> every other node --Apply--> State
//
// Any node may propose and read; only the leader writes. Readers need no lock: a State is immutable, and each entry
// produces a new one. DESIGN.md explains the operations; this comment defines the formats.
//
// # Log entry
//
//	+---------+----------------------------------------------+
//	| version | CBOR, core deterministic:                    |
//	|  1 byte | [ [kind, body], [kind, body], ... ]  1..1024 |
//	+---------+----------------------------------------------+    at most 1 MiB
//
// A body is the command with integer keys. Times are RFC 3339 text in UTC with nanoseconds, the zero time is null.
// The numbers of kinds never change:
//
//	1 Init          7 MarkUp       13 Claims        19 TakeSnapshot
//	2 Admit         8 RemoveNode   14 Reports       20 HoldSnapshots
//	3 CreateToken   9 SealCA       15 Finish        21 DropSnapshots
//	4 RevokeToken  10 Begin        16 Retry         22 GiveUpState
//	5 UpdateNode   11 Part         17 Abort         23 DrainNode
//	6 MarkDown     12 Commit       18 RecordBuild   24 Fence
//	                                                25 TakeOver
//	                                                26 Leave
//	                                                27 Rejoin
//	                                                28 Upgrade
//	                                                29 GoAway
//	                                                30 ComeBack
//	                                                31 SwitchOff
//	                                                32 ReplaceKeys
//	                                                33 From
//	                                                34 Enrol
//	                                                35 RevokePerson
//	                                                36 SetSecret
//	                                                37 RemoveSecret
//	                                                38 SealSecrets
//	                                                39 SetRecovery
//	                                                40 KeepStateKey
//	                                                41 Configure
//	                                                42 SetLeasePolicies
//	                                                43 HoldLeases
//	                                                44 ExpireLeases
//	                                                45 RecordVerification
//	                                                46 FallBack
//	                                                47 PinSnapshot
//	                                                48 SetRemote
//	                                                49 RemoveRemote
//	                                                50 ClaimRemote
//	                                                51 RequestTask
//	                                                52 RecordTask
//	                                                53 RecordDrills
//	                                                54 ConfigureAlerts
//	                                                55 RecordAlerts
//	                                                56 CreateAPIToken
//	                                                57 RevokeAPIToken
//	                                                58 SetIssuers
//	                                                59 RecordCertificate
//	                                                60 SetMaintenance
//	                                                61 SetReplicas
//	                                                62 MarkReplica
//	                                                63 ReportReplica
//	                                                64 Promote
//	                                                65 ReportEntrance
//	                                                66 RecordArrival
//	                                                67 SetAddress
//	                                                68 RecordDNS
//	                                                69 ReportPrimary
//	                                                70 Depose
//	                                                71 Acquit
//	                                                72 Nominate
//	                                                73 EvictSnapshot
//	                                                74 WriteOffSnapshots
//	                                                75 SettleLoss
//	                                                76 DismissLoss
//	                                                77 StartEmpty
//	                                                78 StopCopy
//	                                                79 StartCopy
//	                                                80 ReportComparison
//	                                                81 ReportCopySaved
//	                                                82 SetProject
//	                                                83 DiscardData
//	                                                84 ReportDiscarded
//	                                                85 ReportMount
//	                                                86 ReleaseMount
//	                                                87 BeginOneOff
//	                                                88 EndOneOff
//	                                                89 SetPreview
//	                                                90 ErasePreview
//	                                                91 BeginTask
//	                                                92 EndTask
//	                                                93 RecordRequest
//
// A newer version, an unknown kind or an unknown field causes a *MustUpgradeError: the node stops applying, keeps its
// State and does not lead. So a new field of a command must be omitempty, and may be set only under a state version
// that every member supports.
//
// The leader starts each forwarded entry with a From command, which names the authenticated sender.
//
// An entry of ProposeLocal is valid in one term only. raft's extensions field holds that term: 8 bytes, big endian.
//
// # Checkpoint
//
//	"ISONOMIA" version(1 byte)
//	record [state version, index, cluster]
//	for each table that is not empty, by number:
//	    record [table number, rows]
//	    record [key, value]                 in key order, one for each row
//	0
//	SHA-256 of everything before it         = Digest
//
// A record is its length (uvarint) and CBOR as above. State's secondary indexes are rebuilt on reading. Tables:
//
//	1 nodes          5 intents        9 reservations   13 pending
//	2 removed        6 generations    10 counters      14 proposals
//	3 tokens         7 instances      11 builds        15 snapshots
//	4 systems        8 specs          12 custody       16 policies
//	17 people       18 secrets       19 keys          20 leases
//	21 remotes      22 offsite
//	23 drills
//	24 receivers    25 silences      26 alerts        27 api-tokens
//	28 certificates 29 replication   30 entrances     31 arrivals
//	32 addresses    33 dns-records  34 losses        35 known-ports
//	36 mounts       37 one-offs      38 previews      39 data-records
//	40 command-ends 41 tasks         42 requests      43 own-files
//
// # Forwarded proposal, and its reply
//
//	version(1 byte) request id(16 bytes) entry
//	version(1 byte) CBOR {1: status, 2: results, 3: leader, 4: message}
//
// Status: 1 done, 2 not the leader, 3 busy, 4 uncertain, 5 refused.
//
// # Raft stream
//
//	0xe1 epoch(8, big endian)   each way, before anything else; then raft's protocol, if the epochs are equal
//
// # Feed
//
// A follower opens a stream to a raft server and sends this hello. Afterwards it may send the byte 1 as a ping. Flag 1
// asks a full server to accept the follower anyway. Flag 2 asks only for the server's digest at that index.
//
//	version(1 byte)  flags(1 byte)  cluster epoch(8)  index of its State(8)
//	length of id(1 byte)  id  with flag 2: digest(32)
//
// The server answers in frames, all numbers big endian:
//
//	+--------+-----------+--------+
//	|  kind  |  length   |  body  |
//	| 1 byte |  4 bytes  |        |
//	+--------+-----------+--------+
//
//	1 refusal  CBOR {1: reason, 2: leader, 3: servers}                     the last frame
//	2 status   CBOR {1: leader, 2: [[id, voter], ...]}        <= 64 KiB    first, at changes, after 10 s of silence, when asked
//	3 entry    index before(8) index(8) log entry             <= 1 MiB + 16
//	4 chunk    a piece of a checkpoint                        <= 64 KiB
//	5 end      of the checkpoint
//	6 check    index(8) digest(32) of State there
//
// Reasons: 1 not a raft server, 2 full, 3 no leader known, 4 behind the follower, 5 the follower is a raft server, 6 unable.
// A follower skips frames of unknown kinds, and ends the feed at an entry that does not follow its State.
//
// # Files
//
//	DIR/log.db                                 bbolt: log, term, vote
//	DIR/checkpoints/snapshots/TERM-INDEX-TIME/ raft's layout: meta.json, state.bin
//	DIR/followed/checkpoint                    a follower's last received or saved State
//	DIR/followed/entries                       later entries: length(4) CRC-32C(4) [index before(8) index(8) log entry], ...
//	DIR/followed.diverged/                     a follower's last State that differed from the raft servers'
package raftfsm
