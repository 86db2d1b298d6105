package previews

import (
	"slices"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// RestoredServer is a database server whose logins would be replaced by a restore from another system.
type RestoredServer struct {
	Database
	Parts    []Part   // all to which it can write
	Restored []string // the services of those that are restored
}

// RestoredServers returns the servers that have their logins in the data of the restored services. It also returns the restored parts with a database
// that is not recognised, whose logins cannot be kept. databases is as for PlanCopy.
func RestoredServers(s *state.State, system string, restored []string, databases map[string][]Database) (servers []RestoredServer, unrecognised []Part, _ error) {
	parts, err := partsOf(s, system, databases)
	if err != nil {
		return nil, nil, err
	}
	isRestored := func(part Part) bool { return slices.Contains(restored, part.Holder.Service) }
	for _, home := range parts {
		if home.hasUnrecognisedDatabase() && isRestored(home) {
			unrecognised = append(unrecognised, home)
		}
		if !home.Database.isSQL() {
			continue
		}
		server, hasLogins := RestoredServer{Database: home.Database}, isRestored(home)
		for _, part := range parts {
			if !slices.Contains(part.Servers, home.Database) {
				continue
			}
			if server.Parts = append(server.Parts, part); isRestored(part) {
				server.Restored = append(server.Restored, part.Holder.Service)
				hasLogins = hasLogins || part.Database.FilesOf != "" // an entry point has moved the data directory here
			}
		}
		if hasLogins {
			servers = append(servers, server)
		}
	}
	return servers, unrecognised, nil
}
