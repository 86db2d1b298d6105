package compose

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/image"
	"github.com/isonomia-mesh/isonomia/model/query"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// Docker's defaults for a health check.
const (
	defaultHealthInterval = 30 * time.Second
	defaultHealthTimeout  = 30 * time.Second
	defaultHealthRetries  = 3
)

// defaultStartDeadline limits the start of a service without a health check. It is long, because a first start often initializes a database.
const defaultStartDeadline = "2m"

// service is a service of the Compose file. Its Deploy is never nil.
type service struct {
	*types.ServiceConfig
	at             keyPath
	name           string // the service's name in the model
	image          image.Config
	extension      xIsonomiaMapping
	placement      xIsonomiaMapping
	database       xIsonomiaMapping // the database key of x-isonomia, if its value is a mapping
	isJob          bool
	hasReplicas    bool // the service has more than one instance
	ingressEntries []ingressEntry

	traefik      traefikLabels
	imageIsKnown bool

	mounts            []mount // cached by mountsOf
	nodeMounts, tmpfs []string
	createPaths       []string
	localTime         bool
	sharesVolume      bool

	devices      []string
	hostNetwork  bool
	networkOwner *service // the service whose network this one shares, or nil
}

func (t *translator) addService(c *types.ServiceConfig, images map[string]image.Config) {
	s := &service{ServiceConfig: c, at: keyPath{"services", c.Name}, name: toValidModelName(c.Name), tmpfs: slices.Clone(c.Tmpfs)}
	s.image, s.Deploy = images[s.name], cmp.Or(c.Deploy, &types.DeployConfig{})
	_, s.imageIsKnown = images[s.name]
	s.traefik = readTraefikLabels(c)
	s.extension = t.parseXIsonomia(s.at, c.Extensions, "copies", "mirror", "mirror_free", "strict", "backups", "ingress", "placement", "on_demand", "schedule", "start_deadline", "database", "shared_paths", "path_owners", keyTraefikLabels,
		keyAnonymise, keyInPreviews, keyScheduleInPreviews)
	s.placement = t.parseNestedMapping(s.extension, "placement", "nodes", "instances", "constraints", "spread", "apart_from")
	if _, mapping := s.extension.values["database"].(map[string]any); mapping {
		s.database = t.parseNestedMapping(s.extension, "database", "replicas", "strict")
	}
	s.isJob = strings.HasSuffix(s.Deploy.Mode, "-job") || s.extension.has("schedule")
	waiting := t.project.spec.Services
	if t.project.deployed.service(s.name).child("type").hasText("job") { // it stays a job for a service of a profile that is not enabled now
		waiting = t.project.spec.AllServices()
	}
	for _, other := range waiting {
		s.isJob = s.isJob || other.DependsOn[c.Name].Condition == types.ServiceConditionCompletedSuccessfully
	}
	t.backupSettings(s.extension)
	t.reserveServiceName(s.at, s.name, c.Name)
	t.services, t.byName[c.Name] = append(t.services, s), s
}

func (t *translator) writeService(s *service) {
	t.writeBlock(s.at, "service", s.name, func() {
		t.writeAttribute(s.at, "type", map[bool]string{true: "job", false: "image"}[s.isJob])
		t.writeImageAttribute(s)
		t.writeAttribute(s.at, "isolation", "container")
		t.writeDependencies(s)
		t.writeNetworks(s)
		t.copyAttributes(s.extension, "schedule")
		t.writeAnonymiser(s)
		t.writeDatabase(s)
		t.writeReplicaSettings(s)
		if s.isJob {
			t.warnOfKeysIgnoredInJob(s)
		} else {
			t.writePorts(s)
			t.writeHealthCheck(s)
			t.writeUpdateConfig(s)
		}
		t.writeMounts(s)
		t.writeBlock(s.at, "run", "", func() { t.writeProcessSettings(s); t.writeSandboxSettings(s); t.writeResourceLimits(s) })
		t.writeResourceReservations(s)
		t.writePlacementConstraints(s)
		if s.extension.has("on_demand") {
			onDemand := t.parseNestedMapping(s.extension, "on_demand", blockAttributeNames("on_demand")...)
			t.writeBlock(onDemand.at, "on_demand", "", func() { t.copyAttributes(onDemand, blockAttributeNames("on_demand")...) })
		}
		t.keepUnsealedValues(s, t.open)
	})
}

func (t *translator) warnOfKeysIgnoredInJob(s *service) {
	for _, key := range []keyPath{{"ports"}, {extensionKey, "ingress"}} {
		if t.docs.exactNode(s.at.withKeys(key...)) != nil {
			t.addWarning(s.at.withKeys(key...), "A job accepts no connections. Remove this key, or make the service a long-running one.", "%s has no effect, because %s is a job", key, s.Name)
		}
	}
	for _, key := range []keyPath{{"restart"}, {"deploy", "restart_policy"}} {
		if n := t.docs.exactNode(s.at.withKeys(key...)); n != nil && n.Value != types.RestartPolicyNo {
			t.addNote("%s is a job, so it is not started again if it fails", s.Name)
		}
	}
}

// writeReplicaSettings translates replicas. They all run on one node unless the file says how to spread them, so that any cluster can run them.
func (t *translator) writeReplicaSettings(s *service) {
	at, total, nodes := t.pathOfKeyOrAlternative(s, "scale", "deploy", "replicas"), s.GetScale(), 1
	if s.Deploy.Mode == "global" {
		s.hasReplicas = true
		t.writeAttribute(s.at.withKeys("deploy", "mode"), "instances", "all")
		return
	}
	most := int(min(s.Deploy.Placement.MaxReplicas, state.MaxPerNode))
	if most > 0 {
		nodes = query.NodesForContainers(total, most)
	}
	if s.placement.has("instances") {
		at = s.placement.at.withKeys("instances")
		nodes, _ = parseScalar(s.placement.values["instances"]).(int)
		if t.project.isScaled(s.name) && nodes > 0 && total%nodes != 0 { // each container gets a node of its own
			nodes = total
		}
		if nodes < 1 || total > 1 && total%nodes != 0 {
			t.addError(at, "Set instances to a number of nodes among which the replicas can be divided equally.", "the instances setting does not fit %d replicas: every node must run the same number of replicas", total)
			return
		}
		if most > 0 && total/nodes > most {
			t.refusePlacement(at, fmt.Sprintf("Write instances: %d, or remove one of the two keys.", query.NodesForContainers(total, most)), "the instances setting puts more replicas on a node than max_replicas_per_node allows")
		}
	}
	if s.hasReplicas = max(nodes, total) > 1; nodes > 1 || most > 0 { // even instances = 1 tells plan.ScalingContainers that there is a limit
		t.writeAttribute(at, "instances", nodes)
	}
	if total > nodes {
		t.writeAttribute(at, "per_node", total/nodes)
		t.writeAttribute(at, "exclusive", false) // as in Docker, replicas share their volumes
	}
}

func (t *translator) writeProcessSettings(s *service) {
	if at := s.at.withKeys("entrypoint"); slices.Equal(s.Entrypoint, []string{""}) {
		t.writeAttribute(at, "entrypoint", []any{})
	} else if s.Entrypoint != nil {
		t.writeAttribute(at, "entrypoint", t.sealWords(at, s, "entrypoint", t.markWords(at, s.Entrypoint)))
	}
	at := s.at.withKeys("command")
	t.writeAttributeIfNonZero(at, "command", t.sealWords(at, s, "command", t.markWords(at, s.Command)))
	t.writeAttributeIfNonZero(s.at.withKeys("working_dir"), "dir", s.WorkingDir)
	t.writeAttributeIfNonZero(s.at.withKeys("user"), "user", strings.Trim(s.User, ":"))
	t.writeAttributeIfNonZero(s.at.withKeys("group_add"), "groups", s.GroupAdd)
	t.writeAttributeIfNonZero(s.at.withKeys("hostname"), "hostname", s.Hostname)
	t.writeAttributeIfNonZero(s.at.withKeys("init"), "init", s.Init != nil && *s.Init)
	t.writeAttributeIfNonZero(s.at.withKeys("tty"), "tty", s.Tty)
	if s.Umask != nil {
		t.writeAttribute(s.at.withKeys("umask"), "umask", fmt.Sprintf("%04o", *s.Umask))
	}
	t.writeStopSettings(s)
	t.writeLogging(s)
	if !s.isJob && !s.extension.has("on_demand") {
		t.writeAttribute(t.pathOfKeyOrAlternative(s, "restart", "deploy", "restart_policy"), "restart", t.restartPolicy(s))
	}
	if t.copyAttributes(s.extension, "start_deadline"); !s.extension.has("start_deadline") && !s.isJob && !s.hasHealthCheck() {
		t.writeAttribute(s.at, "start_deadline", defaultStartDeadline)
	}
	env := map[string]hclExpression{}
	for _, name := range state.SortedKeys(s.Environment) {
		t.checkNoPasswordIsEmptied(s, name)
		env[name] = t.seal(s.at.withKeys("environment", name), sealedTextName(s.name, name), t.project.markedEnvironments[s.Name][name])
	}
	writeMapAttribute(t, s.at.withKeys("environment"), "env", env)
}

func (t *translator) writeStopSettings(s *service) {
	const shortest = 100 * time.Millisecond
	numbered := map[string]string{"1": "HUP", "2": "INT", "3": "QUIT", "9": "KILL", "10": "USR1", "12": "USR2", "15": "TERM", "28": "WINCH"}
	signal := cmp.Or(numbered[s.StopSignal], strings.TrimPrefix(strings.ToUpper(s.StopSignal), "SIG"))
	if signal == "KILL" {
		t.writeAttribute(s.at.withKeys("stop_signal"), "grace", shortest)
		return
	}
	if signal != "" {
		t.writeAttribute(s.at.withKeys("stop_signal"), "stop_signal", "SIG"+signal)
	}
	if s.StopGracePeriod != nil {
		t.writeAttribute(s.at.withKeys("stop_grace_period"), "grace", max(time.Duration(*s.StopGracePeriod), shortest))
	}
}

// restartPolicy returns the model's restart policy.
func (t *translator) restartPolicy(s *service) string {
	switch p := s.Deploy.RestartPolicy; {
	case t.givesExitCode(s):
		return types.RestartPolicyNo
	case p == nil && s.Restart == types.RestartPolicyUnlessStopped:
		return types.RestartPolicyAlways
	case p == nil && s.Restart == "":
		return t.defaultRestartPolicy(s)
	case p == nil:
		return s.Restart
	case p.Condition == "none":
		return types.RestartPolicyNo
	case p.MaxAttempts != nil && *p.MaxAttempts > 0:
		return fmt.Sprintf("%s:%d", types.RestartPolicyOnFailure, *p.MaxAttempts)
	case p.Condition == "any" || p.Condition == "" || p.Condition == types.RestartPolicyUnlessStopped:
		return types.RestartPolicyAlways
	default:
		return p.Condition
	}
}

func (t *translator) writeSandboxSettings(s *service) {
	t.writeAttributeIfNonZero(s.at.withKeys("read_only"), "read_only", s.ReadOnly)
	t.writeAttributeIfNonZero(t.pathOfKeyOrAlternative(s, "tmpfs", "volumes"), "tmpfs", s.tmpfs)
	t.writeHostPaths(s)
	t.writeAttributeIfNonZero(s.at.withKeys("extra_hosts"), "extra_hosts", s.extraHosts())
	t.writeSubnets(s)
	t.writeNameSettings(s)
	t.writeHostAccess(s)
	t.writeAttributeIfNonZero(s.at.withKeys("cap_add"), "capabilities", s.CapAdd)
	t.writeAttributeIfNonZero(s.at.withKeys("cap_drop"), "drop_capabilities", s.CapDrop)
	for _, name := range s.CapAdd {
		if slices.Contains([]string{"SYS_MODULE", "SYS_TIME", "SYS_RAWIO", "SYS_BOOT"}, strings.TrimPrefix(strings.ToUpper(name), "CAP_")) {
			t.addWarning(s.at.withKeys("cap_add", name), "Load kernel modules and set the clock on the nodes themselves, not from a container. Then remove the capability.", "%s has no effect here: a container has no privileges on the machine that runs it", name)
		}
	}
	noNewPrivileges := false
	for _, option := range s.SecurityOpt {
		if value, ok := strings.CutPrefix(option, "no-new-privileges"); ok {
			noNewPrivileges = strings.TrimLeft(value, ":=") != "false"
		} else if !isSeccompUnconfined(option) && !slices.Contains([]string{"label=disable", "apparmor=unconfined"}, strings.Replace(option, ":", "=", 1)) {
			t.addWarning(s.at.withKeys("security_opt", option), "Containers cannot choose their own seccomp profile or security labels. Remove the option.", "%s has no effect here", option)
		}
	}
	t.writeAttributeIfNonZero(s.at.withKeys("security_opt"), "no_new_privileges", noNewPrivileges)
	writeMapAttribute(t, s.at.withKeys("sysctls"), "sysctls", s.Sysctls)
}

// pathOfKeyOrAlternative returns the key path of a setting that Compose accepts under two keys: key if the file has it, and otherwise other.
func (t *translator) pathOfKeyOrAlternative(s *service, key string, other ...string) keyPath {
	if t.docs.exactNode(s.at.withKeys(key)) != nil {
		return s.at.withKeys(key)
	}
	return s.at.withKeys(other...)
}

func (s *service) resourceLimits() types.Resource {
	const defaultPeriod = 100_000 // the default for cpu_period, in microseconds
	l := cmp.Or(s.Deploy.Resources.Limits, &types.Resource{})
	quota := float32(max(s.CPUQuota, 0)) / float32(cmp.Or(s.CPUPeriod, defaultPeriod))
	return types.Resource{NanoCPUs: cmp.Or(l.NanoCPUs, types.NanoCPUs(cmp.Or(s.CPUS, quota))), MemoryBytes: cmp.Or(l.MemoryBytes, s.MemLimit), Pids: cmp.Or(l.Pids, s.PidsLimit)}
}

func (t *translator) writeResourceLimits(s *service) {
	const mostTasks = 1 << 22
	limit := s.resourceLimits()
	if limit.Pids < 0 {
		limit.Pids = mostTasks
	}
	t.writeAttributeIfNonZero(t.pathOfKeyOrAlternative(s, "mem_limit", "deploy", "resources", "limits", "memory"), "memory_limit", formatSize(limit.MemoryBytes))
	t.writeAttributeIfNonZero(t.pathOfKeyOrAlternative(s, "cpus", "deploy", "resources", "limits", "cpus"), "cores_limit", float32(limit.NanoCPUs))
	t.writeAttributeIfNonZero(t.pathOfKeyOrAlternative(s, "pids_limit", "deploy", "resources", "limits", "pids"), "tasks", limit.Pids)
	t.writeAttributeIfNonZero(s.at.withKeys("shm_size"), "shm_size", formatSize(s.ShmSize))
	ulimits := map[string]string{}
	for name, u := range s.Ulimits {
		ulimits[name] = fmt.Sprintf("%d:%d", cmp.Or(u.Single, u.Soft), cmp.Or(u.Single, u.Hard))
	}
	writeMapAttribute(t, s.at.withKeys("ulimits"), "ulimits", ulimits)
}

func (t *translator) writeResourceReservations(s *service) {
	at, limit, reserved := s.at.withKeys("deploy", "resources", "reservations"), s.resourceLimits(), *cmp.Or(s.Deploy.Resources.Reservations, &types.Resource{})
	memoryAt := t.pathOfKeyOrAlternative(s, "mem_reservation", at.withKeys("memory")[len(s.at):]...)
	// Without a limit, the model would treat the reservation as the limit.
	if reserved.MemoryBytes = cmp.Or(reserved.MemoryBytes, s.MemReservation); reserved.MemoryBytes > 0 && limit.MemoryBytes <= 0 {
		reserved.MemoryBytes = 0
	}
	if reserved.NanoCPUs > 0 && limit.NanoCPUs == 0 {
		reserved.NanoCPUs = 0
	}
	if reserved.MemoryBytes > 0 || reserved.NanoCPUs > 0 {
		t.writeBlock(at, "resources", "", func() {
			t.writeAttributeIfNonZero(memoryAt, "memory", formatSize(reserved.MemoryBytes))
			t.writeAttributeIfNonZero(at.withKeys("cpus"), "cores", float32(reserved.NanoCPUs))
		})
	}
}

func formatSize(bytes types.UnitBytes) string {
	switch {
	case bytes <= 0:
		return ""
	case bytes%(1<<20) == 0:
		return fmt.Sprintf("%dMiB", bytes>>20)
	}
	return fmt.Sprint(int64(bytes))
}

func (t *translator) writeHealthCheck(s *service) {
	h, at := s.HealthCheck, s.at.withKeys("healthcheck")
	if h == nil {
		return
	}
	t.writeBlock(at, "health", "", func() {
		if h.Disable || slices.Index(h.Test, "NONE") == 0 {
			t.writeAttribute(at, "disabled", true)
			return
		}
		var base image.Health // the health check's defaults; left zero if the file sets no test, because the node then takes unset values from the image
		if len(h.Test) > 0 {
			base = *cmp.Or(s.image.Health, &base)
			base.Interval, base.Timeout, base.Retries = cmp.Or(base.Interval, defaultHealthInterval), cmp.Or(base.Timeout, defaultHealthTimeout), cmp.Or(base.Retries, defaultHealthRetries)
			t.writeAttributeIfNonZero(at.withKeys("test"), "command", t.healthCommand(s))
		}
		t.writeAttributeIfNonZero(at.withKeys("interval"), "interval", cmp.Or(durationOrZero(h.Interval), base.Interval))
		t.writeAttributeIfNonZero(at.withKeys("timeout"), "timeout", cmp.Or(durationOrZero(h.Timeout), base.Timeout))
		t.writeAttributeIfNonZero(at.withKeys("retries"), "retries", cmp.Or(*cmp.Or(h.Retries, new(uint64)), uint64(base.Retries)))
		t.writeAttributeIfNonZero(at.withKeys("start_period"), "start_period", cmp.Or(durationOrZero(h.StartPeriod), base.StartPeriod))
	})
}

// hasHealthCheck reports whether the Compose file or the image defines a health check, whose timing then limits how long a start may take.
func (s *service) hasHealthCheck() bool {
	if h := s.HealthCheck; h != nil && (h.Disable || len(h.Test) > 0) {
		return !h.Disable && slices.Index(h.Test, "NONE") != 0
	}
	return s.image.Health != nil && len(s.image.Health.Test) > 1
}

func (t *translator) healthCommand(s *service) (command []any) {
	at, test := s.at.withKeys("healthcheck", "test"), s.HealthCheck.Test
	if shell := s.image.Shell; test[0] == "CMD-SHELL" {
		if len(shell) == 0 {
			shell = []string{"/bin/sh", "-c"}
		}
		for _, word := range shell {
			command = append(command, word)
		}
	}
	return append(command, t.sealWords(at, s, "healthcheck", t.markWords(at, test[1:]))...)
}

func durationOrZero(d *types.Duration) time.Duration {
	return time.Duration(*cmp.Or(d, new(types.Duration)))
}

func (s *service) startsFirst() bool {
	return s.Deploy.UpdateConfig != nil && s.Deploy.UpdateConfig.Order == config.StartFirst
}

func (t *translator) writeUpdateConfig(s *service) {
	u, at := s.Deploy.UpdateConfig, s.at.withKeys("deploy", "update_config")
	if u == nil {
		return
	}
	if s.startsFirst() && t.keepsDatabaseFiles(s) {
		t.addError(at.withKeys("order"), "Remove this key, or write stop-first. Connections wait while the database restarts.",
			"%s is a database, and start-first would run two servers on the same files", s.Name)
	}
	t.writeBlock(at, "update", "", func() {
		t.writeAttributeIfNonZero(at.withKeys("order"), "order", u.Order)
		t.writeAttributeIfNonZero(at.withKeys("monitor"), "steady", time.Duration(u.Monitor))
		if u.Parallelism != nil {
			t.writeAttribute(at.withKeys("parallelism"), "at_once", cmp.Or(*u.Parallelism, uint64(s.GetScale())))
		}
	})
}
