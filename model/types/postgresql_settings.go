package types

import (
	"regexp"
	"slices"
	"strings"
)

var parameterNamePattern = regexp.MustCompile(`^[a-z_][a-z0-9_]*(\.[a-z_][a-z0-9_]*){0,3}$`)

func isTooLongForPostgreSQL(identifier string) bool { return len(identifier) > 63 }

// reservedPostgreSQLParameters lists the PostgreSQL parameters that Isonomia sets itself, each with a hint for the user. A final * matches any suffix.
var reservedPostgreSQLParameters = []struct{ names, hint string }{
	{"port listen_addresses", `Use a port block: port "main" { assign = 5432 }.`},
	{"postgresqlversion", "Set the version next to the service's type, for example version = 17."},
	{"data_directory config_file hba_file ident_file external_pid_file unix_socket_* include include_dir include_if_exists",
		"Remove the setting, because Isonomia keeps the server's files in the service's state directory."},
	{"synchronous_standby_names primary_conninfo primary_slot_name promote_trigger_file hot_standby wal_log_hints cluster_name recovery_min_apply_delay",
		"Remove the setting, and configure replication with replicas and strict."},
	{"archive_mode archive_command archive_library archive_cleanup_command restore_command recovery_end_command recovery_target*",
		"Remove the setting. Isonomia archives the WAL in snapshots, and isonomia restore --at restores to a point in time."},
}

// crashSafePostgreSQLValues lists, for some parameters, the only values with which acknowledged commits survive a failure. The first is the default.
var crashSafePostgreSQLValues = map[string][]string{
	"fsync":              {"on", "true", "yes", "1"},
	"full_page_writes":   {"on", "true", "yes", "1"},
	"synchronous_commit": {"on", "true", "yes", "1", "remote_apply"},
	"wal_level":          {"replica", "logical"},
}

// singleValueSettings maps each of Isonomia's own on/off settings to the only value that it accepts.
var singleValueSettings = map[string]string{PostgreSQLCollations.name: AnyCollation, PostgreSQLTLS.name: RequireTLS}

// PostgreSQLParameter returns the canonical spelling of a PostgreSQL server setting, since PostgreSQL ignores case.
func PostgreSQLParameter(name string) string {
	for _, own := range Of(PostgreSQLServer).Settings {
		if strings.EqualFold(name, own.name) {
			return own.name
		}
	}
	return strings.ToLower(name)
}

// RefusedParameter returns why a model may not set the named PostgreSQL parameter, and a hint. Both are empty if it may.
func RefusedParameter(name string) (why, hint string) {
	if name = strings.ToLower(name); !parameterNamePattern.MatchString(name) || slices.ContainsFunc(strings.Split(name, "."), isTooLongForPostgreSQL) {
		return "this is not a valid name for a PostgreSQL parameter", "Write the name as in postgresql.conf, for example max_connections or auto_explain.log_analyze."
	}
	for _, owned := range reservedPostgreSQLParameters {
		for pattern := range strings.FieldsSeq(owned.names) {
			if prefix, open := strings.CutSuffix(pattern, "*"); name == pattern || open && strings.HasPrefix(name, prefix) {
				return "Isonomia sets it", owned.hint
			}
		}
	}
	return "", ""
}

// RefusedValue is like RefusedParameter, but also checks the parameter's value.
func RefusedValue(name, value string) (why, hint string) {
	if safe := crashSafePostgreSQLValues[strings.ToLower(name)]; safe != nil && !slices.Contains(safe, strings.ToLower(value)) {
		return "with this value a failure could lose acknowledged commits", `Remove the setting, or write "` + safe[0] + `".`
	}
	if only, is := singleValueSettings[PostgreSQLParameter(name)]; is && value != only {
		return "the setting does not accept this value", `Remove the setting, or write "` + only + `".`
	}
	if strings.ContainsAny(value, "\x00\r\n") {
		return "the value is not a single line of text", "Write the value on one line."
	}
	return RefusedParameter(name)
}

// CarrierSettings returns the settings that a database inherits from the PostgreSQL server that hosts it, and cannot set itself.
func CarrierSettings() []Setting {
	return []Setting{PostgreSQLPassword, PostgreSQLPort, PostgreSQLPrograms, PostgreSQLRuntimeDir, PostgreSQLUsername, PostgreSQLVersion}
}
