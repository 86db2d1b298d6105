// Package language lists all blocks and attributes of models. The parser accepts exactly these, and the tables of
// the manual are generated from them.
package language

import (
	"slices"
	"strings"
)

// Block is a kind of block, with what may be in it.
type Block struct {
	Name       string
	Label      string // what its label is called: service "NAME"; "" = it has none
	Attributes []Attribute
	Blocks     []string  // that may be in it, by their names in Blocks
	Any        Attribute // it takes attributes of any name; this one describes them
}

// Attribute is NAME = VALUE.
type Attribute struct {
	Name    string
	Meaning string
	Example string // a value, as it is written in a model
	Default string // what holds without it: "" = nothing
}

// Blocks has all blocks, by name. "model" is the top level of a file. A block that differs inside another block is named "OUTER INNER".
var Blocks = byName(
	Block{Name: "model", Blocks: []string{"service", "ingress", "variable", "locals", "node", "ids", "distribution", "previews"}, Attributes: []Attribute{
		{"system", "the name of the system, unless `--system` is given", `"shop"`, "`\"default\"`"},
		{"expose", "the default `expose` setting for all ports: see [Who can connect](../guides/NETWORK.md#who-can-connect)", `"cluster"`, "`\"public\"`"},
	}},
	Block{Name: "service", Label: "NAME", Blocks: []string{"build", "port", "run", "update", "on_demand", "health", "state", "volume", "mount", "provides_container", "resources", "constraint", "anti_affinity"}, Attributes: []Attribute{
		{"type", "the type of the service: see [Types](../models/TYPES.md#types)", `"process"`, "must be given"},
		{"description", "what the service is for, as plain text for `isonomia document` and the dashboard. Changing it restarts nothing", `"Takes orders."`, "none"},
		{"group", "the group under which diagrams and the service catalogue show the service; `/` separates nested groups. Changing the group restarts nothing", `"Shop/Data"`, "none"},
		{"anonymise", "a command that removes personal data from [copies](../recipes/PREVIEWS.md) of a Compose project", `["bin/anonymise"]`, "none"},
		{"in_previews", "what a copy gets of the service's data: `\"empty\"`, `\"unchanged\"` or `\"anonymised\"`", `"empty"`, "depends on the anonymiser"},
		{"package", "where the service's files come from: see [Packages](../models/PACKAGES.md#packages). The service cannot write to these files", `"./greeter"`, "none"},
		{"unpack", "`false`: the file that `package` names is not unpacked, and becomes the only file of the package", `false`, "`true`"},
		{"image", "instead of a package, a container image: see [Images](../models/PACKAGES.md#images)", `"nginx:1.28"`, "none"},
		{"uses", "packages whose programs are put into the service's `PATH`: see [Files that several services need](../models/PACKAGES.md#files-that-several-services-need)", `["python"]`, "none"},
		{"ids", "the `ids` ranges from which the service is allocated a number, as `self.id.RESOURCE`: see [ids](../models/MODEL.md#ids-resource)", `["uids"]`, "none"},
		{"requires", "programs that a node must have to run the service. If one of them turns out to be missing on a node, the service moves to another node", `["nginx", "python3 >= 3.11"]`, ""},
		{"aliases", "additional [host names](../guides/NETWORK.md#names) under which other services of the system can reach this service", `["database"]`, "none"},
		{"networks", "for a container: its [networks](../guides/NETWORK.md#containers). A container can reach the containers of its system that share a network with it", `["front", "back"]`, "`[\"default\"]`"},
		{"shared_networks", "for a container: additional networks, which the container [shares with other systems](../guides/NETWORK.md#networks-between-systems)", `["proxy"]`, "none"},
		{"internal", "for a container: whether it may connect only to services, and not to the outside", "true", "`false`"},
		{"depends_on", "services that start before this one and stop after it. A map gives these services aliases: in the example, `store` is `dep.db`", `{ db = "store" }`, "none"},
		{"restart_with", "services of `depends_on` with which this one restarts, in `isonomia restart` and when a deployment replaces them", `["store"]`, "none"},
		{"start_if_unready", "services of `depends_on` that this one may have to set up. If one runs for 30 s without becoming ready, this service starts anyway", `["store"]`, "none"},
		{"connects_to", "services whose address this one needs; the start order does not matter", `["store"]`, "none"},
		{"activates_after", "services that start before this one; their address is not needed", `["store"]`, "none"},
		{"before", "for a job: services that start only after the job has succeeded", `["web"]`, "none"},
		{"schedule", "for a job: when the job runs, as in [on_demand](../models/SERVICES.md#on_demand)", `"0 3 * * *"`, "once in each deployment"},
		{"every", "instead of `schedule`: the time between two runs", `"1h"`, "none"},
		{"time_zone", "the [time zone](../models/TYPES.md#time-zones) of `schedule` or `every`", `"Europe/Berlin"`, "`\"UTC\"`"},
		{"overlap", "what to do if a run is due while another is still running: `\"skip\"` or `\"queue\"`", `"queue"`, "`\"skip\"`"},
		{"instances", "the number of nodes on which the service runs, or `\"all\"`", `3`, "1"},
		{"per_node", "how many instances run on each of the service's nodes: a number, or `\"cores\"`. See [One process for each core](../models/SERVICES.md#one-process-for-each-core)", `"cores"`, "1"},
		{"replicas", "for type `postgresql`, or an image with `database = \"postgresql\"`: how many other nodes keep a synchronous standby", `1`, "0"},
		{"strict", "with `replicas`: whether commits wait while no replica is available", `true`, "`false`"},
		{"version", "for type `postgresql`: the major version of PostgreSQL. Raising the version upgrades the data", `17`, "the version of the existing data; for a new server, the newest version that enough nodes have"},
		{"exclusive", "whether at most one instance of the service may run in the cluster, even during a network partition: see [One instance only](../guides/FAILOVER.md#one-instance-only)", `true`, "`true` for services with managed state, and for services that use their files"},
		{"database", "with an image: the [database](../guides/CONTAINERS.md#databases-in-images) that the image runs: `\"postgresql\"`, `\"mysql\"`, `\"redis\"` or `\"none\"`", `"postgresql"`, "detected from the command"},
		{"isolation", "with an image: `\"container\"` gives the service its own users, processes, host name and network: see [Containers](../models/IMAGES.md#containers)", `"container"`, "`\"process\"`"},
		{"host_path", "for type `volume`: the [host path](../guides/BACKUP.md#host-paths) that holds its data. Services mount that path with `mounts`", `"/srv/uploads"`, "none"},
		{"container", "the service in which this one runs, such as a database server: see [Containers](../models/TYPES.md#containers)", `"postgres"`, "the only service that provides a container for its type; if there is none, the server on the service's node"},
		{"settings", "the settings of the service's type, for types other than `process` and `job`: see [Types](../models/TYPES.md#types)", `{ gitDefaultBranch = "trunk" }`, ""},
	}},
	Block{Name: "build", Attributes: []Attribute{
		{"command", "the build program and its arguments. `${out}` is the directory that becomes the package. `${src}` is a copy of the source, in which the command starts", `["make", "install", "DESTDIR=${out}"]`, "must be given"},
		{"env", "more environment variables", `{ CGO_ENABLED = "0" }`, ""},
		{"timeout", "how long the build may take", `"30m"`, "`\"10m\"`"},
		{"network", "whether the build may use its node's network, for example to download modules", `true`, "`false`"},
	}},
	Block{Name: "port", Label: "NAME", Attributes: []Attribute{
		{"assign", "how the port gets its number: `\"private\"`, `\"shared\"` or a number: see below", `"shared"`, "`\"private\"`"},
		{"expose", "[who can connect](../guides/NETWORK.md#who-can-connect). `\"cluster\"`: the services of its system, and the ingress. `\"public\"`: everybody", `"cluster"`, "the `expose` setting at the top of the model, else `\"public\"`"},
		{"allow", "with `expose = \"cluster\"`: other systems whose services may connect", `["monitoring"]`, "none"},
		{"publish", "for a container: the [protocols and addresses](../models/NETWORK.md#protocols-and-addresses) at which other machines reach the port", `["tcp", "192.0.2.1/udp"]`, "TCP at all addresses, UDP at the node's host"},
		{"listen", "how the program gets its socket. `\"service\"`: the program binds the port number itself. `\"fds\"`: the program inherits a listening socket", `"fds"`, "the program listens on `self.port`"},
		{"protocol", "the kind of socket that the program inherits: `\"tcp\"`, `\"udp\"` or `\"unix\"`", `"udp"`, "`\"tcp\"`"},
		{"to", "the fixed port on which the program always listens, as programs in images do: see [Images](../models/PACKAGES.md#images)", `80`, "the program listens on `self.port`"},
		{"accept", "start the program as inetd does. `\"nowait\"`: one process for each connection. `\"wait\"`: a single process, which gets the listening socket", `"nowait"`, "none"},
		{"at_once", "how many connections are served at one time, with `accept = \"nowait\"`", `100`, "40"},
		{"metrics", "the path at which the program serves its own metrics on this port, for [Prometheus to discover](../models/NETWORK.md#services-own-metrics)", `"/metrics"`, "none"},
	}},
	Block{Name: "run", Attributes: []Attribute{
		{"command", "the program to run, and its arguments. A relative path is relative to the package. With an image: the arguments that follow the image's name in `docker run`", `["bin/web", "--verbose"]`, "must be given, except with an image, whose own command is the default"},
		{"entrypoint", "a list that replaces the image's entry point, or `false` for none", `["sh", "-c"]`, "`true`"},
		{"env", "environment variables. Numbers are passed as written, such as 24.10 or 0640", `{ LISTEN = self.host }`, ""},
		{"files", "files, given by name and content, that the program finds in the directory `self.files`: see [Files](../models/EXPRESSIONS.md#files)", `{ "web.conf" = "listen ${self.host}" }`, ""},
		{"templates", "whether the `*.tmpl` files of the service's package are rendered as templates: see [Files](../models/EXPRESSIONS.md#files)", `false`, "`true`; `false` with a `build`"},
		{"secret_versions", "earlier versions of secrets, which the service keeps until `secret set` changes them", `{ db = 3 }`, "the newest versions"},
		{"secrets", "secrets that the program finds as files in `$CREDENTIALS_DIRECTORY`: see [Secrets](../models/EXPRESSIONS.md#secrets)", `["tls-key"]`, "the secrets that `env` and `files` refer to"},
		{"dir", "working directory", `"/srv"`, "the package"},
		{"user", "the account on the node under which the program runs. `\"root\"` needs nodes that have `--allow-root`. In a container: `USER` or `USER:GROUP` of the image, as names or numbers", `"www-data"`, "a user id allocated to the service; the agent's account if the agent is not root"},
		{"capabilities", "Linux capabilities, as `man 7 capabilities` names them. Except in a container, the node needs `--allow-capability NAME`", `["NET_RAW"]`, "none"},
		{"mounts", "with an image: files and directories of the node to mount into the image, as `FROM:AT`, or `FROM:AT:ro` for read-only. The node needs `--allow-path DIR`", `["/srv/media:/media:ro"]`, "none"},
		{"drop_capabilities", "in a container: the default Linux capabilities to take away", `["ALL"]`, "none"},
		{"no_new_privileges", "in a container: whether to prevent set-uid programs from gaining privileges", `true`, "`false`"},
		{"devices", "in a container: devices of the node, as `FROM[:AT][:r]`. Except for `/dev/net/tun`, the node needs `--allow-device`", `["/dev/dri"]`, "none"},
		{"privileged", "in a container: all capabilities in its user namespace, and all allowed devices. The node needs `--allow-privileged`", `true`, "`false`"},
		{"seccomp", "in a container: whether system calls are filtered. For `false`, the node needs `--allow-privileged`", `false`, "`true`"},
		{"host_network", "in a container: whether it uses the node's network. The node needs `--allow-host-network`", `true`, "`false`"},
		{"network_of", "in a container: the container whose network it shares, on the same node", `"vpn"`, "none"},
		{"groups", "in a container: supplementary groups of the container's user", `["audio", "44"]`, "the user's groups in the image's `/etc/group`"},
		{"hostname", "in a container: the container's host name", `"queue"`, "the service's name; with `per_node`, each instance adds a suffix of its own"},
		{"shared_paths", "directories that are the same on all nodes, as on NFS. `mounts` in these directories do not [tie the service](../guides/CONTAINERS.md#host-paths) to its node", `["/mnt/nas"]`, "none"},
		{"create_paths", "in a container: the node's directories in `mounts` that are created if they are missing and were never mounted", `["/srv/apps/wiki"]`, "none"},
		{"path_owners", "in a container: which [user ids](../guides/CONTAINERS.md#user-ids) the container uses in its `mounts`, those of the `node` or of the `service`", `"node"`, "the deployed setting; for a new service, `node` where that is allowed"},
		{"local_time", "in a container: whether the container gets copies of the node's `/etc/localtime` and `/etc/timezone`", "true", "`false`"},
		{"extra_hosts", "in a container: more entries of `/etc/hosts`, as `NAME=ADDRESS`. The address `host-gateway` stands for the container's node", `["host.docker.internal=host-gateway"]`, "none"},
		{"subnets", "in a container: the IPv4 `subnet` of one of its networks, with that network's `gateway` and `ip_range`, and the container's fixed `address` there", `["default:subnet=172.20.0.0/16,address=172.20.0.5"]`, "none"},
		{"ipv6", "in a container: whether the container can connect to IPv6 addresses", "true", "`false`"},
		{"domainname", "in a container: the domain that follows the host name in the container's full name", `"example.org"`, "none"},
		{"dns", "in a container: the name servers for all names that no service has", `["192.0.2.53"]`, "the node's"},
		{"dns_search", "in a container: the search domains in `/etc/resolv.conf`, or `.` for none", `["example.org"]`, "the node's"},
		{"dns_options", "in a container: more options in `/etc/resolv.conf`", `["timeout:1"]`, "none"},
		{"init", "in a container: whether to run the program under an init process, which forwards signals and reaps orphaned processes", `true`, "`false`"},
		{"read_only", "in a container: whether the image's file system is read-only", `true`, "`false`"},
		{"tmpfs", "in a container: directories in memory, as `PATH` or `PATH:OPTIONS`", `["/run", "/tmp:size=64m"]`, "none"},
		{"shm_size", "in a container: the size of `/dev/shm`", `"256MiB"`, "`\"64MiB\"`"},
		{"memory_limit", "in a container: the maximum memory that the container may use. Unlike `resources`, this limit reserves nothing on the node", `"1GiB"`, "`memory` in `resources`"},
		{"cores_limit", "in a container: the maximum number of CPU cores that the container may use. Unlike `resources`, this limit reserves nothing on the node", `1.5`, "`cores` in `resources`"},
		{"sysctls", "in a container: kernel settings of the container's network and IPC namespaces", `{ "net.core.somaxconn" = "1024" }`, "none"},
		{"ulimits", "in a container: resource limits of each process, as a number or `SOFT:HARD`. They cannot exceed the agent's own hard limits", `{ nofile = "1024:4096" }`, "the agent's limits, with `nofile` raised to its hard limit"},
		{"tty", "in a container: whether the program's input and output are a terminal", `true`, "`false`"},
		{"stop_signal", "the signal that stops the program. It goes to the main process; other processes get SIGTERM after the main process has exited", `"SIGQUIT"`, "`\"SIGTERM\"`"},
		{"grace", "time between `stop_signal` and SIGKILL", `"1m"`, "`\"10s\"`"},
		{"start_deadline", "how long the service may take to become ready. A program that exits during that time is started again, with growing delays", `"5m"`, "`\"30s\"`"},
		{"restart", "whether the program is [started again](#when-a-program-exits) after it exits: `\"no\"`, `\"on-failure\"`, `\"on-failure:N\"` or `\"always\"`", `"on-failure"`, "the program is always restarted, and every exit is treated as a failure"},
		{"notify_access", "which processes may report the service's status with [sd_notify](#sd_notify): `\"none\"`, `\"main\"`, `\"all\"` or `\"auto\"`", `"main"`, "`\"auto\"`"},
		{"log_driver", "`\"journald\"` or `\"syslog\"`: the node also [sends the program's output there](../appendix/LOGS.md). `\"none\"`: the output is not kept", `"syslog"`, "`\"local\"`"},
		{"log_options", "the [options](../appendix/LOGS.md#options) of `log_driver`", `{ syslog-address = "tcp://logs.example.org:514" }`, "none"},
		{"umask", "mask for the files that the program creates, as octal digits. The example hides them from other users", `"0027"`, "`\"0022\"`"},
		{"tasks", "the maximum number of processes and threads of the service", `10000`, "4096"},
		{"tmp", "`\"private\"`: `/tmp` and `/var/tmp` lead to the service's own `TMPDIR`. `\"shared\"`: the service uses the node's `/tmp` and `/var/tmp`", `"shared"`, "`\"private\"`, unless `command`, `env`, `dir` or the health check names a path in `/tmp` or `/var/tmp`"},
	}},
	Block{Name: "provides_container", Label: "TYPE", Attributes: []Attribute{
		{"settings", "the settings that services of the block's type get. `self` is the service that has this block", `{ postgresqlPort = self.port.main }`, ""},
	}},
	Block{Name: "update", Attributes: []Attribute{
		{"order", "`\"start-first\"`: the new instance starts while the old instance still runs. `\"stop-first\"`: the old instance stops first", `"stop-first"`, "`\"start-first\"`, if the old and the new instance can run at the same time"},
		{"steady", "how long the new instance must be healthy before the old one stops", `"10s"`, "`\"3s\"`; `\"0s\"` for programs with `on_demand` that have no port and no `health`"},
		{"drain", "how long the old instance may take to finish its open connections", `"1m"`, "`\"10s\"`"},
		{"compare", "`false`: during an update, the responses of a published service are not [compared with those of the previous version](#published-services)", `false`, "`true`"},
		{"at_once", "how many instances are replaced at one time", `2`, "1"},
		{"lock", "a command that runs for the old instance before anything stops; the deployment waits for the command. If the command fails, the deployment is aborted and everything keeps running", `["bin/finish-orders"]`, "none"},
		{"unlock", "a command that undoes `lock` if the old instance is not replaced after all", `["bin/take-orders"]`, "none"},
		{"lock_deadline", "how long the `lock` command may take", `"10m"`, "`\"1m\"`"},
	}},
	Block{Name: "on_demand", Attributes: []Attribute{
		{"idle", "how long the service must be unused, by clients and by dependents, before it is stopped until the next connection", `"15m"`, "`\"5m\"`"},
		{"min_uptime", "the minimum time for which the service keeps running after it was woken", `"1m"`, "`\"0s\"`"},
		{"max_age", "a process that is older than this is stopped as soon as it is unused. A process that is always in use is replaced as in an update", `"24h"`, "none"},
		{"max_memory", "like `max_age`, for a process that uses more memory than this", `"512MiB"`, "none"},
		{"on_idle", "`\"snapshot\"`: while the service sleeps, its managed state is kept only as a snapshot, with at least two copies. The service's node deletes the files, and need not stay online. The files are restored when the next connection arrives", `"snapshot"`, "the data stays on the service's node"},
		{"schedule", "when the service runs, in cron syntax: minute, hour, day of the month, month, day of the week. The example is 03:30 on working days", `"30 3 * * mon-fri"`, "none"},
		{"every", "instead of `schedule`: the time between two runs. The example runs at each full hour", `"1h"`, "none"},
		{"time_zone", "the [time zone](../models/TYPES.md#time-zones) of `schedule` or `every`", `"Europe/Berlin"`, "`\"UTC\"`"},
		{"overlap", "a run that is due while another is still running is skipped (`\"skip\"`), or starts afterwards (`\"queue\"`)", `"queue"`, "`\"skip\"`"},
	}},
	Block{Name: "health", Attributes: []Attribute{
		{"http", "an HTTP path that must answer with a status from 200 to 399", `"/healthz"`, ""},
		{"host", "the `Host` header of the `http` check's request", `"shop.example.org"`, "the node's address; if that request gets an error, the host of the service's ingress"},
		{"headers", "additional headers of the `http` check's request", `{ X-Forwarded-Proto = "https" }`, "none"},
		{"tcp", "`true`: the check passes if the port accepts a TCP connection", `true`, ""},
		{"command", "a program that checks the service, and must exit with status 0", `["bin/check"]`, ""},
		{"port", "the name of the port to check", `"http"`, "the service's only port"},
		{"interval", "time between two checks", `"10s"`, "`\"5s\"`"},
		{"timeout", "how long one check may take", `"5s"`, "`\"2s\"`"},
		{"retries", "how many checks must fail in a row for the service to be unhealthy", `3`, "1"},
		{"start_period", "how long the check may fail after a start before the failures count towards `retries`", `"2m"`, "`\"0s\"`"},
		{"disabled", "`true`: disable the health check, including the image's own check, and the [comparison with the previous version](#published-services)", `false`, "`false`"},
		{"restart_after", "how long the check must keep failing before the service is restarted; `\"never\"`: no restart", `"2m"`, "`\"30s\"`"},
	}},
	Block{Name: "state", Attributes: []Attribute{
		{"managed", "`false`: the service's data stays on its node, and Isonomia neither snapshots nor moves it", `false`, "`true`"},
		{"copies", "how many nodes store each snapshot", `2`, "1"},
		{"every", "the interval between scheduled snapshots", `"1h"`, "daily if there is a backup remote, else never"},
		{"keep", "how many of the newest snapshots to keep", `50`, "10"},
		{"keep_daily", "also keep one snapshot per day, for this many days", `7`, "0"},
		{"keep_weekly", "also keep one snapshot per week, for this many weeks", `4`, "0"},
		{"keep_monthly", "also keep one snapshot per month, for this many months", `12`, "0"},
		{"freeze", "whether to pause the program while a snapshot is taken, instead of restarting it", `true`, "`true` only with `second_copy` and without `every`"},
		{"second_copy", "keep a [recent copy](../guides/SNAPSHOTS.md#the-second-copy) of the data on another manager, if a manager has enough free disk space", `true`, "`false`; `true` in a new Compose project"},
		{"offsite", "`false`: keep the data out of backups on remotes. `true`: back up a host path even above 100 GB", `false`, "`true`"},
		{"at_upgrade", "`true`: an update that could damage the data fails unless a snapshot is taken first. `false`: no snapshot is taken before an update", `true`, "only [a new package or image](../guides/SNAPSHOTS.md#before-an-upgrade) needs the snapshot"},
		{"mirror", "copy every write [to a second node](../guides/MIRROR.md), which takes over if the first node fails", `true`, "`false`"},
		{"strict", "with `mirror`: whether writes wait while the second node is unavailable", `true`, "`false`"},
		{"mirror_free", "with `mirror`: how much free space to keep on the mirror's disk", `"20GiB"`, "up to 4 GiB, if both nodes have enough free disk space"},
		{"take_over", "how long to wait for a failed node before the service starts on another node from a copy of its data; `\"never\"`: wait indefinitely", `"30s"`, "`\"10s\"` with `mirror`, `\"2m\"` with copies and scheduled snapshots, else never"},
		{"drill", "the interval between restore drills, which restore the service from each backup remote as a test", `"24h"`, "never"},
		{"verify", "a command that tests the restored data in a restore drill; it must exit with status 0", `["bin/check"]`, "none"},
	}},
	Block{Name: "resources", Any: Attribute{"ATTRIBUTE", "how much of this node attribute one instance needs", `"512MiB"`, "nothing"}},
	Block{Name: "constraint", Attributes: []Attribute{
		{"attribute", "an attribute that the node must have, or `\"node.role\"`, which is `\"manager\"` or `\"worker\"`", `"zone"`, ""},
		{"operator", "how to compare the attribute with `value`: `=` `!=` `<` `<=` `>` `>=` `in` `contains` `is_set` `is_not_set`", `"!="`, "`=`, or `in` for a list"},
		{"value", "the value, or list of values, with which the attribute is compared", `["a", "b"]`, ""},
		{"expression", "instead of `attribute`, `operator` and `value`: a condition that the node must meet", `node.cores >= 4`, ""},
		{"distinct_property", "instead of a comparison or an expression: a node attribute that must have a different value on the node of each instance", `"zone"`, ""},
	}},
	Block{Name: "anti_affinity", Attributes: []Attribute{
		{"services", "services that must not run on the same node as this service, or on a node with the same `attribute`", `["store"]`, "must be given"},
		{"attribute", "a node attribute, such as a rack: the services must not run on nodes that have the same value of it", `"rack"`, "the services only avoid sharing a node"},
	}},
	Block{Name: "variable", Label: "NAME", Blocks: []string{"validation"}, Attributes: []Attribute{
		{"type", "the variable's type: `string`, `number`, `bool`, `list(string)`, `map(string)`, `object({ NAME = string })` and the like", `list(string)`, "any"},
		{"default", "the variable's value if no other value is given", `["a"]`, "a value must be given"},
		{"description", "a text that is shown when the value is missing or wrong", `"where it runs"`, ""},
		{"nullable", "whether `null` is allowed", `false`, "`true`"},
		{"sensitive", "whether to hide the value in messages. The value is still readable on every node", `true`, "`false`"},
	}},
	Block{Name: "validation", Attributes: []Attribute{
		{"condition", "a condition that the value must meet", `var.x != "b"`, "must be given"},
		{"error_message", "the message to show if the condition is false", `"It cannot be b."`, "must be given"},
	}},
	ingressBlock, ingressPathBlock, ingressDNSBlock, volumeBlock, mountBlock,
	Block{Name: "locals", Any: Attribute{"NAME", "the value of `local.NAME`", `"shop-${var.stage}"`, ""}},
	Block{Name: "node", Label: "NAME", Blocks: []string{"container"}, Attributes: []Attribute{
		{"properties", "more attributes of the node: see [PLACEMENT.md](../models/PLACEMENT.md)", `{ zone = "a" }`, ""},
	}},
	Block{Name: "container", Label: "TYPE", Attributes: []Attribute{
		{"settings", "settings for all services of the block's type on the node", `{ postgresqlPort = "5433" }`, ""},
	}},
	Block{Name: "ids", Label: "RESOURCE", Attributes: []Attribute{
		{"private", "the range of private numbers, which are unique only within one node", `"10000-10999"`, "`\"8000-8999\"` for ports"},
		{"shared", "the range of shared numbers, which are unique in the whole cluster", `"4000-4099"`, "`\"3000-3999\"` for ports, `\"70000-79999\"` for uids"},
		{"nodes", "ranges of private numbers for individual nodes", `{ n1 = "11000-11999" }`, ""},
		{"assigned", "fixed numbers for services that have no number yet. The key is `SERVICE` or `SERVICE.PORT`, optionally followed by `@NODE`", `{ web = 8004 }`, ""},
		{"last", "the last shared number in use: a new cluster allocates shared numbers after this number", `3003`, ""},
		{"last_on", "like `last`, for the private numbers of each node", `{ n1 = 8004 }`, ""},
	}},
	Block{Name: "distribution", Blocks: []string{"distribution constraint"}, Attributes: []Attribute{
		{"strategy", "how to choose among the nodes that the rules allow and that have enough free resources: see [PLACEMENT.md](../models/PLACEMENT.md#distribution)", `"greedy"`, "`\"spread\"`"},
		{"resource", "for `highest-bidder` and `lowest-bidder`: the resource by which nodes are compared", `"memory"`, "the only resource that services need"},
		{"sticky", "which services wait for their node when it fails, instead of moving to another node: `\"stateful\"` or `\"all\"`", `"stateful"`, "none"},
		{"moves", "how many services with data may move at the same time. At most 4 move to one node at a time", `8`, "16"},
		{"pin", "the nodes that a service may use", `{ web = ["n1", "n2"] }`, ""},
		{"minimize", "for `optimal`: `\"load\"`, `\"cost\"` or `\"links\"`", `"cost"`, "`\"load\"`"},
		{"move_cost", "for the strategy `optimal`: also move a service that could stay, if that improves `minimize` by more than this amount", `100`, "a service that can stay is not moved"},
		{"cost", "the name of the node attribute that holds a node's price", `"price"`, "`\"cost\"`"},
	}},
	Block{Name: "previews", Attributes: []Attribute{
		{"generate", "variables that get random values in a copy", `["SECRET_KEY"]`, "only the logins of databases"},
		{"domain", "the domain under which the copies are published", `"previews.example.org"`, "that of each host"},
		{"outgoing", "whether a copy may connect to the internet", `true`, "`false`"},
	}},
	Block{Name: "distribution constraint", Attributes: []Attribute{
		{"services", "the services that the constraint applies to", `["web"]`, "all"},
	}},
)

// byName returns blocks by their names. A constraint of the distribution has the attributes of every constraint.
func byName(list ...Block) map[string]Block {
	out := map[string]Block{}
	for _, b := range list {
		if _, last, inner := strings.Cut(b.Name, " "); inner {
			b.Attributes = slices.Concat(out[last].Attributes, b.Attributes)
		}
		out[b.Name] = b
	}
	return out
}
