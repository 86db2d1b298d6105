package compose

import (
	"github.com/compose-spec/compose-go/v2/types"
	"slices"

	"github.com/isonomia-mesh/isonomia/internal/image/database"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// isServer reports whether the service is PostgreSQL on Isonomia's replication.
func (s *service) isServer() bool { return s.database.values != nil }

// database writes x-isonomia's database: the name of an engine, or the replicas of PostgreSQL.
func (t *translator) database(s *service) {
	if !s.isServer() {
		t.pass(s.extension, "database")
		return
	}
	if !s.database.has("replicas") {
		t.fail(s.database.at, "Write database: {replicas: 1}.", "the database setting has no replicas key")
	}
	for _, word := range slices.Concat([]string(s.Command), s.image.Cmd) {
		if engine := database.EngineOf(word); engine != "" && engine != state.EnginePostgreSQL {
			t.fail(s.database.at, "Replace the database setting with mirror: true.", "only PostgreSQL can have replicas, not %s", word)
			break
		}
	}
	t.set(s.database.at, "database", string(state.EnginePostgreSQL))
	t.pass(s.database, "replicas", "strict")
	const why = "With replicas, the database server does not run in a container. It runs as an unprivileged process that uses its node's network."
	for _, key := range []string{"extra_hosts", "read_only", "sysctls", "ulimits"} {
		if t.docs.written(s.at.in(key)) != nil {
			t.warn(s.at.in(key), why, "%s has no effect on %s", key, s.Name)
		}
	}
	if t.isInternal(s) {
		t.warn(s.at.in("networks"), why, "%s can connect to the outside, although its networks are internal", s.Name)
	}
}

// onlyReads reports whether a server's mount needs no :ro to be a package. As a volume it would be a second one.
func (s *service) onlyReads(v types.ServiceVolumeConfig) bool {
	return s.isServer() && v.Type == types.VolumeTypeBind && database.HasInitScripts(v.Target)
}
