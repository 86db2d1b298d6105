package compose

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/suggest"
)

// verdict says what becomes of a key.
type verdict string

const (
	works    verdict = "works"
	noEffect verdict = "no effect here"
	refused  verdict = "refused"
)

// rule is a row of the table in docs/appendix/COMPOSE-KEYS.md. Unless its keys work, it also covers all keys below them.
type rule struct {
	parent  string // with a final dot; * is a name
	keys    string
	verdict verdict
	note    string // the way out
	except  string // values that say what holds anyway
}

const inService = "services.*."

var rules = []rule{
	{"", "name version services volumes networks secrets configs include", works, "`name` is the system. `version` means nothing, as in Docker.", ""},
	{"", "jobs", refused, "Write a service, with schedule in its x-isonomia or as a dependency that must complete.", ""},
	{"", "models", refused, "Run the model's server as a service.", ""},
	{"include.", "path env_file project_directory", works, "Local files only.", ""},

	{inService, "image build platform pull_policy extends profiles", works, "See [pull_policy](../reference/COMPOSE.md#pull_policy).", ""},
	{inService, "command entrypoint environment env_file working_dir user group_add umask init tty", works, "", ""},
	{inService, "depends_on healthcheck restart stop_signal stop_grace_period deploy scale", works, "", ""},
	{inService, "ports expose networks links container_name hostname extra_hosts", works, "", ""},
	{inService, "network_mode", works, "`bridge`. With `host` the exposed ports are published, with a warning. Others are refused.", ""},
	{inService, "volumes volumes_from tmpfs secrets configs read_only", works, "Docker's socket is refused.", ""},
	{inService, "cpus cpu_quota cpu_period mem_limit mem_reservation pids_limit shm_size ulimits", works, "", ""},
	{inService, "cap_add cap_drop sysctls security_opt", works, "Inside the container's namespaces. Of `security_opt`, only `no-new-privileges`.", ""},
	{inService, "labels label_file annotations", noEffect, "Nothing reads labels. In place of those for a reverse proxy, write ingress in x-isonomia.", ""},
	{inService, "logging attach", noEffect, "Nodes keep and rotate the output: see isonomia logs --system PROJECT SERVICE.", ""},
	{inService, "stdin_open", noEffect, "For a shell, use isonomia exec --system PROJECT SERVICE.", "false"},
	{inService, "develop pull_refresh_after", noEffect, "Deploy again to bring changes.", ""},
	{inService, "dns dns_opt dns_search domainname", noEffect, "Containers use the name servers of their node. Fixed names go into extra_hosts.", ""},
	{inService, "external_links", noEffect, "A service of another system is called SERVICE.SYSTEM.internal.", ""},
	{inService, "mac_address", noEffect, "Other machines see only the node.", ""},
	{inService, "cpu_count cpu_percent cpu_shares cpuset cpu_rt_period cpu_rt_runtime blkio_config cgroup_parent storage_opt mem_swappiness memswap_limit oom_kill_disable oom_score_adj",
		noEffect, "Limit the service with cpus, mem_limit and pids_limit.", "false"},
	{inService, "privileged devices device_cgroup_rules gpus", refused, "A container has no rights on its machine. Try cap_add, or run the program as a process of a model.", "false"},
	{inService, "pid ipc uts cgroup userns_mode", refused, "Remove it: each container has namespaces of its own.", "private shareable"},
	{inService, "runtime isolation credential_spec", refused, "Remove it: nodes run Linux containers, with runc or crun.", "runc crun default"},
	{inService, "use_api_socket provider models", refused, "It needs Docker. Run what it provides as a service.", "false"},
	{inService, "pre_start post_start pre_stop", refused, "Put the command into the entry point, or into a service that must complete first.", ""},

	{inService + "build.", "context dockerfile dockerfile_inline args target additional_contexts extra_hosts labels network no_cache pull secrets ssh tags", works, "", ""},
	{inService + "build.", "cache_from cache_to no_cache_filter platforms provenance sbom shm_size ulimits isolation", noEffect, "The builder uses its defaults, and the nodes' platform.", "false"},
	{inService + "build.", "privileged entitlements", refused, "Build the image yourself, and name it with pull_policy: never.", "false"},
	{inService + "build.secrets.", "source target", works, "", ""},
	{inService + "build.secrets.", "uid gid mode", noEffect, "Set it in the Dockerfile's RUN --mount.", ""},
	{inService + "configs.", "source target mode", works, "", ""},
	{inService + "configs.", "uid gid", noEffect, "Without mode, all users of the container can read the file.", ""},
	{inService + "secrets.", "source target mode", works, "", ""},
	{inService + "secrets.", "uid gid", noEffect, "Without mode, all users of the container can read the file.", ""},
	{inService + "depends_on.*.", "condition required", works, "", ""},
	{inService + "depends_on.*.", "restart", noEffect, "A service keeps running while its dependency is replaced; its new connections wait.", "false"},
	{inService + "deploy.", "mode replicas resources placement restart_policy update_config", works, "", ""},
	{inService + "deploy.", "labels endpoint_mode", noEffect, "It is for Swarm. A name leads to one virtual address.", "vip"},
	{inService + "deploy.", "rollback_config", noEffect, "A deploy that fails is rolled back as a whole.", ""},
	{inService + "deploy.placement.", "constraints max_replicas_per_node", works, "Labels are the attributes of nodes.", ""},
	{inService + "deploy.placement.", "preferences", noEffect, "Write spread in the placement of x-isonomia.", ""},
	{inService + "deploy.resources.", "limits reservations", works, "", ""},
	{inService + "deploy.resources.limits.", "cpus memory pids", works, "", ""},
	{inService + "deploy.resources.reservations.", "cpus memory", works, "With a limit, they count in placement.", ""},
	{inService + "deploy.resources.reservations.", "devices generic_resources", refused, "A container gets no devices. Run the program as a process of a model.", ""},
	{inService + "deploy.restart_policy.", "condition max_attempts", works, "", ""},
	{inService + "deploy.restart_policy.", "delay window", noEffect, "The delay grows with each restart.", ""},
	{inService + "deploy.update_config.", "order parallelism monitor", works, "", ""},
	{inService + "deploy.update_config.", "delay failure_action max_failure_ratio", noEffect, "Each instance must be healthy for the time in monitor, or the deploy is rolled back.", "rollback"},
	{inService + "env_file.", "path required format", works, "", ""},
	{inService + "extends.", "file service", works, "", ""},
	{inService + "healthcheck.", "test interval timeout retries start_period disable", works, "", ""},
	{inService + "healthcheck.", "start_interval", noEffect, "A service that starts is checked at least once a second.", "1s"},
	{inService + "networks.*.", "aliases", works, "They hold in all networks.", ""},
	{inService + "networks.*.", "ipv4_address ipv6_address link_local_ips", noEffect, "Nothing answers at this address. Wherever it is used, write the service's name.", ""},
	{inService + "networks.*.", "driver_opts gw_priority priority interface_name mac_address use_service_name_alias", noEffect, "A container has one interface, and always its name.", "true"},
	{inService + "ports.", "target published protocol host_ip mode name app_protocol", works, "Both modes publish on the service's node. The last two only describe a port.", ""},
	{inService + "ulimits.*.", "soft hard", works, "", ""},
	{inService + "volumes.", "type source target read_only bind volume tmpfs consistency", works, "Mounts are always consistent.", ""},
	{inService + "volumes.", "image", refused, "Copy the files in a Dockerfile.", ""},
	{inService + "volumes.bind.", "create_host_path", works, "", ""},
	{inService + "volumes.bind.", "propagation recursive selinux", noEffect, "Mounts are private, and get no labels.", "rprivate"},
	{inService + "volumes.tmpfs.", "size mode", works, "", ""},
	{inService + "volumes.volume.", "nocopy subpath", works, "", ""},
	{inService + "volumes.volume.", "labels", noEffect, "Nothing reads labels.", ""},

	{"volumes.*.", "name external", works, "They name Docker's volume from which the data [come in](../reference/COMPOSE.md#moving-in). Here a volume belongs to one system, and is called volume-KEY.", ""},
	{"volumes.*.external.", "name", works, "", ""},
	{"volumes.*.", "labels", noEffect, "Nothing reads labels.", ""},
	{"volumes.*.", "driver_opts", works, "With `o: bind`, the volume stands for the path in `device`. Others are refused.", ""},
	{"volumes.*.", "driver", refused, "Remove it, and bring the data along with --import; or mount a path of the node.", "local"},
	{"networks.*.", "name external", works, "Projects that name the same network [share it](../guides/NETWORK.md#networks-between-systems). It need not exist before.", ""},
	{"networks.*.external.", "name", works, "", ""},
	{"networks.*.", "internal", works, "A service with only such networks connects only to services, and publishes no ports.", ""},
	{"networks.*.", "attachable", noEffect, "Only deployed services join a network.", "false"},
	{"networks.*.", "driver driver_opts ipam enable_ipv4 enable_ipv6 labels", noEffect, "A network only says who may reach whom, by name.", "bridge overlay"},
	{"secrets.*.", "file environment external name", works, "Set an external one with `isonomia secret set --system PROJECT NAME`.", ""},
	{"secrets.*.external.", "name", works, "", ""},
	{"secrets.*.", "labels", noEffect, "Nothing reads labels.", ""},
	{"secrets.*.", "driver driver_opts template_driver", refused, "Use file, environment or external.", ""},
	{"configs.*.", "file environment content", works, "", ""},
	{"configs.*.", "name labels", noEffect, "A config is only a file in its services.", ""},
	{"configs.*.", "external template_driver", refused, "Use file, environment or content.", "false"},
}

// ruleFor has the rules by key, such as "services.*.ports".
var ruleFor = sync.OnceValue(func() map[string]rule {
	out := map[string]rule{}
	for _, r := range rules {
		for key := range strings.FieldsSeq(r.keys) {
			out[r.parent+key] = r
		}
	}
	return out
})

func hasRules(parent string) bool {
	return slices.ContainsFunc(rules, func(r rule) bool { return r.parent == parent })
}

func keyNames() (names []string) {
	for _, r := range rules {
		names = append(names, strings.Fields(r.keys)...)
	}
	return names
}

// finding is a key of a project that does not work.
type finding struct {
	rule
	at place
}

// findKeys walks a merged project. parent is at in the form of rule.parent.
func findKeys(value any, at place, parent string) (found []finding) {
	if list, ok := value.([]any); ok {
		for _, item := range list {
			found = append(found, findKeys(item, at, parent)...)
		}
	}
	entries, _ := value.(map[string]any)
	named := hasRules(parent + "*.")
	for _, key := range state.SortedKeys(entries) {
		switch r, known := ruleFor()[parent+key]; {
		case named:
			found = append(found, findKeys(entries[key], at.in(key), parent+"*.")...)
		case r.verdict == works:
			found = append(found, findKeys(entries[key], at.in(key), parent+key+".")...)
		case known && !slices.Contains(append(strings.Fields(r.except), "", "<nil>", "[]", "map[]"), fmt.Sprint(entries[key])):
			found = append(found, finding{r, at.in(key)})
		case key == extensionKey && !slices.Contains([]string{"", inService, "volumes.*."}, parent):
			found = append(found, finding{rule{verdict: refused, note: "Move it to the top of the file, a service or a volume."}, at.in(key)})
		case key != extensionKey && strings.HasPrefix(key, "x-") && suggest.Name(key, []string{extensionKey}) != "":
			found = append(found, finding{rule{verdict: noEffect, note: "Did you mean " + extensionKey + "?"}, at.in(key)})
		}
	}
	return found
}

// reportKeys reports the findings in the parts of the project that are deployed.
func (p *Project) reportKeys(found []finding) {
	used := p.spec.WithoutUnnecessaryResources()
	deployed := map[string][]string{"services": used.ServiceNames(), "volumes": used.VolumeNames(), "networks": used.NetworkNames(), "configs": used.ConfigNames()}
	for _, f := range found {
		key := f.at[len(f.at)-1]
		switch names, ok := deployed[f.at[0]]; {
		case ok && !slices.Contains(names, f.at[1]):
		case (key == "name" || key == "restart") && p.docs.written(f.at) == nil: // the loader has added it
		case key == "labels" && f.at[0] == "services":
			p.warn(f.at, cmp.Or(traefikHint(p.spec.Services[f.at[1]]), f.note), "%s has no effect here", key)
		case f.verdict == refused:
			p.fail(f.at, f.note, "%s is not supported", key)
		default:
			p.warn(f.at, f.note, "%s has no effect here", key)
		}
	}
}
