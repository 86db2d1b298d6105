// Package language lists all blocks and attributes of models. The parser accepts exactly these, and the tables of
// the manual are generated from them.
package language

import (
	"maps"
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
	Block{Name: "model", Blocks: []string{"service", "ingress", "variable", "locals", "node", "ids", "distribution"}, Attributes: []Attribute{
		{"system", "the name of the system, unless `--system` is given", `"shop"`, "`\"default\"`"},
		{"expose", "the default for all ports: see [Who can connect](../guides/NETWORK.md#who-can-connect)", `"cluster"`, "`\"public\"`"},
	}},
	Block{Name: "service", Label: "NAME", Blocks: []string{"build", "port", "run", "update", "on_demand", "health", "state", "volume", "mount", "provides_container", "resources", "constraint", "anti_affinity"}, Attributes: []Attribute{
		{"type", "what the service is: see [Types](../models/TYPES.md#types)", `"process"`, "must be given"},
		{"description", "what the service is for, as plain text for `isonomia document` and the dashboard. Changing it restarts nothing", `"Takes orders."`, "none"},
		{"group", "the part of the system in which pictures and the catalogue show it; `/` nests groups. Changing it restarts nothing", `"Shop/Data"`, "none"},
		{"package", "where the service's files come from: see [Packages](../models/PACKAGES.md#packages). The service cannot write there", `"./greeter"`, "none"},
		{"unpack", "`false`: `package` names a file, and the package has just that file", `false`, "`true`"},
		{"image", "instead of a package, a container image: see [Images](../models/PACKAGES.md#images)", `"nginx:1.28"`, "none"},
		{"uses", "packages whose programs are put into the service's `PATH`: see [Files that several services need](../models/PACKAGES.md#files-that-several-services-need)", `["python"]`, "none"},
		{"ids", "resources from which the service gets a number, as `self.id.RESOURCE`: see [ids](../models/MODEL.md#ids-resource)", `["uids"]`, "none"},
		{"requires", "programs that a node must have to run the service. If a node turns out to lack one, the service moves to another", `["nginx", "python3 >= 3.11"]`, ""},
		{"aliases", "more [names](../guides/NETWORK.md#names) under which the services of its system find it", `["database"]`, "none"},
		{"networks", "for a container: it reaches the containers of its system with which it shares one of these [networks](../guides/NETWORK.md#containers)", `["front", "back"]`, "`[\"default\"]`"},
		{"shared_networks", "for a container: more networks, which it [shares with other systems](../guides/NETWORK.md#networks-between-systems)", `["proxy"]`, "none"},
		{"internal", "for a container: it can connect only to services", "true", "`false`"},
		{"depends_on", "services that start before this one and stop after it. A map gives them aliases: in the example, `store` is `dep.db`", `{ db = "store" }`, "none"},
		{"connects_to", "services whose address this one needs; the start order does not matter", `["store"]`, "none"},
		{"activates_after", "services that start before this one; their address is not needed", `["store"]`, "none"},
		{"before", "for a job: services that start only after the job has succeeded", `["web"]`, "none"},
		{"schedule", "for a job: when it runs, as in [on_demand](../models/SERVICES.md#on_demand)", `"0 3 * * *"`, "once in each deployment"},
		{"every", "instead of `schedule`: the time between two runs", `"1h"`, "none"},
		{"time_zone", "the [time zone](../models/TYPES.md#time-zones) of `schedule` or `every`", `"Europe/Berlin"`, "`\"UTC\"`"},
		{"overlap", "what to do if a run is due while another is still running: `\"skip\"` or `\"queue\"`", `"queue"`, "`\"skip\"`"},
		{"instances", "on how many nodes it runs: a number, or `\"all\"`", `3`, "1"},
		{"per_node", "how many instances run on each of these nodes: a number, or `\"cores\"`. See [One process for each core](../models/SERVICES.md#one-process-for-each-core)", `"cores"`, "1"},
		{"replicas", "of type `postgresql`, or of an image with `database = \"postgresql\"`: how many other nodes keep a synchronous standby", `1`, "0"},
		{"strict", "with `replicas`: commits wait while there is no replica", `true`, "`false`"},
		{"version", "of type `postgresql`: the major version. Raising it upgrades the data", `17`, "that of the data; at first the newest that enough nodes have"},
		{"exclusive", "at most one instance runs anywhere, even during a network partition: see [STATE.md](../guides/STATE.md)", `true`, "services with managed state, and those that use their files"},
		{"database", "with an image: the [database](../guides/IMAGE-DATABASES.md) that it runs, `\"postgresql\"`, `\"mysql\"`, `\"redis\"` or `\"none\"`", `"postgresql"`, "by its command"},
		{"isolation", "with an image: `\"container\"` gives it users, processes, a host name and a network of its own: see [Containers](../guides/IMAGES.md#containers)", `"container"`, "`\"process\"`"},
		{"container", "the service in which this one runs, such as a database server: see [Containers](../models/TYPES.md#containers)", `"postgres"`, "the only service that provides a container for its type; without one, the server on its node"},
		{"settings", "for types other than `process` and `job`: see [Types](../models/TYPES.md#types)", `{ gitDefaultBranch = "trunk" }`, ""},
	}},
	Block{Name: "build", Attributes: []Attribute{
		{"command", "program and arguments. `${out}` is the directory that becomes the package, `${src}` a copy of the source, in which the command starts", `["make", "install", "DESTDIR=${out}"]`, "must be given"},
		{"env", "more environment variables", `{ CGO_ENABLED = "0" }`, ""},
		{"timeout", "how long the build may take", `"30m"`, "`\"10m\"`"},
		{"network", "whether the build may use its node's network, for example to download modules", `true`, "`false`"},
	}},
	Block{Name: "port", Label: "NAME", Attributes: []Attribute{
		{"assign", "`\"private\"`, `\"shared\"` or a number: see below", `"shared"`, "`\"private\"`"},
		{"expose", "[who can connect](../guides/NETWORK.md#who-can-connect). `\"cluster\"`: the services of its system, and the ingress. `\"public\"`: everybody", `"cluster"`, "as at the top of the model, else `\"public\"`"},
		{"allow", "with `expose = \"cluster\"`: other systems whose services may connect", `["monitoring"]`, "none"},
		{"publish", "for a container: the [protocols and addresses](../guides/NETWORK.md#protocols-and-addresses) at which other machines reach the port", `["tcp", "192.0.2.1/udp"]`, "TCP at all addresses, UDP at the node's host"},
		{"listen", "`\"service\"`: the program binds the number itself. `\"fds\"`: it inherits a listening socket", `"fds"`, "it listens on `self.port`"},
		{"protocol", "the kind of socket that the program inherits: `\"tcp\"`, `\"udp\"` or `\"unix\"`", `"udp"`, "`\"tcp\"`"},
		{"to", "the fixed port on which the program always listens, as programs in images do: see [Images](../models/PACKAGES.md#images)", `80`, "it listens on `self.port`"},
		{"accept", "as with inetd. `\"nowait\"`: a process for each connection. `\"wait\"`: one process, which gets the listening socket", `"nowait"`, "none"},
		{"at_once", "how many connections are served at one time, with `accept = \"nowait\"`", `100`, "40"},
		{"metrics", "the path at which the program serves its own metrics on this port, for [Prometheus to discover](../reference/METRICS.md#services-own-metrics)", `"/metrics"`, "none"},
	}},
	Block{Name: "run", Attributes: []Attribute{
		{"command", "program and arguments. A relative path is relative to the package. With an image: the arguments that follow the image's name in `docker run`", `["bin/web", "--verbose"]`, "must be given; with an image, the image's command"},
		{"entrypoint", "`false`: `command` is run without the image's entry point", `false`, "`true`"},
		{"env", "environment variables. Numbers keep their spelling: 24.10, 0640", `{ LISTEN = self.host }`, ""},
		{"files", "texts that the program finds as files below `self.files`: see [Files](../models/EXPRESSIONS.md#files)", `{ "web.conf" = "listen ${self.host}" }`, ""},
		{"templates", "whether the `*.tmpl` files of its package are filled in: see [Files](../models/EXPRESSIONS.md#files)", `false`, "`true`; `false` with a `build`"},
		{"secrets", "secrets that the program finds as files in `$CREDENTIALS_DIRECTORY`: see [Secrets](../models/EXPRESSIONS.md#secrets)", `["tls-key"]`, "those that `env` and `files` name"},
		{"dir", "working directory", `"/srv"`, "the package"},
		{"user", "account on the node to run as. `\"root\"` needs nodes whose agent has `--allow-root`. In a container: `USER` or `USER:GROUP` of the image, as names or numbers", `"www-data"`, "a user id allocated to the service; the agent's account if the agent is not root"},
		{"capabilities", "Linux capabilities, as `man 7 capabilities` names them. They need nodes whose agent has `--allow-capability NAME`, except in a container", `["NET_RAW"]`, "none"},
		{"mounts", "with an image: files and directories of the node to mount into it, as `FROM:AT`, or `FROM:AT:ro` to read only. They need nodes whose agent has `--allow-path DIR`", `["/srv/media:/media:ro"]`, "none"},
		{"drop_capabilities", "in a container: default capabilities that it does not get", `["ALL"]`, "none"},
		{"no_new_privileges", "in a container: set-uid programs have no effect", `true`, "`false`"},
		{"groups", "in a container: more groups of its user", `["audio", "44"]`, "those in the image's `/etc/group`"},
		{"hostname", "in a container: its host name", `"queue"`, "the service's name"},
		{"shared_paths", "directories that are the same on all nodes, as on NFS. `mounts` in them do not [hold the service](../guides/VOLUMES.md#paths-of-the-node) on its node", `["/mnt/nas"]`, "none"},
		{"path_owners", "in a container: whose [user ids](../guides/VOLUMES.md#user-ids) it has in its `mounts`, those of the `node` or of the `service`", `"node"`, "as deployed; else `node` where that is allowed"},
		{"local_time", "in a container: it gets copies of the node's `/etc/localtime` and `/etc/timezone`", "true", "`false`"},
		{"extra_hosts", "in a container: more entries of `/etc/hosts`, as `NAME=ADDRESS`. The address `host-gateway` leads to its node", `["host.docker.internal=host-gateway"]`, "none"},
		{"init", "in a container: run the program below a process 1 that forwards signals and reaps orphans", `true`, "`false`"},
		{"read_only", "in a container: the image's files cannot be changed", `true`, "`false`"},
		{"tmpfs", "in a container: directories in memory, as `PATH` or `PATH:OPTIONS`", `["/run", "/tmp:size=64m"]`, "none"},
		{"shm_size", "in a container: the size of `/dev/shm`", `"256MiB"`, "`\"64MiB\"`"},
		{"memory_limit", "in a container: the most memory that it may use. Unlike `resources`, it reserves nothing", `"1GiB"`, "`memory` in `resources`"},
		{"cores_limit", "in a container: the same for processor time", `1.5`, "`cores` in `resources`"},
		{"sysctls", "in a container: kernel settings of its network and IPC namespaces", `{ "net.core.somaxconn" = "1024" }`, "none"},
		{"ulimits", "in a container: limits of each process, as a number or `SOFT:HARD`. The agent's hard limits cap them", `{ nofile = "1024:4096" }`, "the agent's; `nofile` at its hard limit"},
		{"tty", "in a container: its input and output are a terminal", `true`, "`false`"},
		{"stop_signal", "the signal that stops the program. It goes to the main process; other processes get SIGTERM after that one has exited", `"SIGQUIT"`, "`\"SIGTERM\"`"},
		{"grace", "time between `stop_signal` and SIGKILL", `"1m"`, "`\"10s\"`"},
		{"start_deadline", "how long the service may take to become ready. A program that exits during that time is started again, with growing delays", `"5m"`, "`\"30s\"`"},
		{"restart", "whether the program is [started again](#when-a-program-exits) after it exits: `\"no\"`, `\"on-failure\"`, `\"on-failure:N\"` or `\"always\"`", `"on-failure"`, "it is, and every exit is a failure"},
		{"notify_access", "which processes speak for the service by [sd_notify](#sd_notify): `\"none\"`, `\"main\"`, `\"all\"` or `\"auto\"`", `"main"`, "`\"auto\"`"},
		{"umask", "mask for the files that the program creates, as octal digits. The example hides them from other users", `"0027"`, "`\"0022\"`"},
		{"tasks", "how many processes and threads it may have", `10000`, "4096"},
		{"tmp", "`\"private\"`: `/tmp` and `/var/tmp` are its own `TMPDIR`. `\"shared\"`: they are the node's", `"shared"`, "private, unless `command`, `env`, `dir` or the health check names a path there"},
	}},
	Block{Name: "provides_container", Label: "TYPE", Attributes: []Attribute{
		{"settings", "the settings that services of that type get. `self` is the service that has this block", `{ postgresqlPort = self.port.main }`, ""},
	}},
	Block{Name: "update", Attributes: []Attribute{
		{"order", "`\"start-first\"`: the new instance starts beside the old one. `\"stop-first\"`: the old one ends first", `"stop-first"`, "start first, if both can run at the same time"},
		{"steady", "how long the new instance must be healthy before the old one stops", `"10s"`, "`\"3s\"`; `\"0s\"` for programs with `on_demand` that have no port and no `health`"},
		{"drain", "how long the old instance may finish its open connections", `"1m"`, "`\"10s\"`"},
		{"compare", "`false`: a published service is not [compared with the version before](#published-services)", `false`, "`true`"},
		{"at_once", "how many instances are replaced at one time", `2`, "1"},
		{"lock", "a command that runs for the old instance before anything stops; the deployment waits for it. If it fails, the deployment ends and everything keeps running", `["bin/finish-orders"]`, "none"},
		{"unlock", "a command that undoes `lock` if the old instance is not replaced after all", `["bin/take-orders"]`, "none"},
		{"lock_deadline", "how long `lock` may take", `"10m"`, "`\"1m\"`"},
	}},
	Block{Name: "on_demand", Attributes: []Attribute{
		{"idle", "how long the service must be unused, by clients and by dependents, before it sleeps", `"15m"`, "`\"5m\"`"},
		{"min_uptime", "the minimum time that it stays awake", `"1m"`, "`\"0s\"`"},
		{"max_age", "a process that is older than this is stopped as soon as it is unused. If it is always in use, it is replaced as in an update", `"24h"`, "none"},
		{"max_memory", "like `max_age`, for a process that uses more memory than this", `"512MiB"`, "none"},
		{"on_idle", "`\"snapshot\"`: while the service sleeps, its managed state is kept only as a snapshot, with at least two copies. Its node deletes the files, and need not be up. The next connection restores them first", `"snapshot"`, "the state stays where it is"},
		{"schedule", "when it runs, in cron syntax: minute, hour, day of the month, month, day of the week. The example is 03:30 on working days", `"30 3 * * mon-fri"`, "none"},
		{"every", "instead of `schedule`: the time between two runs. The example runs at each full hour", `"1h"`, "none"},
		{"time_zone", "the [time zone](../models/TYPES.md#time-zones) of `schedule` or `every`", `"Europe/Berlin"`, "`\"UTC\"`"},
		{"overlap", "a run that is due while another is still running is skipped (`\"skip\"`), or starts afterwards (`\"queue\"`)", `"queue"`, "`\"skip\"`"},
	}},
	Block{Name: "health", Attributes: []Attribute{
		{"http", "a path that must answer with a status from 200 to 399", `"/healthz"`, ""},
		{"host", "the host under which `http` is asked", `"shop.example.org"`, "the node's address; if that gets an error, the host of its ingress"},
		{"headers", "further headers of that request", `{ X-Forwarded-Proto = "https" }`, "none"},
		{"tcp", "the port must accept a connection", `true`, ""},
		{"command", "a program that must exit with 0", `["bin/check"]`, ""},
		{"port", "the name of the port to check", `"http"`, "the only one"},
		{"interval", "time between two checks", `"10s"`, "`\"5s\"`"},
		{"timeout", "how long one check may take", `"5s"`, "`\"2s\"`"},
		{"retries", "how many checks must fail in a row for the service to be unhealthy", `3`, "1"},
		{"start_period", "how long the check may fail after a start before `retries` count", `"2m"`, "`\"0s\"`"},
		{"disabled", "`true`: there is no check, not even that of the image, and no [comparison](#published-services)", `false`, "`false`"},
		{"restart_after", "how long the check must keep failing before the service is restarted; `\"never\"`: no restart", `"2m"`, "`\"30s\"`"},
	}},
	Block{Name: "state", Attributes: []Attribute{
		{"managed", "`false`: the data stay on their node", `false`, "`true`"},
		{"copies", "how many nodes have each snapshot", `2`, "1"},
		{"every", "take a snapshot each time this has passed", `"1h"`, "daily with a remote, else never"},
		{"keep", "how many snapshots to keep, the newest ones", `50`, "10"},
		{"keep_daily", "also keep one snapshot for each of that many days", `7`, "0"},
		{"keep_weekly", "the same for weeks", `4`, "0"},
		{"keep_monthly", "the same for months", `12`, "0"},
		{"freeze", "pause a program for a snapshot, instead of restarting it", `true`, "only with `second_copy` and without `every`"},
		{"second_copy", "keep a [recent copy](../guides/STATE.md#the-second-copy) on another manager, if one has room", `true`, "`false`; `true` in a new Compose project"},
		{"offsite", "`false`: keep the data out of backups on remotes", `false`, "`true`"},
		{"at_upgrade", "`true`: an update that could damage the data fails without a snapshot of them. `false`: none is taken", `true`, "one is taken [if it costs little](../reference/SNAPSHOTS.md#before-an-upgrade)"},
		{"mirror", "keep every write [on a second node](../guides/MIRROR.md), which goes on if the first dies", `true`, "`false`"},
		{"strict", "with `mirror`: writes wait while there is no second node", `true`, "`false`"},
		{"mirror_free", "with `mirror`: how much room to keep free on its disk", `"20GiB"`, "up to 4 GiB, if both nodes can spare that"},
		{"take_over", "how long to wait for a dead node before the service continues from a copy; `\"never\"`: for ever", `"30s"`, "`\"10s\"` with `mirror`, `\"2m\"` with copies and a schedule, else never"},
		{"drill", "bring the service back from each remote for a test, each time this has passed", `"24h"`, "never"},
		{"verify", "a command that tests the data in a drill; it must exit with 0", `["bin/check"]`, "none"},
	}},
	Block{Name: "resources", Any: Attribute{"ATTRIBUTE", "how much of this node attribute one instance needs", `"512MiB"`, "nothing"}},
	Block{Name: "constraint", Attributes: []Attribute{
		{"attribute", "an attribute that the node must have", `"zone"`, ""},
		{"operator", "how to compare it: `=` `!=` `<` `<=` `>` `>=` `in` `contains` `is_set` `is_not_set`", `"!="`, "`=`, or `in` for a list"},
		{"value", "the value, or values, to compare it with", `["a", "b"]`, ""},
		{"expression", "instead of `attribute`, `operator` and `value`: a condition that the node must meet", `node.cores >= 4`, ""},
		{"distinct_property", "instead of the others: an attribute that must have a different value on the node of each instance", `"zone"`, ""},
	}},
	Block{Name: "anti_affinity", Attributes: []Attribute{
		{"services", "services that must not be near this one", `["store"]`, "must be given"},
		{"attribute", "nodes with the same value of this attribute are near each other", `"rack"`, "only the same node counts as near"},
	}},
	Block{Name: "variable", Label: "NAME", Blocks: []string{"validation"}, Attributes: []Attribute{
		{"type", "`string`, `number`, `bool`, `list(string)`, `map(string)`, `object({ NAME = string })` and the like", `list(string)`, "any"},
		{"default", "the value if no other is given", `["a"]`, "a value must be given"},
		{"description", "a text that is shown when the value is missing or wrong", `"where it runs"`, ""},
		{"nullable", "whether `null` is allowed", `false`, "`true`"},
		{"sensitive", "no message shows the value. It is still readable on every node", `true`, "`false`"},
	}},
	Block{Name: "validation", Attributes: []Attribute{
		{"condition", "a condition that the value must meet", `var.x != "b"`, "must be given"},
		{"error_message", "the message to show if the condition is false", `"It cannot be b."`, "must be given"},
	}},
	ingress, ingressPath, ingressDNS, volume, mount,
	Block{Name: "locals", Any: Attribute{"NAME", "the value of `local.NAME`", `"shop-${var.stage}"`, ""}},
	Block{Name: "node", Label: "NAME", Blocks: []string{"container"}, Attributes: []Attribute{
		{"properties", "more attributes of the node: see [PLACEMENT.md](../models/PLACEMENT.md)", `{ zone = "a" }`, ""},
	}},
	Block{Name: "container", Label: "TYPE", Attributes: []Attribute{
		{"settings", "settings for all services of that type on the node", `{ postgresqlPort = "5433" }`, ""},
	}},
	Block{Name: "ids", Label: "RESOURCE", Attributes: []Attribute{
		{"private", "the range of numbers that are unique on their node", `"10000-10999"`, "`\"8000-8999\"` for ports"},
		{"shared", "the range of numbers that are unique in the cluster", `"4000-4099"`, "`\"3000-3999\"` for ports, `\"70000-79999\"` for uids"},
		{"nodes", "the private ranges of individual nodes", `{ n1 = "11000-11999" }`, ""},
		{"assigned", "numbers to give to services that have none yet. The key is `SERVICE` or `SERVICE.PORT`, optionally followed by `@NODE`", `{ web = 8004 }`, ""},
		{"last", "a new cluster allocates shared numbers after this one", `3003`, ""},
		{"last_on", "like `last`, for the private numbers of each node", `{ n1 = 8004 }`, ""},
	}},
	Block{Name: "distribution", Blocks: []string{"distribution constraint"}, Attributes: []Attribute{
		{"strategy", "how to choose among the nodes that the rules allow and that have room: see [PLACEMENT.md](../models/PLACEMENT.md#distribution)", `"greedy"`, "`\"spread\"`"},
		{"resource", "for `highest-bidder` and `lowest-bidder`: the resource that they compare", `"memory"`, "the only one that services need"},
		{"sticky", "which services wait for their node when it fails, and do not move: `\"stateful\"` or `\"all\"`", `"stateful"`, "none"},
		{"moves", "how many services with data move at the same time, never more than 4 to one node", `8`, "16"},
		{"pin", "the nodes that a service may use", `{ web = ["n1", "n2"] }`, ""},
		{"minimize", "for `optimal`: `\"load\"`, `\"cost\"` or `\"links\"`", `"cost"`, "`\"load\"`"},
		{"move_cost", "for `optimal`: also move a service that could stay, if that improves `minimize` by more than this", `100`, "they stay"},
		{"cost", "the name of the attribute with a node's price", `"price"`, "`\"cost\"`"},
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

// Names returns those of all blocks, in order.
func Names() []string { return slices.Sorted(maps.Keys(Blocks)) }
