// Package language has all blocks and attributes of models: the parser takes these, and docs/MODEL.md describes them.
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

// Blocks has all of them. "model" is what stands outside of all of them. A block that is another one inside some block has that one's
// name before its own.
var Blocks = byName(
	Block{Name: "model", Blocks: []string{"service", "variable", "locals", "node", "ids", "distribution"}, Attributes: []Attribute{
		{"system", "the name of the system, if `--system` gives none", `"shop"`, "`\"default\"`"},
	}},
	Block{Name: "service", Label: "NAME", Blocks: []string{"build", "port", "run", "update", "on_demand", "health", "state", "provides_container", "resources", "constraint", "anti_affinity"}, Attributes: []Attribute{
		{"type", "what the service is: see [Types](#types)", `"process"`, "must be given"},
		{"package", "where the service's files come from: see [Packages](#packages). The service cannot write there", `"./greeter"`, "none"},
		{"image", "instead of a package, a container image: see [Images](#images)", `"nginx:1.28"`, "none"},
		{"uses", "packages whose programs it finds in its `PATH`: see [Files that several services need](#files-that-several-services-need)", `["python"]`, "none"},
		{"ids", "resources of which it gets a number, `self.id.RESOURCE`: see [ids](#ids-resource)", `["uids"]`, "none"},
		{"requires", "programs that its nodes must have. It moves away from nodes that turn out not to have them", `["nginx", "python3 >= 3.11"]`, ""},
		{"depends_on", "services that start before this one and stop after it. In a map they get another name: this one is `dep.db`", `{ db = "store" }`, "none"},
		{"connects_to", "services whose address this one needs, in any order", `["store"]`, "none"},
		{"activates_after", "services that start before this one; their address is not needed", `["store"]`, "none"},
		{"before", "for a job: services that start when it has succeeded", `["web"]`, "none"},
		{"schedule", "for a job: when it runs, as in [on_demand](#on_demand)", `"0 3 * * *"`, "once in each deployment"},
		{"every", "instead of that, the time between two runs", `"1h"`, "none"},
		{"overlap", "what becomes of a run that is due during another one: `\"skip\"` or `\"queue\"`", `"queue"`, "`\"skip\"`"},
		{"instances", "a number, or `\"all\"` for one on each node. Instances of one service are on different nodes", `3`, "1"},
		{"exclusive", "at most one instance runs anywhere, even when the network breaks: see [STATE.md](STATE.md)", `true`, "services with managed state, and those that use their files"},
		{"container", "the service in which this one runs, such as a database server: see [Containers](#containers)", `"postgres"`, "the one that there is for its type; else what its node has"},
		{"settings", "for types other than `process`: see [Types](#types)", `{ gitDefaultBranch = "trunk" }`, ""},
	}},
	Block{Name: "build", Attributes: []Attribute{
		{"command", "program and arguments. `${out}` is the directory that becomes the package, `${src}` a copy of the source, in which the command starts", `["make", "install", "DESTDIR=${out}"]`, "must be given"},
		{"env", "more environment variables", `{ CGO_ENABLED = "0" }`, ""},
		{"timeout", "how long the build may take", `"30m"`, "`\"10m\"`"},
		{"network", "whether the build reaches what its node reaches, for example to download modules. Otherwise it reaches nobody", `true`, "`false`"},
	}},
	Block{Name: "port", Label: "NAME", Attributes: []Attribute{
		{"assign", "`\"private\"`, `\"shared\"` or a number: see below", `"shared"`, "`\"private\"`"},
		{"listen", "`\"service\"`: the program binds the number itself. `\"fds\"`: it is handed a socket that listens", `"fds"`, "it listens on `self.port`"},
		{"protocol", "the kind of socket that the program is handed: `\"tcp\"`, `\"udp\"` or `\"unix\"`", `"udp"`, "`\"tcp\"`"},
		{"to", "the number on which the program listens whatever it is told, such as that of an image: see [Images](#images)", `80`, "it listens on `self.port`"},
		{"accept", "as with inetd. `\"nowait\"`: a process for each connection. `\"wait\"`: one that gets the listening socket", `"nowait"`, "none"},
		{"at_once", "how many connections are served at one time, with `accept = \"nowait\"`", `100`, "40"},
	}},
	Block{Name: "run", Attributes: []Attribute{
		{"command", "program and arguments. A relative path begins in the package. With an image: what `docker run` would be given behind the image's name", `["bin/web", "--verbose"]`, "must be given; that of the image"},
		{"entrypoint", "`false`: `command` is run without the image's entry point", `false`, "`true`"},
		{"env", "environment variables. Numbers arrive as they are written: 24.10, 0640", `{ LISTEN = self.host }`, ""},
		{"files", "texts that the program finds as files below `self.files`: see [Files](#files)", `{ "web.conf" = "listen ${self.host}" }`, ""},
		{"templates", "whether the `*.tmpl` files of its package are filled in: see [Files](#files)", `false`, "`true`; `false` with a `build`"},
		{"secrets", "secrets that the program finds as files in `$CREDENTIALS_DIRECTORY`: see [Secrets](#secrets)", `["tls-key"]`, "those that `env` and `files` name"},
		{"dir", "working directory", `"/srv"`, "the package"},
		{"user", "account on the node to run as. `\"root\"` needs nodes whose agent has `--allow-root`", `"www-data"`, "a user id of the service's own; the agent's account if that is not root"},
		{"capabilities", "single rights of root, as `man 7 capabilities` names them. They need nodes whose agent has `--allow-capability NAME`", `["NET_RAW"]`, "none"},
		{"mounts", "with an image: files and directories of the node that it sees, as `FROM:AT`, or `FROM:AT:ro` to read only. They need nodes whose agent has `--allow-path DIR`", `["/srv/media:/media:ro"]`, "none"},
		{"stop_signal", "what tells the program to end. It goes to the program's first process; others get SIGTERM once that has ended", `"SIGQUIT"`, "`\"SIGTERM\"`"},
		{"grace", "time between that and SIGKILL", `"1m"`, "`\"10s\"`"},
		{"start_deadline", "time until the service must be ready. A program that ends before is started again, at ever longer intervals", `"5m"`, "`\"30s\"`"},
		{"umask", "mask for the files that the program makes, as octal digits; this one keeps them from others", `"0027"`, "`\"0022\"`"},
		{"tasks", "how many processes and threads it may have", `10000`, "4096"},
		{"tmp", "`\"private\"`: `/tmp` and `/var/tmp` are its own `TMPDIR`. `\"shared\"`: they are the node's", `"shared"`, "private, unless `command`, `env`, `dir` or the health check names a path there"},
	}},
	Block{Name: "provides_container", Label: "TYPE", Attributes: []Attribute{
		{"settings", "what services of that type get as settings. `self` is the service that has this block", `{ postgresqlPort = self.port.main }`, ""},
	}},
	Block{Name: "update", Attributes: []Attribute{
		{"order", "`\"start-first\"`: the new instance starts beside the old one. `\"stop-first\"`: the old one ends first", `"stop-first"`, "start first, where both can run at the same time"},
		{"steady", "how long the new instance must be well before the old one ends", `"10s"`, "`\"3s\"`; `\"0s\"` for programs with `on_demand` that have no port and no `health`"},
		{"drain", "how long the old instance may finish its open connections", `"1m"`, "`\"10s\"`"},
		{"at_once", "how many instances are replaced at one time", `2`, "1"},
		{"lock", "a command that the old instance is asked before anything stops. It may take its time. If it fails, the deployment ends and all runs on", `["bin/finish-orders"]`, "none"},
		{"unlock", "a command for the old instance when it stays after all", `["bin/take-orders"]`, "none"},
		{"lock_deadline", "how long `lock` may take", `"10m"`, "`\"1m\"`"},
	}},
	Block{Name: "on_demand", Attributes: []Attribute{
		{"idle", "how long nobody must have been connected, or have needed it", `"15m"`, "`\"5m\"`"},
		{"min_uptime", "how long it stays awake at least", `"1m"`, "`\"0s\"`"},
		{"max_age", "a process that is older than this ends as soon as nobody uses it. If somebody always does, another one takes its place, as in an update", `"24h"`, "none"},
		{"max_memory", "the same for one that is larger than this", `"512MiB"`, "none"},
		{"on_idle", "`\"snapshot\"`: while it sleeps its managed state is a snapshot, of which there are at least two copies. Then its node has no files of it, and need not be up. The next call restores them first", `"snapshot"`, "the state stays where it is"},
		{"schedule", "when it runs, as cron has it and in UTC: minute, hour, day of the month, month, day of the week. This is half past three on working days", `"30 3 * * mon-fri"`, "none"},
		{"every", "instead of that, the time between two runs: with this it runs at each full hour", `"1h"`, "none"},
		{"overlap", "a run that is due during another one is left out (`\"skip\"`), or follows it (`\"queue\"`)", `"queue"`, "`\"skip\"`"},
	}},
	Block{Name: "health", Attributes: []Attribute{
		{"http", "a path that must answer with a status from 200 to 399", `"/healthz"`, ""},
		{"tcp", "the port must accept a connection", `true`, ""},
		{"command", "a program that must exit with 0", `["bin/check"]`, ""},
		{"port", "which port to ask", `"http"`, "the only one"},
		{"interval", "time between two checks", `"10s"`, "`\"5s\"`"},
		{"timeout", "time for an answer", `"5s"`, "`\"2s\"`"},
		{"restart_after", "how long the check must fail for a restart; `\"never\"`: no restart", `"2m"`, "`\"30s\"`"},
	}},
	Block{Name: "state", Attributes: []Attribute{
		{"managed", "`false`: the data stay on their node", `false`, "`true`"},
		{"copies", "how many nodes have each snapshot", `2`, "1"},
		{"every", "take a snapshot each time this has passed", `"1h"`, "never"},
		{"keep", "how many snapshots to keep, the newest ones", `50`, "10"},
		{"keep_daily", "also keep one snapshot for each of that many days", `7`, "0"},
		{"keep_weekly", "the same for weeks", `4`, "0"},
		{"keep_monthly", "the same for months", `12`, "0"},
		{"at_upgrade", "take a snapshot before an upgrade that could damage the data", `false`, "`true`"},
		{"take_over", "how long to wait for a dead node before the service continues from a copy; `\"never\"`: for ever", `"30s"`, "`\"2m\"` with copies and a schedule, else never"},
	}},
	Block{Name: "resources", Any: Attribute{"ATTRIBUTE", "how much one instance takes of this attribute of its node", `"512MiB"`, "nothing"}},
	Block{Name: "constraint", Attributes: []Attribute{
		{"attribute", "an attribute that the node must have", `"zone"`, ""},
		{"operator", "how it is compared: `=` `!=` `<` `<=` `>` `>=` `in` `contains` `is_set` `is_not_set`", `"!="`, "`=`, or `in` for a list"},
		{"value", "with what", `["a", "b"]`, ""},
		{"expression", "instead of the three: what must be true of the node", `node.cores >= 4`, ""},
		{"distinct_property", "or: the attribute in which the nodes of the service's instances must differ", `"zone"`, ""},
	}},
	Block{Name: "anti_affinity", Attributes: []Attribute{
		{"services", "services that must not be near this one", `["store"]`, "must be given"},
		{"attribute", "nodes with the same value of this attribute are near each other", `"rack"`, "only the node itself is"},
	}},
	Block{Name: "variable", Label: "NAME", Blocks: []string{"validation"}, Attributes: []Attribute{
		{"type", "`string`, `number`, `bool`, `list(string)`, `map(string)`, `object({ NAME = string })` and the like", `list(string)`, "any"},
		{"default", "the value if no other is given", `["a"]`, "a value must be given"},
		{"description", "is shown when the value is missing or wrong", `"where it runs"`, ""},
		{"nullable", "whether `null` is a value", `false`, "`true`"},
		{"sensitive", "no message shows the value. It is still readable on every node", `true`, "`false`"},
	}},
	Block{Name: "validation", Attributes: []Attribute{
		{"condition", "what must be true of the value", `var.x != "b"`, "must be given"},
		{"error_message", "what to say if it is not", `"It cannot be b."`, "must be given"},
	}},
	Block{Name: "locals", Any: Attribute{"NAME", "the value of `local.NAME`", `"shop-${var.stage}"`, ""}},
	Block{Name: "node", Label: "NAME", Blocks: []string{"container"}, Attributes: []Attribute{
		{"properties", "more attributes of the node: see [PLACEMENT.md](PLACEMENT.md)", `{ zone = "a" }`, ""},
	}},
	Block{Name: "container", Label: "TYPE", Attributes: []Attribute{
		{"settings", "those of all services of a type on the node", `{ postgresqlPort = "5433" }`, ""},
	}},
	Block{Name: "ids", Label: "RESOURCE", Attributes: []Attribute{
		{"private", "the range of numbers that are unique on their node", `"10000-10999"`, "`\"8000-8999\"` for ports"},
		{"shared", "the range of numbers that are unique in the cluster", `"4000-4099"`, "`\"3000-3999\"` for ports, `\"70000-79999\"` for uids"},
		{"nodes", "the private range of single nodes", `{ n1 = "11000-11999" }`, ""},
		{"assigned", "numbers for services that have none yet, by `SERVICE` or `SERVICE.PORT`, also with `@NODE` behind", `{ web = 8004 }`, ""},
		{"last", "the shared number after which a new cluster goes on counting", `3003`, ""},
		{"last_on", "the same for the private numbers of nodes", `{ n1 = 8004 }`, ""},
	}},
	Block{Name: "distribution", Blocks: []string{"distribution constraint"}, Attributes: []Attribute{
		{"strategy", "how to choose among the nodes that the rules allow and that have room: see [PLACEMENT.md](PLACEMENT.md#distribution)", `"greedy"`, "`\"spread\"`"},
		{"resource", "for the two bidders: which resource they compare", `"memory"`, "the only one that services need"},
		{"sticky", "which services wait for their node when it fails, and do not move: `\"stateful\"` or `\"all\"`", `"stateful"`, "none"},
		{"moves", "how many services with data move at the same time, never more than 4 to one node", `8`, "16"},
		{"pin", "the nodes that a service may use", `{ web = ["n1", "n2"] }`, ""},
		{"minimize", "for `optimal`: `\"load\"`, `\"cost\"` or `\"links\"`", `"cost"`, "`\"load\"`"},
		{"move_cost", "for `optimal`: also move a service that could stay, if that improves `minimize` by more than this", `100`, "they stay"},
		{"cost", "the name of the attribute with a node's price", `"price"`, "`\"cost\"`"},
	}},
	Block{Name: "distribution constraint", Attributes: []Attribute{
		{"services", "which services it is for", `["web"]`, "all"},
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
