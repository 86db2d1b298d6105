package compose

import (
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
	{"", "name version services volumes networks secrets configs include", works, "`name` is the name of the deployed system. `version` is ignored, as in Docker.", ""},
	{"", "jobs", refused, "Define the job as a service. Give that service a schedule in its x-isonomia, or make it a dependency that must complete.", ""},
	{"", "models", refused, "Run the server for the AI model as an ordinary service.", ""},
	{"include.", "path env_file project_directory", works, "Only local files can be included.", ""},

	{inService, "image build platform pull_policy extends profiles", works, "See [pull_policy](../reference/COMPOSE.md#pull_policy).", ""},
	{inService, "command entrypoint environment env_file working_dir user group_add umask init tty", works, "", ""},
	{inService, "depends_on healthcheck restart stop_signal stop_grace_period deploy scale", works, "", ""},
	{inService, "ports expose networks links container_name hostname extra_hosts", works, "", ""},
	{inService, "network_mode", works, "`bridge` and `service:NAME` work. `host` needs `--allow-host-network`; without that flag, the exposed ports are published instead, with a warning. `none` is refused.", ""},
	{inService, "volumes volumes_from tmpfs secrets configs read_only", works, "Docker's socket is not mounted, with a warning.", ""},
	{inService, "cpus cpu_quota cpu_period mem_limit mem_reservation pids_limit shm_size ulimits", works, "", ""},
	{inService, "cap_add cap_drop sysctls security_opt", works, "These settings apply inside the container's namespaces. Of `security_opt`, only `no-new-privileges` and, with `--allow-privileged`, `seccomp:unconfined` have an effect.", ""},
	{inService, "labels label_file annotations", noEffect, "Isonomia reads only the labels of Traefik's routers. To replace the labels for another reverse proxy, write ingress in x-isonomia.", ""},
	{inService, "logging attach", noEffect, "Nodes keep and rotate the output of containers. Read it with isonomia logs --system PROJECT SERVICE.", ""},
	{inService, "stdin_open", noEffect, "For a shell, use isonomia exec --system PROJECT SERVICE.", "false"},
	{inService, "develop pull_refresh_after", noEffect, "To bring changed files or images to the cluster, deploy again.", ""},
	{inService, "dns dns_opt dns_search domainname", noEffect, "Containers use the name servers of their node. Put fixed host names into extra_hosts.", ""},
	{inService, "external_links", noEffect, "To reach a service of another project, use the host name SERVICE.SYSTEM.internal.", ""},
	{inService, "mac_address", noEffect, "Other machines see only the node's MAC address, not the container's.", ""},
	{inService, "cpu_count cpu_percent cpu_shares cpuset cpu_rt_period cpu_rt_runtime blkio_config cgroup_parent storage_opt mem_swappiness memswap_limit oom_kill_disable oom_score_adj",
		noEffect, "Limit the service with cpus, mem_limit and pids_limit.", "false"},
	{inService, "privileged devices", works, "The node must [allow them](../guides/CONTAINERS.md#devices-and-shared-networks), except for `/dev/net/tun`.", ""},
	{inService, "device_cgroup_rules", noEffect, "A container cannot create device files. List each device under devices.", ""},
	{inService, "gpus", refused, gpuHint, ""},
	{inService, "pid ipc uts cgroup userns_mode", refused, "Remove this key: a container can share only its network, with network_mode.", "private shareable"},
	{inService, "runtime isolation credential_spec", refused, "Remove this key: nodes run only Linux containers, with runc or crun.", "runc crun default"},
	{inService, "use_api_socket", noEffect, noDockerHint, "false"},
	{inService, "provider models", refused, "This key needs Docker, which nodes do not use. Run what the key provides as an ordinary service.", "false"},
	{inService, "pre_start post_start pre_stop", refused, "Put the hook's command into the container's entry point, or into a service that must complete first.", ""},

	{inService + "build.", "context dockerfile dockerfile_inline args target additional_contexts extra_hosts labels network no_cache pull secrets ssh tags", works, "", ""},
	{inService + "build.", "cache_from cache_to no_cache_filter platforms provenance sbom shm_size ulimits isolation", noEffect, "The image is built with the builder's default settings, for the platform of the nodes.", "false"},
	{inService + "build.", "privileged entitlements", refused, "Build the image yourself, name it in image, and set pull_policy: never.", "false"},
	{inService + "build.secrets.", "source target", works, "", ""},
	{inService + "build.secrets.", "uid gid mode", noEffect, "Set uid, gid and mode in the RUN --mount instruction of the Dockerfile.", ""},
	{inService + "configs.", "source target mode", works, "", ""},
	{inService + "configs.", "uid gid", noEffect, "Unless you set mode, all users in the container can read the file.", ""},
	{inService + "secrets.", "source target mode", works, "", ""},
	{inService + "secrets.", "uid gid", noEffect, "Unless you set mode, all users in the container can read the file.", ""},
	{inService + "depends_on.*.", "condition required", works, "", ""},
	{inService + "depends_on.*.", "restart", noEffect, "A service keeps running while its dependency is replaced. Its new connections to the dependency wait meanwhile.", "false"},
	{inService + "deploy.", "mode replicas resources placement restart_policy update_config", works, "", ""},
	{inService + "deploy.", "labels endpoint_mode", noEffect, "This key is for Docker Swarm. In Isonomia, a service's name always resolves to one virtual IP address.", "vip"},
	{inService + "deploy.", "rollback_config", noEffect, "A deploy that fails is rolled back as a whole.", ""},
	{inService + "deploy.placement.", "constraints max_replicas_per_node", works, "In a constraint, node.labels refers to the attributes of nodes.", ""},
	{inService + "deploy.placement.", "preferences", noEffect, "Use the key spread under placement in x-isonomia instead.", ""},
	{inService + "deploy.resources.", "limits reservations", works, "", ""},
	{inService + "deploy.resources.limits.", "cpus memory pids", works, "", ""},
	{inService + "deploy.resources.reservations.", "cpus memory", works, "A reservation affects the choice of a node only if the service also has a limit.", ""},
	{inService + "deploy.resources.reservations.", "devices generic_resources", refused, gpuHint, ""},
	{inService + "deploy.restart_policy.", "condition max_attempts", works, "", ""},
	{inService + "deploy.restart_policy.", "delay window", noEffect, "The delay before a restart is not configurable, and grows with each restart.", ""},
	{inService + "deploy.update_config.", "order parallelism monitor", works, "", ""},
	{inService + "deploy.update_config.", "delay failure_action max_failure_ratio", noEffect, "Each new instance must stay healthy for the time set in monitor, or the whole deploy is rolled back.", "rollback"},
	{inService + "devices.", "source target permissions", works, "", ""},
	{inService + "env_file.", "path required format", works, "", ""},
	{inService + "extends.", "file service", works, "", ""},
	{inService + "healthcheck.", "test interval timeout retries start_period disable", works, "", ""},
	{inService + "healthcheck.", "start_interval", noEffect, "While a service is starting, its health is checked at least once a second.", "1s"},
	{inService + "networks.*.", "aliases", works, "An alias is valid in all networks, not only in the network that declares it.", ""},
	{inService + "networks.*.", "ipv4_address ipv6_address link_local_ips", noEffect, "A container does not get a fixed IP address. Wherever this address is used, write the service's name instead.", ""},
	{inService + "networks.*.", "driver_opts gw_priority priority interface_name mac_address use_service_name_alias", noEffect, "A container has one network interface, and can always be reached by its service's name.", "true"},
	{inService + "ports.", "target published protocol host_ip mode name app_protocol", works, "With either `mode`, the port is published on the node that runs the service. `name` and `app_protocol` only describe the port.", ""},
	{inService + "ulimits.*.", "soft hard", works, "", ""},
	{inService + "volumes.", "type source target read_only bind volume tmpfs consistency", works, "`consistency` changes nothing, because mounts are always consistent.", ""},
	{inService + "volumes.", "image", refused, "Copy the files from the other image in a Dockerfile instead of mounting that image.", ""},
	{inService + "volumes.bind.", "create_host_path", works, "", ""},
	{inService + "volumes.bind.", "propagation recursive selinux", noEffect, "Mounts always use private propagation, and get no SELinux labels.", "rprivate"},
	{inService + "volumes.tmpfs.", "size mode", works, "", ""},
	{inService + "volumes.volume.", "nocopy subpath", works, "", ""},
	{inService + "volumes.volume.", "labels", noEffect, "Isonomia does not read labels.", ""},

	{"volumes.*.", "name external", works, "These keys name the Docker volume from which existing data [is imported](../reference/COMPOSE.md#moving-in). In Isonomia, a volume belongs to one system, and is called volume-KEY.", ""},
	{"volumes.*.external.", "name", works, "", ""},
	{"volumes.*.", "labels", noEffect, "Isonomia does not read labels.", ""},
	{"volumes.*.", "driver_opts", works, "With `o: bind`, the volume is a bind mount of the path in `device`. A tmpfs works if only one service mounts it. For NFS and CIFS, the error says how to mount the share on the nodes.", ""},
	{"volumes.*.", "driver", refused, "Remove driver, and copy the existing data in with --import. Or mount a path of the node instead of the volume.", "local"},
	{"networks.*.", "name external", works, "Projects that name the same network [share it](../guides/NETWORK.md#networks-between-systems). The network need not be created first.", ""},
	{"networks.*.external.", "name", works, "", ""},
	{"networks.*.", "internal", works, "A service whose networks are all internal can connect only to other services, and publishes no ports.", ""},
	{"networks.*.", "attachable", noEffect, "Only deployed services can join a network; other containers cannot attach to it.", "false"},
	{"networks.*.", "driver driver_opts ipam enable_ipv4 enable_ipv6 labels", noEffect, "In Isonomia, a network only decides which services may reach each other by name. It has no driver or address settings.", "bridge overlay"},
	{"secrets.*.", "file environment external name", works, "Set the value of an external secret with `isonomia secret set --system PROJECT NAME`.", ""},
	{"secrets.*.external.", "name", works, "", ""},
	{"secrets.*.", "labels", noEffect, "Isonomia does not read labels.", ""},
	{"secrets.*.", "driver driver_opts template_driver", refused, "Define the secret with file, environment or external instead.", ""},
	{"configs.*.", "file environment content", works, "", ""},
	{"configs.*.", "name labels", noEffect, "A config is only a file inside the containers that use it, so it has no name or labels of its own.", ""},
	{"configs.*.", "external template_driver", refused, "Define the config with file, environment or content instead.", "false"},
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
			found = append(found, finding{rule{verdict: refused, note: "Move x-isonomia to the top level of the file, into a service, or into a volume."}, at.in(key)})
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
		case key == "labels" && f.at[0] == "services" && readTraefikLabels(new(p.spec.Services[f.at[1]])).hasRouters(): // the translation tells of those
		case key == "pid" && p.spec.Services[f.at[1]].Pid == "host" && readsOnlyMachineFigures(p.spec.Services[f.at[1]]):
			p.warn(f.at, "The node exporter still reports the machine's figures, but counts only the container's processes.", "pid: host has no effect here")
		case f.verdict == refused:
			p.fail(f.at, f.note, "%s is not supported", key)
		default:
			p.warn(f.at, f.note, "%s has no effect here", key)
		}
	}
}
