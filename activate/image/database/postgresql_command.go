package database

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// postgresSettingByShortOption maps the single-letter options of the postgres command that take a value to the settings that they set.
var postgresSettingByShortOption = map[byte]string{'B': "shared_buffers", 'D': "data_directory", 'h': "listen_addresses", 'k': "unix_socket_directories",
	'N': "max_connections", 'p': "port", 'S': "work_mem"}

// Arguments returns the database server's command line: its program and options.
func (s Server) Arguments() []string { return slices.Clone(s.args) }

// PostgreSQLSettings returns the settings given on the server's command line, by lower-case name. The command must contain nothing else.
func (s Server) PostgreSQLSettings() (map[string]string, error) {
	if s.scripted || len(s.args) == 0 || EngineOf(s.args[0]) != state.EnginePostgreSQL {
		return nil, errors.New("with replicas, the service's command must be postgres followed by options, not a script")
	}
	all := map[string]string{}
	for args := s.args[1:]; len(args) > 0; args = args[1:] {
		written := args[0]
		if len(written) < 2 || written[0] != '-' {
			return nil, fmt.Errorf("%.40q in the service's command is not an option of postgres", written)
		}
		option, value := written[1], written[2:]
		if value == "" && len(args) > 1 {
			value, args = args[1], args[1:]
		}
		name, ok := postgresSettingByShortOption[option]
		if option == 'c' || option == '-' {
			name, value, ok = strings.Cut(value, "=")
		}
		if !ok {
			return nil, fmt.Errorf("with replicas, write the option %.40q in the service's command as -c NAME=VALUE", written)
		}
		all[strings.ToLower(strings.ReplaceAll(name, "-", "_"))] = value
	}
	return all, nil
}
