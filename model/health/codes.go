package health

// Code names a kind of problem. Scripts rely on codes, so none is renamed or reused.
//
// The comments of the constants are written for users: make generate copies them to docs/appendix/PROBLEMS.md.
type Code string

// Nodes
const (
	// The node that you asked is not in contact with a leader, so no service can fail over and nothing can be changed. Only
	// `isonomia status --stale` shows this problem. Start the missing voters, repair the network, or
	// [recover the cluster](../guides/RUNBOOK.md#most-voters-are-lost).
	NoQuorum Code = "no_quorum"
	// If one more voter fails, the cluster loses its quorum and cannot elect a leader. Start the voters that are down.
	QuorumAtRisk Code = "quorum_at_risk"
	// The cluster has several nodes, but only one node votes in leader elections. Automatic failover needs
	// [three manager nodes](../guides/CLUSTER.md#how-many-nodes).
	SingleVoter Code = "single_voter"
	// A node [is down](../guides/RUNBOOK.md#a-machine-is-dead) or switched off. If services are waiting for that node, the message says
	// how to get the services running again.
	NodeDown Code = "node_down"
	// The node that you asked cannot reach another node, which the cluster has not marked as down. Run `isonomia doctor` on both
	// machines.
	NodeUnreachable Code = "node_unreachable"
	// A node's agent was stopped and is expected to start again soon. The services on that node keep running.
	NodeAway Code = "node_away"
	// A node gets no new services, because its disk is slow. The problem is critical if the disk is full, read-only or broken. The node
	// recovers automatically after you free space or repair the disk.
	NodeSick Code = "node_sick"
	// A node's disk is full, and a service's files, snapshots or old logs take a large part of it. The message says how to
	// [free the space](../guides/DISK.md#when-a-disk-is-full).
	ServiceFillsDisk Code = "service_fills_disk"
	// A node is [short of memory, CPU time or disk throughput](#overloaded-nodes). Limit or move the largest consumer, which the message
	// identifies, or use a larger machine. The severity is only `info` while the node is busy but no service is affected.
	NodeStarved Code = "node_starved"
	// A node's [disk](../guides/DISK.md) has less than 10 % and less than 5 GiB free, or will be full within a week. The forecast uses
	// the lowest free space of each day, and is available once the agent has run for four days.
	DiskFilling Code = "disk_filling"
	// A node has stopped applying the cluster's changes. Either the node needs a newer release of Isonomia, or its copy of the cluster's
	// state [differs from that of the other nodes](../internals/REPAIRS.md#a-node-disagrees-with-the-others).
	NodeFaulty Code = "node_faulty"
	// The clocks of two nodes differ by more than 5 seconds. Run NTP on both machines.
	ClockOffset Code = "clock_offset"
)

// Services
const (
	// An automatic repair or a rollback keeps failing, or a deployment has made no progress for 5 minutes. Remove the cause that the
	// message reports.
	DeploymentStuck Code = "deployment_stuck"
	// An update has failed, and the earlier version does not run on the data that the update has left. `isonomia rollback --with-state` restores
	// the data from before the update, and discards what was written since.
	RollbackNeedsData Code = "rollback_needs_data"
	// No instance of a service is known to be serving. An instance on an unreachable node may still be running, unless the service has a
	// [lease](../guides/FAILOVER.md#one-instance-only).
	ServiceUnavailable Code = "service_unavailable"
	// A service cannot start, because it is waiting for a node, for its data or for another service.
	ServiceWaiting Code = "service_waiting"
	// A service has fewer healthy instances than you configured.
	InstancesMissing Code = "instances_missing"
	// Some services cannot fail over, because only one node has the container runtime, database server or program that the services
	// need. The problem's hint is the command that installs the missing software.
	NodesUnequipped Code = "nodes_unequipped"
	// An instance was restarted at least twice, and has not run for a full minute since the last restart. Read the service's log.
	InstanceCrashing Code = "instance_crashing"
	// An instance fails its health check, or has exited and has not been restarted yet.
	InstanceUnhealthy Code = "instance_unhealthy"
	// An instance or a job has failed and is no longer being restarted, or the last start of a sleeping (on-demand) service failed.
	InstanceFailed Code = "instance_failed"
	// The [log driver](LOGS.md) of an instance cannot reach its receiver, or has dropped lines in the last 10 minutes. The service keeps running,
	// and its lines wait in the node's log files. Repair the receiver, or deploy another address.
	LogsUnsent Code = "logs_unsent"
	// Three processes of a service were killed within ten minutes for exceeding the service's memory limit, most recently in the last 90
	// seconds. Raise the limit, or run fewer worker processes.
	MemoryLimitHit Code = "memory_limit_hit"
	// A node cannot accept connections for a service, because another program on that node uses the port. The port is either a shared
	// port, which all nodes open, or a [published port that the node relays](../guides/NETWORK.md#after-a-move).
	PortUnanswered Code = "port_unanswered"
)

// Ingress, certificates and DNS
const (
	// A node's [proxy](../guides/NETWORK.md#the-proxy) keeps crashing or cannot load new routes, for example because the disk is full.
	// Read `proxy.log` in the node's data directory. If the proxy hangs, kill it: the next client connection starts a new proxy.
	ProxyFailing Code = "proxy_failing"
	// No node serves an [ingress](../guides/INGRESS.md). If all nodes in the ingress's `nodes` setting have left the cluster or were
	// removed, deploy with other nodes and change the DNS records. The problem also appears if the ingress's login service no longer
	// exists, or if no node allows its `upstream`.
	IngressUnserved Code = "ingress_unserved"
	// Another program uses a port that the ingress needs; `ss -lntup` shows which program. Stop that program, or give the ingress
	// [other ports](../guides/NETWORK.md#the-proxy) or other `nodes`.
	IngressPortTaken Code = "ingress_port_taken"
	// The clients of a published host arrive at nodes that cannot serve the host. The problem is only a warning if some clients are
	// still served. Check `isonomia ingress`, and then start the node, free the port, or change the DNS records.
	HostUnreachable Code = "host_unreachable"
	// Other nodes [cannot connect](../guides/INGRESS.md#reachability-checks) to a node's port 80 or 443. Open the port in your
	// provider's firewall and in the node's firewall. For ufw and firewalld, the message includes the command.
	PortClosed Code = "port_closed"
	// A published host redirects to itself endlessly. Configure your CDN to connect to the nodes over HTTPS, or list the CDN in
	// `trusted_proxies`.
	RedirectLoop Code = "redirect_loop"
	// For more than ten seconds, half of the requests to a service, and at least five requests, have ended in
	// [errors](../models/SERVICES.md#published-services). The problem is a warning if between a tenth and half of the requests fail. The
	// problem also appears if requests [hang](../reference/REQUESTS.md#slow-and-hanging-requests), or if the
	// [login service](../reference/REQUESTS.md#forward-authentication) fails. Read `isonomia ingress log --status 500` and the service's
	// log. Isonomia does not roll the service back automatically.
	RequestsFailing Code = "requests_failing"
	// For over half a minute, most requests to a service have
	// [taken more than 2 seconds](../reference/REQUESTS.md#slow-and-hanging-requests), or were refused because too many requests were
	// waiting. The message suggests a setting that would help.
	SiteSlow Code = "site_slow"
	// A node that serves the API with [`--https`](../reference/API.md#https) cannot open its port, or cannot load or renew its
	// certificate. The node retries every 5 seconds.
	HTTPSFailing Code = "https_failing"
	// An HTTPS certificate has less than 14 days, and less than a fifth of its lifetime, left. For a node's API certificate, replace the
	// files given with `--https-cert` and `--https-key`, or see `https_failing`. For a published host, see `certificate_expired`.
	CertificateExpiring Code = "certificate_expiring"
	// The certificate of a published host has expired or is not valid yet, so clients refuse to connect. If you supply your own
	// certificate, store a new one in its secrets; otherwise see `certificate_failing`. After you correct a wrong clock, the cluster's
	// local CA replaces its certificates within five minutes.
	CertificateExpired Code = "certificate_expired"
	// The [certificate](../guides/INGRESS.md#certificates) of a published host cannot be renewed. Check port 80, the DNS and CAA
	// records, your DNS hooks, and that your key matches your certificate. `isonomia certificates renew HOST` retries immediately.
	CertificateFailing Code = "certificate_failing"
	// A published host has no certificate, and therefore no HTTPS. The causes and remedies are those of `certificate_failing`.
	CertificateMissing Code = "certificate_missing"
	// The A or AAAA records of a published host do not point to a node that serves the host. If the records are correct, and NAT merely
	// prevents the leader from checking them, run `isonomia certificates renew HOST`.
	DNSRecordWrong Code = "dns_record_wrong"
	// Isonomia cannot update the [DNS records](../guides/INGRESS.md#automatic-dns-records) of a published host. If you store new
	// credentials for the DNS provider, Isonomia retries immediately. Until updates work again, delete the DNS record of a dead node by
	// hand.
	DNSUpdateFailing Code = "dns_update_failing"
	// A published host has A, AAAA or CNAME records that Isonomia did not create, and that point to no node.
	// `isonomia ingress adopt HOST` replaces those records. For a node behind NAT, register its public address with
	// `isonomia addresses add ADDRESS --on NODE`.
	DNSRecordsForeign Code = "dns_records_foreign"
	// A [floating IP address](../guides/INGRESS.md#a-floating-address) cannot be assigned to a node; `isonomia addresses` shows the
	// reason. The problem is only a warning while the node to which your hook last routed the address still serves clients.
	FloatingAddressFailing Code = "floating_address_failing"
)

// Replicas, mirrors and lost data
const (
	// A PostgreSQL server, even a stopped one, has no [replica](../guides/POSTGRESQL.md#replicas) in sync, or a
	// [mirror](../guides/MIRROR.md) has none. Start the replica's node, or add a node that has the same PostgreSQL version (for a
	// mirror, a node with DRBD). After a deployment or a planned switchover, but not after a failover, replicas get a minute to catch up
	// before the problem appears. A mirror's replica gets as long as its copying makes progress.
	Unprotected Code = "unprotected"
	// Commits or writes are waiting, because `strict = true` is set and no replica is in sync. To continue without a replica, deploy
	// without `strict`. A mirror also blocks writes if it loses both its replica and the cluster's quorum; restore either of the two.
	WritesBlocked Code = "writes_blocked"
	// A mirrored disk needs to grow, but cannot. Free disk space on the node that the message mentions, or delete files from the
	// mirrored volumes. The problem is critical when the mirror has less than 16 MiB free.
	MirrorFilling Code = "mirror_filling"
	// The weekly comparison has found that [the two copies of a mirror differ](../guides/RUNBOOK.md#the-copies-of-a-mirror-differ). The
	// problem ends when Isonomia has overwritten the replica.
	MirrorDiffers Code = "mirror_differs"
	// The comparison of a mirror's two copies has failed at the same position for five minutes. If a disk cannot be read, move the
	// services off its node with `isonomia drain`, and replace the disk.
	MirrorUncompared Code = "mirror_uncompared"
	// A worker node that [is not allowed to store the data](../reference/SECURITY.md#who-holds-data) keeps its replica until another
	// node has a replica in sync. If no other node can have a replica, add a manager node, or list the worker among the nodes to which
	// the service is pinned.
	ReplicaMisplaced Code = "replica_misplaced"
	// A PostgreSQL server has some replicas in sync, but fewer than you configured.
	ReplicasMissing Code = "replicas_missing"
	// A node cannot maintain its replica, for example because the disk is full, or the replica has received nothing from the primary for
	// 30 seconds. The message gives the reason. If the failure persists, Isonomia creates a replica on another node.
	ReplicaFailing Code = "replica_failing"
	// PostgreSQL indexes were built with a different version of ICU or the C library than the server now uses.
	// [Rebuild the indexes](../guides/POSTGRESQL.md#change-the-image).
	CollationChanged Code = "collation_changed"
	// The node of a primary is down, and no replica can be promoted automatically. Start that node, or
	// [choose a new primary](../guides/POSTGRESQL.md#choose-the-primary-yourself). If the replica of a mirror has rebooted in the
	// meantime, the replica may be missing the last writes before its power failure, so you must run `isonomia promote` yourself.
	FailoverBlocked Code = "failover_blocked"
	// Although its node is up, a PostgreSQL primary [cannot commit](../internals/FAILOVER.md#when-a-primary-fails), or the primary disk
	// of a mirror fails or [does not mount](../guides/RUNBOOK.md#a-mirror-does-not-mount).
	PrimaryFailing Code = "primary_failing"
	// A service cannot start, because its data was on a node that you removed.
	// [Restore the data, or start the service empty](../guides/FAILOVER.md#lost-data). The problem is only a warning if the service is
	// not deployed.
	DataLost Code = "data_lost"
	// A service has moved to another node after a failure, without its newest writes. If you can, start the old machine and
	// [get the lost writes back](../guides/SNAPSHOTS.md#lost-writes). Then dismiss the problem.
	WritesLost Code = "writes_lost"
	// After a crash, a primary started with fewer writes than one of its replicas had. Isonomia has saved that replica as the snapshot
	// that the message mentions. Restore the snapshot, or export it and copy the missing rows. `isonomia gc --strays` deletes the
	// snapshot and ends the problem.
	CommitsLost Code = "commits_lost"
	// [Archiving](../guides/POSTGRESQL.md#the-archive) of PostgreSQL's write-ahead log (WAL) has failed twice in a row. The node keeps
	// the unarchived WAL in a spool directory until the spool is full. The problem becomes critical after a day.
	ArchiveStuck Code = "archive_stuck"
	// Part of PostgreSQL's write-ahead log was lost with a node or because the spool was full, so `restore --at` cannot restore
	// to the period in the message. If the message mentions a node, the gap closes when that node is online again. Otherwise the problem
	// is shown for a day.
	ArchiveGap Code = "archive_gap"
)

// Snapshots and backups
const (
	// A scheduled snapshot has failed, or was blocked by a lock. Isonomia retries within five minutes, or within 15 minutes if the
	// snapshot would have [paused the service](../guides/SNAPSHOTS.md#managed-data) for too long. The snapshots of other services are
	// not delayed. The problem becomes critical after a day.
	SnapshotFailing Code = "snapshot_failing"
	// A scheduled snapshot is late by more than its own interval. The allowed delay is at least 30 seconds and at most 3 hours.
	SnapshotOverdue Code = "snapshot_overdue"
	// The newest snapshot of a service is stored on fewer nodes than the `copies` setting asks for. Add a node, free disk space, or
	// lower `copies`. A node that cannot fetch the snapshot writes the reason to its agent's log. Copying may take a minute, plus a
	// second for each 5 MiB, before the problem appears. If the service has no snapshot at all, take one, and schedule snapshots with
	// `every`. The problem also reports a missing [second copy](../guides/SNAPSHOTS.md#the-second-copy), which `copies: 1` turns off.
	// The severity is only `info` before the first scheduled snapshot, and in a single-node cluster from which no node was removed.
	CopiesMissing Code = "copies_missing"
	// A snapshot has failed its [test restore](../guides/SNAPSHOTS.md#verification), and no newer snapshot has passed. Remove the cause,
	// and take a new snapshot.
	SnapshotBad Code = "snapshot_bad"
	// A node does not have the disk space, memory or programs that it needs to verify a snapshot. The snapshot itself may be good.
	SnapshotUntried Code = "snapshot_untried"
	// A service uses a Dysnomia module, and Isonomia cannot verify the snapshots of such services.
	SnapshotUnverifiable Code = "snapshot_unverifiable"
	// The last [backup](../guides/BACKUP.md#when-a-remote-fails), prune or check on a backup remote has failed. Isonomia retries
	// automatically.
	BackupFailing Code = "backup_failing"
	// The backup of a service is late by more than its interval plus a minute, or by more than 3 hours. The problem also appears if a
	// remote has received no backup for 27 hours. The problem becomes critical a day later.
	BackupTooOld Code = "backup_too_old"
	// Files on a backup remote are missing or have been changed. Isonomia repairs what it can, and then checks the remote again.
	RemoteDamaged Code = "remote_damaged"
	// The cluster no longer writes to a backup remote, because the cluster was recovered from a backup, or because another cluster has
	// taken over the remote. Run `isonomia backup remote set NAME` with `--read-only` to accept this, or with `--writable` to make this
	// cluster write to the remote again.
	RemoteReadOnly Code = "remote_read_only"
	// A manager node that you removed still knows the login of a backup remote, and could delete backups. Replace the login.
	RemoteLoginExposed Code = "remote_login_exposed"
	// A [restore drill](../guides/BACKUP.md#restore-drills), which tests a backup by restoring it, has failed. Remove the cause, make a
	// new backup, and run the drill again.
	DrillFailed Code = "drill_failed"
	// A scheduled restore drill could not run, because a backup remote, disk space, memory, a program or a permission is missing. The
	// backup itself may be good.
	DrillUntried Code = "drill_untried"
	// A scheduled restore drill is late by more than its own interval. The allowed delay is at least ten minutes and at most 3 hours.
	DrillOverdue Code = "drill_overdue"
	// A restore drill has found far less data than earlier drills did. Restore the missing data, or
	// [accept the smaller size](../guides/BACKUP.md#data-that-shrinks).
	DataShrunk Code = "data_shrunk"
)

// Alert receivers, tokens and keys
const (
	// Isonomia [cannot deliver alerts](../guides/MONITORING.md#when-delivery-fails) to a receiver. The message shows the first error,
	// and `isonomia alerts test` shows the current error. One successful delivery ends the problem.
	ReceiverFailing Code = "receiver_failing"
	// A receiver gets no alerts, because a user muted it, or because the cluster was recovered from a backup.
	ReceiverMuted Code = "receiver_muted"
	// An API token or a join token has less than 14 days, and less than a fifth of its lifetime, left. Create a new token, and revoke
	// the old token. Tokens with a lifetime of a week or less are not reported.
	TokenExpiring Code = "token_expiring"
	// Nobody has confirmed saving the [recovery key](../guides/BACKUP.md#keys), which decrypts the backups. The problem is a warning
	// once the cluster has a backup remote.
	RecoveryKeyUnconfirmed Code = "recovery_key_unconfirmed"
	// The cluster has replaced its recovery key, because the node that created the key was removed. Create a new recovery key, and keep
	// it outside the cluster.
	RecoveryKeyReplaced Code = "recovery_key_replaced"
)
