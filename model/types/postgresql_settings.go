package types

import (
	"regexp"
	"slices"
	"strings"
)

var parameterName = regexp.MustCompile(`^[a-z_][a-z0-9_]*(\.[a-z_][a-z0-9_]*){0,3}$`)

// isTooLongForPostgreSQL reports whether an identifier exceeds the 63 bytes that PostgreSQL allows.
func isTooLongForPostgreSQL(identifier string) bool { return len(identifier) > 63 }

// ownedParameters are those that the module writes, with what a model says in their place. A final * matches any rest.
var ownedParameters = []struct{ names, hint string }{
	{"port listen_addresses", `Use a port block: port "main" { assign = 5432 }.`},
	{"postgresqlversion", "Set the version next to the service's type, for example version = 17."},
	{"data_directory config_file hba_file ident_file external_pid_file unix_socket_* include include_dir include_if_exists",
		"Remove the setting, because Isonomia keeps the server's files in the service's state directory."},
	{"synchronous_standby_names primary_conninfo primary_slot_name promote_trigger_file hot_standby wal_log_hints cluster_name recovery_min_apply_delay",
		"Remove the setting, and configure replication with replicas and strict."},
	{"archive_mode archive_command archive_library archive_cleanup_command restore_command recovery_end_command recovery_target*",
		"Remove the setting. Isonomia archives the WAL in snapshots, and isonomia restore --at restores to a point in time."},
}

// safeValues has the only values of some parameters with which an acknowledged commit survives. The first is the default.
var safeValues = map[string][]string{
	"fsync":              {"on", "true", "yes", "1"},
	"full_page_writes":   {"on", "true", "yes", "1"},
	"synchronous_commit": {"on", "true", "yes", "1", "remote_apply"},
	"wal_level":          {"replica", "logical"},
}

// switches are the module's settings that have only one value.
var switches = map[string]string{PostgreSQLCollations.name: AnyCollation, PostgreSQLTLS.name: RequireTLS}

// PostgreSQLParameter returns the one spelling of a setting of a PostgreSQLServer. PostgreSQL ignores case.
func PostgreSQLParameter(name string) string {
	for _, own := range Of(PostgreSQLServer).Settings {
		if strings.EqualFold(name, own.name) {
			return own.name
		}
	}
	return strings.ToLower(name)
}

// RefusedParameter returns why a model cannot give a PostgreSQLServer the setting; "" if it can.
func RefusedParameter(name string) (why, hint string) {
	if name = strings.ToLower(name); !parameterName.MatchString(name) || slices.ContainsFunc(strings.Split(name, "."), isTooLongForPostgreSQL) {
		return "this is not a valid name for a PostgreSQL parameter", "Write the name as in postgresql.conf, for example max_connections or auto_explain.log_analyze."
	}
	for _, owned := range ownedParameters {
		for pattern := range strings.FieldsSeq(owned.names) {
			if prefix, open := strings.CutSuffix(pattern, "*"); name == pattern || open && strings.HasPrefix(name, prefix) {
				return "Isonomia sets it", owned.hint
			}
		}
	}
	return "", ""
}

// RefusedValue is RefusedParameter for a setting with its value.
func RefusedValue(name, value string) (why, hint string) {
	if safe := safeValues[strings.ToLower(name)]; safe != nil && !slices.Contains(safe, strings.ToLower(value)) {
		return "with this value a failure could lose acknowledged commits", `Remove the setting, or write "` + safe[0] + `".`
	}
	if only, is := switches[PostgreSQLParameter(name)]; is && value != only {
		return "the setting does not accept this value", `Remove the setting, or write "` + only + `".`
	}
	if strings.ContainsAny(value, "\x00\r\n") {
		return "the value is not a single line of text", "Write the value on one line."
	}
	return RefusedParameter(name)
}

// CarrierSettings returns the settings of a database that its PostgreSQLServer decides.
func CarrierSettings() []Setting {
	return []Setting{PostgreSQLPassword, PostgreSQLPort, PostgreSQLPrograms, PostgreSQLRuntimeDir, PostgreSQLUsername, PostgreSQLVersion}
}
