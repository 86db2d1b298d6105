package plan_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/model/config/language"
	"github.com/isonomia-mesh/isonomia/model/modeltest"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/plan/diff"
	"github.com/isonomia-mesh/isonomia/model/plan/external"
	"github.com/isonomia-mesh/isonomia/model/rights"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// agency is a cluster on which the system bob is deployed, and the system default is about to be.
type agency struct {
	*modeltest.Cluster
	t *testing.T
}

func newAgency(t *testing.T, bob string) agency {
	c := agency{newPGCluster(t, 2).Cluster, t}
	c.Image = strings.Repeat("ab", 32)
	c.Announce(state.AttrRuntime, "runc", "n1", "n2")
	c.Announce(state.AttrAllows, "/run/bob,device:/dev/dri,device:/dev/fuse,device:/dev/sda,host-network,privileged,upstream:nas.lan,upstream:127.0.0.1,upstream:10.0.0.0/24", "n1", "n2")
	c.Must(state.SetSecret{System: "default", Name: "s", Version: state.SecretVersion{Number: 1, Box: []byte("box")}})
	c.deployAs("bob", state.KindDeploy, bob)
	return c
}

func (c agency) planAs(system, text string) (diff.Plan, map[string]string) {
	c.t.Helper()
	model, packages := modeltest.Parse(c.t, text), map[string]string{}
	for _, s := range model.Services {
		if s.HasImage() || len(s.Packages) > 0 {
			packages[s.Name] = c.Image
		}
	}
	m, diags := plan.Compose{State: c.S, System: system, Model: model, Packages: packages}.Run()
	if diags.HasErrors() {
		c.t.Fatalf("%s\n%v", text, diags)
	}
	return diff.Diff(c.S, system, m), packages
}

func (c agency) deployAs(system, kind, text string) {
	c.t.Helper()
	p, packages := c.planAs(system, text)
	c.Must(p.Commands(diff.Draft{ID: fmt.Sprint("p", c.Index), Kind: kind, Source: modeltest.Source(text), Packages: packages, At: modeltest.Epoch})...)
}

// needs returns whose consent a model needs: the names of systems, and "all" for the right to deploy all systems.
func (c agency) needs(text string) string {
	c.t.Helper()
	p, _ := c.planAs("default", text)
	var owners []string
	for _, use := range plan.NewUses(&p, c.S, modeltest.Parse(c.t, text), nil) {
		owners = append(owners, use.Systems...)
		if use.ReachesAll != "" {
			owners = append(owners, "all")
		}
	}
	slices.Sort(owners)
	return strings.Join(slices.Compact(owners), " ")
}

func containerWith(service, run string) string {
	return fmt.Sprintf("service \"app\" {\n type = \"process\"\n image = \"app:1\"\n isolation = \"container\"\n%s\n run {\n%s\n}\n}\n", service, run)
}

func withHostPath(mount string) string { return containerWith("", fmt.Sprintf("mounts = [%q]", mount)) }

func programWith(service, run string) string {
	return fmt.Sprintf("service \"app\" {\n type = \"process\"\n%s\n run {\n command = [\"run\"]\n%s\n}\n}\n", service, run)
}

func typeWith(typ, settings string) string {
	pkg := ""
	if typ == types.Package || typ == types.Fileset {
		pkg = `package = "./files"`
	}
	return fmt.Sprintf("service \"app\" {\n type = %q\n %s\n settings = { %s }\n}\n", typ, pkg, settings)
}

func siteWith(host, more string) string {
	if !strings.Contains(more, "upstream =") {
		more += "\nredirect = \"https://example.com\""
	}
	return fmt.Sprintf("ingress %q {\n tls = \"off\"\n%s\n}\n", host, more)
}

// sharingCase is a model of Bob, a model of Ann, and whose consent Ann needs.
type sharingCase struct{ bob, ann, needs string }

const onNoNode = "instances = \"all\"\nconstraint {\n attribute = \"later\"\n value = \"yes\"\n}"

func withSyslog(address string) string {
	return containerWith("", "log_driver = \"syslog\"\nlog_options = { syslog-address = \""+address+"\" }")
}

// sharingRules has examples for each attribute and setting with which a model can name something that belongs to others.
var sharingRules = map[string][]sharingCase{
	"run.mounts": {
		{withHostPath("/srv/media:/m"), withHostPath("/srv/media:/m"), "bob"},
		{withHostPath("/srv/media:/m"), withHostPath("/srv/media/2024:/m:ro"), "bob"},
		{withHostPath("/srv/media:/m"), withHostPath("/srv:/m:ro"), "bob"},
		{withHostPath("/srv/keys:/m:ro"), withHostPath("/srv/other/../keys:/m:ro"), "bob"},
		{withHostPath("/run/bob/app.sock:/s"), withHostPath("/var/run/bob:/s"), "bob"},
		{"", withHostPath("/lib/modules:/lib/modules:ro"), ""},
		{"", withHostPath("/lib/modules:/lib/modules"), "all"},
		{withHostPath("/srv/media:/m"), containerWith(onNoNode, `mounts = ["/srv/media:/m"]`), "bob"},
		{withHostPath("/srv/media:/m"), withHostPath("/srv/media-2:/m"), ""},
		{withHostPath("/:/host:ro"), withHostPath("/srv/media:/m"), ""},
		{withHostPath("/etc/localtime:/etc/localtime:ro"), withHostPath("/etc/localtime:/etc/localtime:ro"), ""},
		{"", withHostPath("/data/n2/state/bob:/m"), "all"},
		{"", withHostPath("/:/host:ro"), "all"},
		{"", withHostPath("/run/isonomia-sockets:/s"), "all"},
		{"", withHostPath("/etc/cron.d:/m"), "all"},
		{"", withHostPath("/etc/passwd:/m"), "all"},
		{"", withHostPath("/proc:/host/proc:ro"), "all"},
	},
	"run.log_options": {
		{"", withSyslog("tcp://logs.example.org:5000"), ""},
		{"", withSyslog("udp://127.0.0.1"), ""},
		{"", withSyslog("unix:///dev/log"), ""},
		{"", withSyslog("tcp://127.0.0.1:5000"), "all"},
		{"", withSyslog("unix:///run/bob/app.sock"), "all"},
	},
	"run.devices": {
		{containerWith("", `devices = ["/dev/dri"]`), containerWith("", `devices = ["/dev/dri/card0:r"]`), "bob"},
		{containerWith("", `devices = ["/dev/dri"]`), containerWith("", `devices = ["/dev/fuse"]`), ""},
		{containerWith("", `devices = ["/dev/net/tun"]`), containerWith("", `devices = ["/dev/net/tun"]`), ""},
		{"", containerWith("", `devices = ["/dev/sda"]`), "all"},
	},
	"run.privileged":   {{"", containerWith("", `privileged = true`), "all"}},
	"run.seccomp":      {{"", containerWith("", `seccomp = false`), "all"}},
	"run.host_network": {{"", containerWith("", `host_network = true`), "all"}},
	"run.user": {
		{programWith("", `user = "www-data"`), programWith("", `user = "www-data"`), "bob"},
		{programWith("", `user = "www-data"`), programWith("", `user = "mail"`), ""},
		{containerWith("", `user = "www-data"`), containerWith("", `user = "www-data"`), ""},
		{"", containerWith("", `user = "root"`), ""},
		{"", programWith("", `user = "root"`), "all"},
	},
	"run.capabilities": {
		{"", programWith("", `capabilities = ["DAC_READ_SEARCH"]`), "all"},
		{"", programWith("", `capabilities = ["NET_BIND_SERVICE"]`), ""},
		{"", containerWith("", `capabilities = ["NET_ADMIN"]`), ""},
	},
	"service.type":            {{"", typeWith(types.Dysnomia, `module = "x"`), "all"}, {typeWith(types.PostgreSQL, ""), modeltest.CarriedDatabase(""), ""}},
	"service.shared_networks": {{containerWith(`shared_networks = ["proxy"]`, ""), containerWith(`shared_networks = ["proxy"]`, ""), "bob"}},
	"ids.shared":              {{"", programWith("", "") + `ids "uids" { shared = "1500-1600" }` + "\n", "all"}, {"", programWith("", "") + `ids "uids" { shared = "1073741824-1073741900" }` + "\n", "all"}},
	"ingress.HOST": {
		{siteWith("*.example.org", ""), siteWith("shop.example.org", ""), "bob"},
		{siteWith("shop.example.org", ""), siteWith("*.example.org", ""), "bob"},
		{siteWith("*.example.org", ""), siteWith("a.shop.example.org", ""), ""},
		{siteWith("blog.example.org", ""), siteWith("shop.example.org", ""), ""},
	},
	"ingress.hosts": {{siteWith("*.example.org", ""), siteWith("ann.test", `hosts = ["SHOP.example.org"]`), "bob"}},
	"ingress.approve_hosts": {
		{"", modeltest.Service("web", `port "http" {}`) + "ingress \"ann.test\" {\n service = \"web\"\n approve_hosts = \"/check\"\n}\n", "all"},
	},
	"ingress.upstream": {
		{siteWith("bob.test", `upstream = "http://nas.lan:5001"`), siteWith("ann.test", `upstream = "http://nas.lan:5001"`), "bob"},
		{siteWith("bob.test", `upstream = "http://nas.lan:5001"`), siteWith("ann.test", `upstream = "http://nas.lan:5002"`), ""},
		{"", siteWith("ann.test", `upstream = "http://127.0.0.1:8001"`), "all"},
		{"", siteWith("ann.test", `upstream = "http://10.0.0.2:8001"`), "all"},
	},
	"ingress.forward_auth": {
		{siteWith("bob.test", `forward_auth = "http://nas.lan:9091/verify"`), siteWith("ann.test", `forward_auth = "http://nas.lan:9091/verify"`), ""},
		{"", siteWith("ann.test", `forward_auth = "http://10.0.0.2:8001/verify"`), "all"},
	},
	"setting.targetDir": {
		{"", typeWith(types.Package, `targetDir = "/etc/cron.d/ann"`), "all"},
		{"", typeWith(types.Package, `targetDir = "/opt/ann"`), ""},
		{"", withHostPath("/srv/ann:/m") + strings.Replace(typeWith(types.Package, `targetDir = "/srv/ann/link/files"`), "app", "files", 1), "all"},
		{withHostPath("/srv/media:/m"), typeWith(types.Package, `targetDir = "/srv/media/files"`), "bob"},
		{typeWith(types.Fileset, `targetDir = "/var/www/shop"`), typeWith(types.Fileset, `targetDir = "/var/www/shop"`), "bob"},
		{typeWith(types.Fileset, `targetDir = "/var/www/shop"`), typeWith(types.Fileset, `targetDir = "/var/www/blog"`), ""},
		{withHostPath("/srv/media:/m"), typeWith(types.Fileset, `targetDir = node.name == "n1" ? "/srv/ann" : "/srv/media"`) + modeltest.Pin(`app = ["n1"]`), "bob"},
	},
	"setting.postgresqlDatabase":   {{typeWith(types.PostgreSQL, ""), typeWith(types.PostgreSQL, `postgresqlDatabase = "ann"`), "bob"}, {"", typeWith(types.PostgreSQL, ""), ""}},
	"setting.postgresqlRuntimeDir": {{"", typeWith(types.PostgreSQL, `postgresqlRuntimeDir = "/srv/link"`), "all"}, {"", typeWith(types.PostgreSQL, `postgresqlRuntimeDir = "/run/postgresql/"`), ""}},
	"setting.postgresqlPort":       {{"", typeWith(types.PostgreSQL, `postgresqlPort = "1/../../bob/.s.PGSQL.1"`), "all"}, {"", typeWith(types.PostgreSQL, `postgresqlPort = "5433"`), ""}},
	"setting.postgresqlUsername": {
		{programWith("", `user = "www-data"`), typeWith(types.PostgreSQL, `postgresqlUsername = "www-data"`), "bob"},
		{"", typeWith(types.PostgreSQL, `postgresqlUsername = "root"`), "all"},
		{"", typeWith(types.PostgreSQL, `postgresqlUsername = secret.s`), "all"},
	},
	"setting.mysqlDatabase": {{typeWith(types.MySQL, ""), typeWith(types.MySQL, `mysqlDatabase = "ann"`), "bob"}, {typeWith(types.PostgreSQL, ""), typeWith(types.MySQL, ""), ""}},
	"setting.mysqlSocket":   {{"", typeWith(types.MySQL, `mysqlSocket = "/srv/bob/mysql.sock"`), "all"}},
	"setting.mysqlUsername": {{programWith("", `user = "www-data"`), typeWith(types.MySQL, `mysqlUsername = "www-data"`), "bob"}},
	"setting.mysqlPrograms": {{"", typeWith(types.MySQL, `mysqlPrograms = "/srv/bin"`), "all"}},
	"container.settings": {{"", typeWith(types.MySQL, "") + modeltest.Pin(`app = ["n1"]`) +
		"node \"n1\" {}\nnode \"n2\" {\n container \"mysql-database\" {\n settings = { mysqlSocket = \"/srv/x\" }\n}\n}\n", "all"}},
}

// otherRules has the attributes and settings that name a path, an account, a host or a socket, and need no one's consent, with the reason.
var otherRules = map[string]string{
	"run.command run.dir health.command update.lock update.unlock state.verify build.command":                                                                                   "the program runs as the service's own user, inside its system",
	"setting.postgresqlPrograms setting.gitPrograms setting.subversionPrograms setting.redisPrograms":                                                                           "the programs run as the owner of the data, or as an account that has a rule above",
	"run.files run.tmpfs run.groups run.hostname mount.PATH mount.source volume.path volume.subpath setting.stateDirs ingress.files ingress.fallback path./PREFIX port.metrics": "the name is resolved inside the service",
	"service.package service.image": "the deployer's computer reads the files",
	"service.aliases service.networks run.extra_hosts ingress.hairpin ingress.belongs_to": "the name counts only in the system, and in the networks that it has joined",
	"run.shared_paths run.path_owners run.create_paths service.host_path":                 "it only qualifies a mount",
	"run.tmp": "the service's own user gets only what every user of the machine gets",
	"port.assign port.publish ids.private ids.nodes ids.assigned": "State reserves each number for one service; TestFormerPortBelongsToItsSystem covers the rest",
	"run.network_of": "it names a service of the same system",
	"port.allow":     "it gives other systems access, and takes none",
	"health.host health.http ingress.redirect ingress.upstream_name ingress.allow ingress.trusted_proxies ingress.maintenance_allow": "the value is sent or compared, and nothing connects to it",
	"ingress.floating_addresses ingress.dns_hook dns.hook":                                                                           "an admin lists the systems that may use it",
	"run.dns run.ipv6": "the container connects by itself, under the rules for its other connections",
	"run.subnets":      "the addresses hold only in networks that the service has joined",
	"dns.server":       "the cluster sends only DNS messages, with the system's own key",
	"ingress.nodes distribution.pin node.NAME":     "a dedicated worker refuses other systems: see TestDedicatedWorker",
	"service.settings provides_container.settings": "each setting is listed separately",
	"setting.module":                  "the type dysnomia counts as root",
	"setting.adopt setting.sqlRights": "it applies to a database server, which has a rule above",
	"model.system":                    "the API checks the caller's right to the system",
}

// namesNothingOutside has all other attributes and settings, by block.
var namesNothingOutside = map[string]string{
	"model":   "expose",
	"service": "NAME description group anonymise in_previews unpack uses ids requires internal depends_on start_if_unready restart_with connects_to activates_after before schedule every time_zone overlap instances per_node replicas strict version exclusive database isolation container",
	"build":   "env timeout network",
	"port":    "NAME expose listen protocol to accept at_once",
	"run": "entrypoint env templates secrets secret_versions drop_capabilities no_new_privileges local_time init read_only shm_size memory_limit cores_limit sysctls ulimits tty " +
		"stop_signal grace start_deadline restart notify_access log_driver umask tasks domainname dns_search dns_options",
	"provides_container": "TYPE",
	"update":             "order steady drain compare at_once lock_deadline",
	"on_demand":          "idle min_uptime max_age max_memory on_idle schedule every time_zone overlap",
	"health":             "headers tcp port interval timeout retries start_period disabled restart_after",
	"state":              "managed copies every keep keep_daily keep_weekly keep_monthly freeze second_copy offsite at_upgrade mirror strict mirror_free take_over drill",
	"constraint":         "attribute operator value expression distinct_property services",
	"anti_affinity":      "services attribute",
	"variable":           "NAME type default description nullable sensitive",
	"validation":         "condition error_message",
	"ingress": "service port weights redirect_status redirect_rules only_redirects protocol upstream_ca upstream_verify affinity basic_auth forward_auth_headers headers request_headers compress " +
		"buffer_requests buffer_uploads max_requests max_body idle_timeout tls certificate key dns_env proxy_protocol maintenance maintenance_page exact text_prefix strip_prefix",
	"dns":          "provider records ttl challenge token key_name key algorithm env",
	"volume":       "NAME from read_only revision seed",
	"mount":        "content listed mode writable",
	"node":         "properties",
	"container":    "TYPE",
	"ids":          "RESOURCE last last_on",
	"previews":     "generate domain outgoing",
	"distribution": "strategy resource sticky moves minimize move_cost cost",
	"setting":      "locale postgresqlPassword postgresqlCollations postgresqlTLS mysqlPassword mysqlPort gitDefaultBranch deadline redisPassword",
}

// modelVocabulary returns BLOCK.NAME for each attribute and block label of the language, and for each setting of a type.
func modelVocabulary() (names []string) {
	for _, block := range language.Blocks {
		if block.Label != "" {
			names = append(names, block.Name+"."+block.Label)
		}
		owner := strings.NewReplacer("path", "ingress", "distribution constraint", "constraint").Replace(block.Name) // they share their attributes
		for _, a := range block.Attributes {
			names = append(names, owner+"."+a.Name)
		}
	}
	for _, typ := range types.Names() {
		for _, name := range types.Of(typ).SettingNames() {
			names = append(names, "setting."+name)
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// A new attribute fails this test until somebody has decided whether it can name what belongs to others.
func TestEveryAttributeHasARule(t *testing.T) {
	t.Parallel()
	decided := state.SortedKeys(sharingRules)
	for names := range otherRules {
		decided = append(decided, strings.Fields(names)...)
	}
	for block, names := range namesNothingOutside {
		for name := range strings.FieldsSeq(names) {
			decided = append(decided, block+"."+name)
		}
	}
	vocabulary := modelVocabulary()
	for _, name := range vocabulary {
		if !slices.Contains(decided, name) {
			t.Errorf("%s has no rule. If it can name a path, an account, a host or a socket, add it to internal/access and to sharingRules; otherwise to one of the other lists", name)
		}
	}
	for _, name := range decided {
		if !slices.Contains(vocabulary, name) {
			t.Errorf("%s has a rule, but does not exist", name)
		}
	}
}

func TestWhatBelongsToOthers(t *testing.T) {
	t.Parallel()
	for name, rows := range sharingRules {
		t.Run(name, func(t *testing.T) {
			for _, row := range rows {
				c := newAgency(t, row.bob)
				if got := c.needs(row.ann); got != row.needs {
					t.Errorf("beside\n%s\nthis needs %q, want %q:\n%s", row.bob, got, row.needs, row.ann)
				}
				c.deployAs("default", state.KindDeploy, row.ann)
				if got := c.needs(row.ann + modeltest.Service("more", "")); got != "" {
					t.Errorf("a system that has this already needs %q to keep it:\n%s", got, row.ann)
				}
			}
		})
	}
}

func TestASystemKeepsWhatItHas(t *testing.T) {
	t.Parallel()
	c := newAgency(t, withHostPath("/srv/media:/m"))
	run := func(kind, text string) {
		c.deployAs("default", kind, text)
		c.Settle()
	}
	expect := func(when, text, want string) {
		t.Helper()
		if got := c.needs(text); got != want {
			t.Errorf("%s it needs %q, want %q", when, got, want)
		}
	}
	run(state.KindDeploy, withHostPath("/srv/media/films:/m:ro"))
	expect("to read less", withHostPath("/srv/media/films/old:/other:ro"), "")
	expect("to read more", withHostPath("/srv/media:/m:ro"), "bob")
	expect("to write", withHostPath("/srv/media/films:/m"), "bob")
	run(state.KindUndeploy, "")
	expect("after an undeployment", withHostPath("/srv/media/films:/m:ro"), "")
	run(state.KindDeploy, containerWith("", ""))
	expect("after it has given the path up", withHostPath("/srv/media/films:/m:ro"), "bob")
	c.deployAs("bob", state.KindUndeploy, "")
	expect("while the other system is undeployed", withHostPath("/srv/media:/m"), "bob")
}

func TestUndeployedSystemKeepsItsNetworksAndHosts(t *testing.T) {
	t.Parallel()
	inProxy := containerWith(`shared_networks = ["proxy"]`, "")
	for _, text := range []string{inProxy, siteWith("shop.example.org", "")} {
		c := newAgency(t, text)
		c.deployAs("bob", state.KindUndeploy, "")
		if sys := c.S.Systems.At("bob"); state.CanSettle(c.S, "bob") == "" { // that ends its ingresses
			c.Must(state.Finish{System: "bob", Intent: sys.Intent, Generation: sys.Generation, Outcome: state.Settled})
		}
		if got := c.needs(text); got != "bob" {
			t.Errorf("while the other system is undeployed, this model needs %q:\n%s", got, text)
		}
	}
	c := newAgency(t, inProxy)
	c.deployAs("default", state.KindDeploy, inProxy)
	c.Settle()
	c.deployAs("default", state.KindUndeploy, "")
	c.Settle()
	if got := c.needs(inProxy); got != "" {
		t.Errorf("to return to its network, a system needs %q", got)
	}
}

func TestFormerPortBelongsToItsSystem(t *testing.T) {
	t.Parallel()
	c := newAgency(t, "")
	web := func(node string) string {
		return containerWith("port \"http\" {\n assign = 8080\n to = 80\n}", "") + modeltest.Pin(fmt.Sprintf("app = [%q]", node))
	}
	c.Run(web("n1"))
	c.Run(web("n2"))
	p, _ := c.planAs("bob", web("n1"))
	uses := plan.NewUses(&p, c.S, modeltest.Parse(t, web("n1")), nil)
	if len(uses) != 1 || uses[0].String() != "the port 8080 on n1" || !slices.Equal(uses[0].Systems, []string{"default"}) {
		t.Errorf("%+v", uses)
	}
}

func TestLoginAccountsBelongToTheAdmins(t *testing.T) {
	t.Parallel()
	c := newAgency(t, "")
	c.Announce(state.AttrRoot, "no", "n1", "n2")
	p, _ := c.planAs("default", programWith("", "")+modeltest.Pin(`app = ["n1"]`))
	common := []rights.Account{{Name: "root", Home: "/root", Shell: "/bin/bash"}, {Name: "www-data", Home: "/var/www", Shell: "/usr/sbin/nologin", UID: 33, GID: 33},
		{Name: "postgres", Home: "/var/lib/postgresql", Shell: "/bin/bash", UID: 105, GID: 105}, {Name: "nobody", Home: "/", Shell: "/bin/false", UID: 65534, GID: 65534},
		{Name: "sftp", Home: "/home/sftp", Shell: "/usr/sbin/nologin", UID: 1001, GID: 1001}, {Name: "operator", Home: "/", Shell: "/sbin/nologin", UID: 11}}
	machines := []external.MachineAccounts{{Node: "id-n1", Known: true, Accounts: common},
		{Node: "id-n2", Known: true, Accounts: append(slices.Clone(common), rights.Account{Name: "cloud", Home: "/srv/cloud", UID: 999, GID: 999})}}
	account := func(name string) external.Use { return external.Use{Kind: external.UseAccount, Name: name} }
	path := func(name string) external.Use { return external.Use{Kind: external.UsePath, Name: name} }
	for use, want := range map[external.Use]string{
		account("www-data"): "", account("nobody"): "", account("root"): "",
		account("postgres"): "is a login account on n1", account("sftp"): "is a login account on n1", account("cloud"): "is a login account on n2",
		account("operator"): "is a login account",
		account("ubuntu"):   "does not exist",
		path("/srv/media"):  "", path("/srv/cloud/media"): "", path("/var/www"): "",
		path("/srv"): "of cloud on n2", path("/srv/cloud"): "of cloud on n2", path("/srv/cloud/.ssh/authorized_keys"): "of cloud on n2", path("/root/.ssh"): "of root on n1",
	} {
		if got := plan.NeedsAdmin(&p, c.S, use, machines, true); (got == "") != (want == "") || !strings.Contains(got, want) {
			t.Errorf("%s: %q, want %q", use, got, want)
		}
	}
	c.Announce(state.AttrRoot, "yes", "n2")
	if got := plan.NeedsAdmin(&p, c.S, account("cloud"), machines, true); got != "" {
		t.Errorf("a deployer who may be root on that node is refused: %s", got)
	}
	if plan.NeedsAdmin(&p, c.S, account("cloud"), machines, false) == "" {
		t.Error("a deployer of one system gets a login account where the node allows root")
	}
	machines[0] = external.MachineAccounts{Node: "id-n1"}
	if got := plan.NeedsAdmin(&p, c.S, account("www-data"), machines, false); !strings.Contains(got, "does not answer") {
		t.Errorf("the service's node is silent: %q", got)
	}
}

func TestRunningServiceGainsNoForbiddenMount(t *testing.T) {
	t.Parallel()
	c := newAgency(t, "")
	c.Announce(state.AttrRoot, "no", "n1", "n2")
	c.Announce(state.AttrAllows, "/srv", "n1", "n2")
	c.Run(withHostPath("/srv/media:/m"))
	c.Announce(state.AttrAllows, state.None, "n1", "n2")
	if p := c.Plan(withHostPath("/srv/media:/m")); !p.Empty() {
		t.Errorf("the service does not keep the mount that it has: %+v", p.Changes)
	}
	for _, text := range []string{containerWith("", `mounts = ["/srv/media:/m", "/etc:/e"]`), programWith("", `user = "root"`), programWith("", `capabilities = ["NET_RAW"]`)} {
		if _, diags := c.Compose(text); !strings.Contains(diags.Text(modeltest.Source(text), 1000, false), "isonomia node allow n1 --allow-") {
			t.Errorf("%v:\n%s", diags, text)
		}
	}
}
