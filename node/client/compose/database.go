package compose

import (
	"github.com/compose-spec/compose-go/v2/types"
	"slices"

	"github.com/isonomia-mesh/isonomia/activate/image/database"
	"github.com/isonomia-mesh/isonomia/model/state"
)

func (s *service) isReplicatedPostgres() bool { return s.database.values != nil }

// writeDatabase translates the database key of x-isonomia, which either names an engine or configures PostgreSQL replicas.
func (t *translator) writeDatabase(s *service) {
	if !s.isReplicatedPostgres() {
		t.copyAttributes(s.extension, "database")
		return
	}
	if !s.database.has("replicas") {
		t.addError(s.database.at, "Write database: {replicas: 1}.", "the database setting has no replicas key")
	}
	for _, word := range slices.Concat([]string(s.Command), s.image.Cmd) {
		if engine := database.EngineOf(word); engine != "" && engine != state.EnginePostgreSQL {
			t.addError(s.database.at, "Replace the database setting with mirror: true.", "only PostgreSQL can have replicas, not %s", word)
			break
		}
	}
	t.writeAttribute(s.database.at, "database", string(state.EnginePostgreSQL))
	t.copyAttributes(s.database, "replicas", "strict")
	const why = "With replicas, the database server does not run in a container. It runs as an unprivileged process that uses its node's network."
	for _, key := range []string{"dns", "dns_opt", "dns_search", "domainname", "extra_hosts", "read_only", "sysctls", "ulimits"} {
		if t.docs.exactNode(s.at.withKeys(key)) != nil {
			t.addWarning(s.at.withKeys(key), why+" Remove this key, or the replicas.", "%s has no effect on %s", key, s.Name)
		}
	}
}

func (s *service) runsDatabase() bool {
	named, _ := s.extension.values["database"].(string)
	p := database.Program{Named: state.Engine(named), Entrypoint: s.Entrypoint, Command: s.Command, Default: s.image.Cmd}
	if s.Entrypoint == nil {
		if p.Entrypoint = s.image.Entrypoint; len(p.Command) == 0 {
			p.Command = s.image.Cmd
		}
	}
	return s.isReplicatedPostgres() || p.Engine() != ""
}

// keepsDatabaseFiles reports whether a service is a recognised database server with a writable volume or host path.
func (t *translator) keepsDatabaseFiles(s *service) bool {
	isWritable := func(m mount) bool { return !m.ReadOnly && m.Type != types.VolumeTypeTmpfs }
	return s.runsDatabase() && slices.ContainsFunc(slices.Concat(t.mountsOf(s), t.anonymousMountsOf(s)), isWritable)
}

// isInitScriptMount reports whether v mounts the init scripts of a replicated PostgreSQL server. Such a mount counts as read-only even without :ro,
// because it would otherwise become the server's second volume.
func (s *service) isInitScriptMount(v types.ServiceVolumeConfig) bool {
	return s.isReplicatedPostgres() && v.Type == types.VolumeTypeBind && database.HasInitScripts(v.Target)
}
