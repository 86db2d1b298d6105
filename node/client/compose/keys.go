package compose

import (
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/isonomia-mesh/isonomia/internal/text/suggest"
	"github.com/isonomia-mesh/isonomia/model/state"
)

type composeKeySupport string

const (
	keyWorks       composeKeySupport = "works"
	keyIsIgnored   composeKeySupport = "ignored"        // the service works as well without the key, so nothing is printed
	keyHasNoEffect composeKeySupport = "no effect here" // the service may depend on the key, so there is a warning
	keyIsRefused   composeKeySupport = "refused"
)

// composeKeyRule is one row of the table in docs/appendix/COMPOSE-KEYS.md. A rule for unsupported keys also covers all keys nested in them.
type composeKeyRule struct {
	parent         string // the parent's key path, ending in a dot; * matches any name
	keys           string
	verdict        composeKeySupport
	note           string // an explanation, or what the user should do instead
	harmlessValues string // space-separated values that are accepted silently, because Isonomia behaves that way anyway
}

const serviceKeyPrefix = "services.*."

var composeKeyRules = []composeKeyRule{
	{"", "name version services volumes networks secrets configs include", keyWorks, "`name` is the name of the deployed system. `version` is ignored, as in Docker.", ""},
	{"", "jobs", keyIsRefused, "Define the job as a service. Give that service a schedule in its x-isonomia, or make it a dependency that must complete.", ""},
	{"", "models", keyIsRefused, "Run the server for the AI model as an ordinary service.", ""},
	{"include.", "path env_file project_directory", keyWorks, "Only local files can be included.", ""},

	{serviceKeyPrefix, "image build platform pull_policy extends profiles", keyWorks, "See [pull_policy](../reference/COMPOSE.md#pull_policy).", ""},
	{serviceKeyPrefix, "command entrypoint environment env_file working_dir user group_add umask init tty", keyWorks, "", ""},
	{serviceKeyPrefix, "depends_on healthcheck restart stop_signal stop_grace_period deploy scale", keyWorks, "", ""},
	{serviceKeyPrefix, "ports expose networks links container_name hostname extra_hosts", keyWorks, "", ""},
	{serviceKeyPrefix, "network_mode", keyWorks, "`bridge` and `service:NAME` work. `host` needs `--allow-host-network`; without that flag, the exposed ports are published instead, with a warning. `none` is refused.", ""},
	{serviceKeyPrefix, "volumes volumes_from tmpfs secrets configs read_only", keyWorks, "Docker's socket is not mounted, with a warning.", ""},
	{serviceKeyPrefix, "cpus cpu_quota cpu_period mem_limit mem_reservation pids_limit shm_size ulimits", keyWorks, "", ""},
	{serviceKeyPrefix, "cap_add cap_drop sysctls security_opt", keyWorks, "These settings apply inside the container's namespaces. Of `security_opt`, only `no-new-privileges` and, with `--allow-privileged`, `seccomp:unconfined` have an effect.", ""},
	{serviceKeyPrefix, "labels label_file annotations", keyIsIgnored, "Isonomia reads only the labels of Traefik's routers. To replace the labels for another reverse proxy, write ingress in x-isonomia.", ""},
	{serviceKeyPrefix, "logging", keyWorks, "Nodes keep and rotate the output of containers.", ""},
	{serviceKeyPrefix, "attach stdin_open", keyIsIgnored, "Use isonomia logs for the output, and isonomia exec for a shell.", ""},
	{serviceKeyPrefix, "develop", keyIsIgnored, "To bring changed files or images to the cluster, deploy again.", ""},
	{serviceKeyPrefix, "pull_refresh_after", keyHasNoEffect, "Write a pull_policy such as every_12h.", ""},
	{serviceKeyPrefix, "dns dns_opt dns_search domainname", keyWorks, "", ""},
	{serviceKeyPrefix, "external_links", keyHasNoEffect, "To reach a service of another project, use the host name SERVICE.SYSTEM.internal.", ""},
	{serviceKeyPrefix, "mac_address", keyHasNoEffect, "Other machines see only the node's MAC address, not the container's.", ""},
	{serviceKeyPrefix, "cpu_count cpu_percent cpu_shares mem_swappiness memswap_limit oom_kill_disable oom_score_adj", keyIsIgnored, "Limit the service with cpus, mem_limit and pids_limit.", ""},
	{serviceKeyPrefix, "cpuset cpu_rt_period cpu_rt_runtime blkio_config cgroup_parent storage_opt", keyHasNoEffect, "Limit the service with cpus, mem_limit and pids_limit.", ""},
	{serviceKeyPrefix, "privileged devices", keyWorks, "The node must [allow them](../guides/CONTAINERS.md#devices-and-shared-networks), except for `/dev/net/tun`.", ""},
	{serviceKeyPrefix, "device_cgroup_rules", keyHasNoEffect, "A container cannot create device files. List each device under devices.", ""},
	{serviceKeyPrefix, "gpus", keyIsRefused, gpuHint, ""},
	{serviceKeyPrefix, "pid ipc uts cgroup userns_mode", keyIsRefused, "Remove this key: a container can share only its network, with network_mode.", "private shareable"},
	{serviceKeyPrefix, "runtime isolation credential_spec", keyIsRefused, "Remove this key: nodes run only Linux containers, with runc or crun.", "runc crun default"},
	{serviceKeyPrefix, "use_api_socket", keyHasNoEffect, noDockerHint, "false"},
	{serviceKeyPrefix, "provider models", keyIsRefused, "This key needs Docker, which nodes do not use. Run what the key provides as an ordinary service.", "false"},
	{serviceKeyPrefix, "pre_start post_start pre_stop", keyIsRefused, "Put the hook's command into the container's entry point, or into a service that must complete first.", ""},

	{serviceKeyPrefix + "build.", "context dockerfile dockerfile_inline args target additional_contexts extra_hosts labels network no_cache pull secrets ssh tags", keyWorks, "", ""},
	{serviceKeyPrefix + "build.", "cache_from cache_to platforms provenance sbom isolation", keyIsIgnored, "The image is built with the builder's default settings, for the platform of the nodes.", ""},
	{serviceKeyPrefix + "build.", "no_cache_filter shm_size ulimits", keyHasNoEffect, "If the build needs this setting, build the image yourself, name it in image, and set pull_policy: never.", ""},
	{serviceKeyPrefix + "build.", "privileged entitlements", keyIsRefused, "Build the image yourself, name it in image, and set pull_policy: never.", "false"},
	{serviceKeyPrefix + "build.secrets.", "source target", keyWorks, "", ""},
	{serviceKeyPrefix + "build.secrets.", "uid gid mode", keyHasNoEffect, "Set uid, gid and mode in the RUN --mount instruction of the Dockerfile.", ""},
	{serviceKeyPrefix + "configs.", "source target mode", keyWorks, "", ""},
	{serviceKeyPrefix + "configs.", "uid gid", keyHasNoEffect, "Unless you set mode, all users in the container can read the file.", ""},
	{serviceKeyPrefix + "secrets.", "source target mode", keyWorks, "", ""},
	{serviceKeyPrefix + "secrets.", "uid gid", keyHasNoEffect, "Unless you set mode, all users in the container can read the file.", ""},
	{serviceKeyPrefix + "depends_on.*.", "condition required restart", keyWorks, "", ""},
	{serviceKeyPrefix + "deploy.", "mode replicas resources placement restart_policy update_config", keyWorks, "", ""},
	{serviceKeyPrefix + "deploy.", "labels", keyIsIgnored, "Isonomia reads only the labels of Traefik's routers.", ""},
	{serviceKeyPrefix + "deploy.", "endpoint_mode", keyHasNoEffect, "This key is for Docker Swarm. In Isonomia, a service's name always resolves to one virtual IP address.", "vip"},
	{serviceKeyPrefix + "deploy.", "rollback_config", keyIsIgnored, "A deploy that fails is rolled back as a whole.", ""},
	{serviceKeyPrefix + "deploy.placement.", "constraints max_replicas_per_node", keyWorks, "In a constraint, `node.labels` refers to the attributes of nodes. `node.hostname`, `node.role` and `node.platform` work too; `node.id` and `node.ip` are refused.", ""},
	{serviceKeyPrefix + "deploy.placement.", "preferences", keyWorks, "As in Docker Swarm, they mean nothing for one replica or a global service. For several replicas they are refused: use `spread` under `placement` in `x-isonomia`.", ""},
	{serviceKeyPrefix + "deploy.placement.preferences.", "spread", keyWorks, "", ""},
	{serviceKeyPrefix + "deploy.resources.", "limits reservations", keyWorks, "", ""},
	{serviceKeyPrefix + "deploy.resources.limits.", "cpus memory pids", keyWorks, "", ""},
	{serviceKeyPrefix + "deploy.resources.reservations.", "cpus memory", keyWorks, "A reservation affects the choice of a node only if the service also has a limit.", ""},
	{serviceKeyPrefix + "deploy.resources.reservations.", "devices generic_resources", keyIsRefused, gpuHint, ""},
	{serviceKeyPrefix + "deploy.restart_policy.", "condition max_attempts", keyWorks, "", ""},
	{serviceKeyPrefix + "deploy.restart_policy.", "delay window", keyIsIgnored, "The delay before a restart is not configurable, and grows with each restart.", ""},
	{serviceKeyPrefix + "deploy.update_config.", "order parallelism monitor", keyWorks, "", ""},
	{serviceKeyPrefix + "deploy.update_config.", "delay failure_action max_failure_ratio", keyIsIgnored, "Each new instance must stay healthy for the time set in monitor, or the whole deploy is rolled back.", ""},
	{serviceKeyPrefix + "devices.", "source target permissions", keyWorks, "", ""},
	{serviceKeyPrefix + "env_file.", "path required format", keyWorks, "", ""},
	{serviceKeyPrefix + "extends.", "file service", keyWorks, "", ""},
	{serviceKeyPrefix + "healthcheck.", "test interval timeout retries start_period disable", keyWorks, "", ""},
	{serviceKeyPrefix + "healthcheck.", "start_interval", keyIsIgnored, "While a service is starting, its health is checked at least once a second.", ""},
	{serviceKeyPrefix + "logging.", "driver", keyWorks, "`journald`, `syslog` and `none` [are obeyed](LOGS.md). Other drivers than these, `json-file` and `local` get a warning, and their output stays on the node.", ""},
	{serviceKeyPrefix + "logging.", "options", keyWorks, "`tag` and [the options of `syslog`](LOGS.md#options) are obeyed. Nodes rotate the output of all containers by the same rules.", ""},
	{serviceKeyPrefix + "networks.*.", "aliases", keyWorks, "An alias is valid in all networks, not only in the network that declares it.", ""},
	{serviceKeyPrefix + "networks.*.", "ipv4_address", keyWorks, "The address stays the same on every node.", ""},
	{serviceKeyPrefix + "networks.*.", "ipv6_address link_local_ips", keyHasNoEffect, "Containers reach each other only by IPv4. Wherever this address is used, write the service's name instead.", ""},
	{serviceKeyPrefix + "networks.*.", "gw_priority priority", keyIsIgnored, "A container has one network interface.", ""},
	{serviceKeyPrefix + "networks.*.", "driver_opts interface_name mac_address use_service_name_alias", keyHasNoEffect, "A container has one network interface, and can always be reached by its service's name.", "true"},
	{serviceKeyPrefix + "ports.", "target published protocol host_ip mode name app_protocol", keyWorks, "With either `mode`, the port is published on the node that runs the service. `name` and `app_protocol` only describe the port.", ""},
	{serviceKeyPrefix + "ulimits.*.", "soft hard", keyWorks, "", ""},
	{serviceKeyPrefix + "volumes.", "type source target read_only bind volume tmpfs consistency", keyWorks, "`consistency` changes nothing, because mounts are always consistent.", ""},
	{serviceKeyPrefix + "volumes.", "image", keyIsRefused, "Copy the files from the other image in a Dockerfile instead of mounting that image.", ""},
	{serviceKeyPrefix + "volumes.bind.", "create_host_path", keyWorks, "", ""},
	{serviceKeyPrefix + "volumes.bind.", "propagation recursive", keyHasNoEffect, "Mounts always use private propagation, so a container does not see a file system that is mounted after its start.", "rprivate"},
	{serviceKeyPrefix + "volumes.bind.", "selinux", keyIsIgnored, "Mounts get no SELinux labels.", ""},
	{serviceKeyPrefix + "volumes.tmpfs.", "size mode", keyWorks, "", ""},
	{serviceKeyPrefix + "volumes.volume.", "nocopy subpath", keyWorks, "", ""},
	{serviceKeyPrefix + "volumes.volume.", "labels", keyIsIgnored, "Isonomia does not read labels.", ""},

	{"volumes.*.", "name external", keyWorks, "These keys name the Docker volume from which existing data [is imported](../reference/COMPOSE.md#moving-in). A volume belongs to one project, so a second project that names it is refused.", ""},
	{"volumes.*.external.", "name", keyWorks, "", ""},
	{"volumes.*.", "labels", keyIsIgnored, "Isonomia does not read labels.", ""},
	{"volumes.*.", "driver_opts", keyWorks, "With `o: bind`, the volume is a bind mount of the path in `device`. A tmpfs works if only one service mounts it. For NFS and CIFS, the error says how to mount the share on the nodes.", ""},
	{"volumes.*.", "driver", keyIsRefused, "Remove driver, and copy the existing data in with --import. Or mount a path of the node instead of the volume.", "local"},
	{"networks.*.", "name external", keyWorks, "Projects that name the same network [share it](../guides/NETWORK.md#networks-between-systems). The network need not be created first.", ""},
	{"networks.*.external.", "name", keyWorks, "", ""},
	{"networks.*.", "internal", keyWorks, "A service whose networks are all internal can connect only to other services, and publishes no ports.", ""},
	{"networks.*.", "attachable", keyIsIgnored, "Only deployed services can join a network; other containers cannot attach to it.", ""},
	{"networks.*.", "labels enable_ipv4", keyIsIgnored, "Isonomia does not read labels, and containers always have IPv4.", ""},
	{"networks.*.", "driver driver_opts", keyHasNoEffect, "Every network spans all nodes, and has no interface on the machines.", "bridge overlay"},
	{"networks.*.", "enable_ipv6", keyWorks, "Containers can connect to other machines by IPv6, but reach each other only by IPv4.", ""},
	{"networks.*.", "ipam", keyWorks, "Other projects may use the same subnet.", ""},
	{"networks.*.ipam.", "config", keyWorks, "", ""},
	{"networks.*.ipam.", "driver options", keyHasNoEffect, "The cluster itself gives out the addresses.", "default"},
	{"networks.*.ipam.config.", "subnet ip_range gateway", keyWorks, "An IPv6 subnet is ignored.", ""},
	{"networks.*.ipam.config.", "aux_addresses", keyHasNoEffect, "To keep addresses free, set ip_range.", ""},
	{"secrets.*.", "file environment external name", keyWorks, "Set the value of an external secret with `isonomia secret set --system PROJECT NAME`.", ""},
	{"secrets.*.external.", "name", keyWorks, "", ""},
	{"secrets.*.", "labels", keyIsIgnored, "Isonomia does not read labels.", ""},
	{"secrets.*.", "driver driver_opts template_driver", keyIsRefused, "Define the secret with file, environment or external instead.", ""},
	{"configs.*.", "file environment content", keyWorks, "", ""},
	{"configs.*.", "name labels", keyIsIgnored, "A config is only a file inside the containers that use it, so it has no name or labels of its own.", ""},
	{"configs.*.", "external template_driver", keyIsRefused, "Define the config with file, environment or content instead.", "false"},
}

// composeRulesByKeyPath indexes composeKeyRules by full key path, such as "services.*.ports".
var composeRulesByKeyPath = sync.OnceValue(func() map[string]composeKeyRule {
	out := map[string]composeKeyRule{}
	for _, r := range composeKeyRules {
		for key := range strings.FieldsSeq(r.keys) {
			out[r.parent+key] = r
		}
	}
	return out
})

func hasKeyRules(parent string) bool {
	return slices.ContainsFunc(composeKeyRules, func(r composeKeyRule) bool { return r.parent == parent })
}

func allKeyNames() (names []string) {
	for _, r := range composeKeyRules {
		names = append(names, strings.Fields(r.keys)...)
	}
	return names
}

type unsupportedKey struct {
	composeKeyRule
	at keyPath
}

// findUnsupportedKeys returns the unsupported keys below value, recursively. parent is value's key path with wildcards, such as "services.*.".
func findUnsupportedKeys(value any, at keyPath, parent string) (found []unsupportedKey) {
	if list, ok := value.([]any); ok {
		for _, item := range list {
			found = append(found, findUnsupportedKeys(item, at, parent)...)
		}
	}
	entries, _ := value.(map[string]any)
	named := hasKeyRules(parent + "*.")
	for _, key := range state.SortedKeys(entries) {
		switch r, known := composeRulesByKeyPath()[parent+key]; {
		case named:
			found = append(found, findUnsupportedKeys(entries[key], at.withKeys(key), parent+"*.")...)
		case r.verdict == keyWorks:
			found = append(found, findUnsupportedKeys(entries[key], at.withKeys(key), parent+key+".")...)
		case r.verdict == keyIsIgnored:
		case known && !slices.Contains(append(strings.Fields(r.harmlessValues), "", "<nil>", "[]", "map[]"), fmt.Sprint(entries[key])):
			found = append(found, unsupportedKey{r, at.withKeys(key)})
		case key == extensionKey && !slices.Contains([]string{"", serviceKeyPrefix, "volumes.*."}, parent):
			found = append(found, unsupportedKey{composeKeyRule{verdict: keyIsRefused, note: "Move x-isonomia to the top level of the file, into a service, or into a volume."}, at.withKeys(key)})
		case key != extensionKey && strings.HasPrefix(key, "x-") && suggest.Name(key, []string{extensionKey}) != "":
			found = append(found, unsupportedKey{composeKeyRule{verdict: keyHasNoEffect, note: "Did you mean " + extensionKey + "?"}, at.withKeys(key)})
		}
	}
	return found
}

func (p *Project) reportUnsupportedKeys(found []unsupportedKey) {
	used := p.spec.WithoutUnnecessaryResources()
	deployed := map[string][]string{"services": used.ServiceNames(), "volumes": used.VolumeNames(), "networks": used.NetworkNames(), "configs": used.ConfigNames()}
	for _, f := range found {
		key := f.at[len(f.at)-1]
		switch names, ok := deployed[f.at[0]]; {
		case ok && !slices.Contains(names, f.at[1]):
		case key == "pid" && p.spec.Services[f.at[1]].Pid == "host" && isNodeExporter(p.spec.Services[f.at[1]]):
			p.addNote("%s reports the machine's figures, but counts only its own processes, because pid: host has no effect here", f.at[1])
		case f.verdict == keyIsRefused:
			p.addError(f.at, f.note, "%s is not supported", key)
		default:
			p.addWarning(f.at, f.note+" To end this warning, remove the key.", "%s has no effect here", key)
		}
	}
}
