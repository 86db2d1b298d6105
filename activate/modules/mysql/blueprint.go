package mysql

import (
	"context"
	"fmt"
	"slices"
	"strings"
)

// serverConfig holds the settings that a temporary server copies from the real one, because they decide whether a dump loads.
type serverConfig struct {
	product
	base        string   // the server's installation directory
	adminHost   string   // host of the administrator's account, which objects may name as definer although no snapshot contains it
	initOptions []string // options that must be set when the server's data directory is initialized
	options     []string
	zones       []string // the names of the server's time zones, to which scheduled events may refer
	databases   []string
}

// The server variables, of MariaDB and MySQL, that a temporary server copies.
var (
	initTimeVariables = []string{"aria_block_size", "innodb_page_size", "lower_case_table_names"}
	loadVariables     = []string{"character_set_collations", "character_set_server", "collation_server", "default_authentication_plugin",
		"default_storage_engine", "disabled_storage_engines", "div_precision_increment", "enforce_storage_engine", "explicit_defaults_for_timestamp",
		"innodb_compression_algorithm", "innodb_default_row_format", "innodb_file_per_table", "innodb_strict_mode", "max_allowed_packet",
		"max_heap_table_size", "old_mode", "partial_revokes", "restrict_fk_on_non_standard_key", "secure_timestamp",
		"sql_generate_invisible_primary_key", "sql_mode", "sql_require_primary_key", "thread_stack"}
)

// serverConfigQuery reads the configuration. It omits plugins for auditing, replication and key management.
const serverConfigQuery = `SELECT JSON_ARRAY('server', VERSION(), @@basedir, SUBSTRING_INDEX(CURRENT_USER(), '@', -1));
	SELECT DISTINCT JSON_ARRAY('option', CONCAT('--plugin-load-add=', PLUGIN_LIBRARY)) FROM information_schema.PLUGINS WHERE PLUGIN_STATUS = 'ACTIVE' AND PLUGIN_LIBRARY IS NOT NULL
		AND (PLUGIN_TYPE IN ('STORAGE ENGINE', 'AUTHENTICATION', 'FTPARSER', 'DATA TYPE', 'FUNCTION') OR PLUGIN_NAME LIKE 'provider%');
	SELECT JSON_ARRAY('option', CONCAT('--loose-', LOWER(PLUGIN_NAME), '=ON')) FROM information_schema.PLUGINS WHERE PLUGIN_STATUS = 'ACTIVE' AND LOAD_OPTION = 'ON'
		AND PLUGIN_NAME IN ('mysql_native_password', 'FEDERATED');
	SELECT JSON_ARRAY('zone', Name) FROM mysql.time_zone_name;
	SELECT JSON_ARRAY('database', SCHEMA_NAME) FROM information_schema.SCHEMATA WHERE SCHEMA_NAME NOT IN ('mysql', 'information_schema');`

// readConfig queries the server's configuration, and changes nothing on the server.
func (s server) readConfig(ctx context.Context) (b serverConfig, err error) {
	rows, err := s.ask(ctx, serverConfigQuery)
	if err != nil {
		return b, err
	}
	for _, r := range rows {
		switch r.Text(0) {
		case "server":
			b.product, b.base, b.adminHost = parseServerProduct(r.Text(1)), r.Text(2), r.Text(3)
		case "option":
			b.options = append(b.options, r.Text(1))
		case "zone":
			b.zones = append(b.zones, r.Text(1))
		case "database":
			b.databases = append(b.databases, r.Text(1))
		}
	}
	lines, err := s.texts(ctx, "SHOW GLOBAL VARIABLES")
	for _, line := range lines {
		switch name, value, _ := strings.Cut(line, "\t"); {
		case slices.Contains(initTimeVariables, name):
			b.initOptions = append(b.initOptions, "--"+name+"="+value)
		case slices.Contains(loadVariables, name) && (value != "" || strings.HasSuffix(name, "_mode")):
			b.options = append(b.options, "--"+name+"="+value)
		}
	}
	return b, err
}

// initSQL returns the statements, one on each line, that a temporary server runs before it accepts connections.
func (b serverConfig) initSQL(admin, password string) string {
	var sql strings.Builder
	sql.WriteString("SET NAMES utf8mb4, sql_mode = '';\n")
	for _, who := range []string{account("root", "localhost"), account(admin, b.adminHost)} {
		fmt.Fprintf(&sql, "CREATE USER IF NOT EXISTS %[1]s;\nALTER USER %[1]s IDENTIFIED BY %[2]s;\nGRANT ALL ON *.* TO %[1]s WITH GRANT OPTION;\n", who, literal(password))
	}
	// No event runs on the temporary server, so each time zone can be defined as UTC.
	sql.WriteString("INSERT INTO mysql.time_zone VALUES (1, 'N');\nINSERT INTO mysql.time_zone_transition_type VALUES (1, 0, 0, 0, 'UTC');\n")
	for _, zone := range b.zones {
		fmt.Fprintf(&sql, "INSERT INTO mysql.time_zone_name VALUES (%s, 1);\n", literal(zone))
	}
	return sql.String()
}
