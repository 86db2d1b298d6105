package postgresql

import (
	"encoding/json"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/isonomia-mesh/isonomia/activate/modules/dbserver"
)

// description is the properties of a database, as opposed to its contents: creation options, settings, grants and
// roles. pg_dump omits them, or restores them only under the database's original name.
type description struct {
	Server     string    `json:"server"` // its major version
	Encoding   string    `json:"encoding"`
	Collate    string    `json:"collate"`
	CType      string    `json:"ctype"`
	Provider   string    `json:"provider,omitempty"` // of the locale: c, i (ICU) or b (built in)
	Locale     string    `json:"locale,omitempty"`   // the provider's
	Rules      string    `json:"rules,omitempty"`
	Tablespace string    `json:"tablespace"`
	Owner      string    `json:"owner"`
	Limit      string    `json:"limit"` // of connections
	Template   bool      `json:"template,omitempty"`
	Comment    string    `json:"comment,omitempty"`
	Public     bool      `json:"public"` // there is a schema of that name
	Settings   []setting `json:"settings,omitempty"`
	Grants     []grant   `json:"grants,omitempty"`
	Roles      []role    `json:"roles,omitempty"`  // that own or may do something in it, and their members
	Places     []place   `json:"places,omitempty"` // relations in other tablespaces

	Extensions []extension `json:"extensions,omitempty"`
	// WholeRoles says that Roles have their attributes, settings and groups. Releases up to 85000fe omitted them.
	WholeRoles bool `json:"whole_roles,omitempty"`

	administrator string   // who read it from the server
	left          []string // what a dump omits, apart from the rights of roles
	raw           bool     // it was read from a raw dump
	rowSecurity   bool     // which has tables with that
}

type setting struct {
	Role  string `json:"role,omitempty"`
	Name  string `json:"name"`
	Value string `json:"value"`
}

type grant struct {
	To        string `json:"to,omitempty"` // "": everybody
	Privilege string `json:"privilege"`
	Option    bool   `json:"option,omitempty"`
}

type place struct {
	Kind       string `json:"kind"`
	Schema     string `json:"schema"`
	Name       string `json:"name"`
	Tablespace string `json:"tablespace"`
}

const properties = `SELECT json_build_array('database', current_setting('server_version_num')::int / 10000, pg_encoding_to_char(encoding), datcollate, datctype, coalesce(j->>'datlocprovider', 'c'),
	coalesce(j->>'datlocale', j->>'daticulocale', ''), coalesce(j->>'daticurules', ''), spcname, pg_get_userbyid(datdba), datconnlimit, datistemplate,
	coalesce(shobj_description(d.oid, 'pg_database'), ''), EXISTS (SELECT FROM pg_namespace WHERE nspname = 'public'))
	FROM pg_database d JOIN pg_tablespace t ON t.oid = dattablespace, to_jsonb(d) j WHERE datname = current_database();
SELECT json_build_array('setting', coalesce(rolname, ''), split_part(c, '=', 1), substr(c, strpos(c, '=') + 1)) FROM pg_db_role_setting LEFT JOIN pg_roles r ON r.oid = setrole, unnest(setconfig) WITH ORDINALITY u (c, n)
	WHERE setdatabase = (SELECT oid FROM pg_database WHERE datname = current_database()) AND c NOT LIKE 'isonomia.%' ORDER BY rolname NULLS FIRST, n;
SELECT DISTINCT json_build_array('grant', coalesce(rolname, ''), privilege_type, is_grantable)::text FROM pg_database, aclexplode(coalesce(datacl, acldefault('d', datdba)))
	LEFT JOIN pg_roles r ON r.oid = grantee WHERE datname = current_database() ORDER BY 1;
` + rolesQuery + `SELECT json_build_array('extension', extname, extversion, pg_get_userbyid(extowner)) FROM pg_extension WHERE extname <> 'plpgsql' ORDER BY extname;
SELECT json_build_array('left', what) FROM (SELECT format('replication slot "%s"', slot_name) FROM pg_replication_slots WHERE database = current_database() AND NOT temporary
	UNION SELECT 'prepared transactions' FROM pg_prepared_xacts WHERE database = current_database()
	UNION SELECT format('the progress of subscription "%s" (it is restored disabled)', subname) FROM pg_subscription JOIN pg_database d ON d.oid = subdbid
		WHERE subenabled AND datname = current_database()) l (what) ORDER BY what;
SELECT json_build_array('place', relkind, nspname, relname, spcname) FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace JOIN pg_tablespace t ON t.oid = reltablespace
	WHERE relkind IN ('r', 'p', 'm', 'i', 'I') AND ` + users + ` ORDER BY nspname, relname;
`

// add stores one row of the answer to the query properties.
func (d *description) add(row dbserver.Row) error {
	switch row.Text(0) {
	case "database":
		d.Server, d.Encoding, d.Collate, d.CType, d.Provider, d.Locale, d.Rules = row.Text(1), row.Text(2), row.Text(3), row.Text(4), row.Text(5), row.Text(6), row.Text(7)
		d.Tablespace, d.Owner, d.Limit, d.Template, d.Comment, d.Public = row.Text(8), row.Text(9), row.Text(10), row.Text(11) == "true", row.Text(12), row.Text(13) == "true"
	case "setting":
		d.Settings = append(d.Settings, setting{row.Text(1), row.Text(2), row.Text(3)})
	case "grant":
		d.Grants = append(d.Grants, grant{row.Text(1), row.Text(2), row.Text(3) == "true"})
	case "role":
		return d.addRole(row)
	case "extension":
		d.Extensions = append(d.Extensions, extension{row.Text(1), row.Text(2), row.Text(3)})
	case "left":
		d.left = append(d.left, row.Text(1))
	case "place":
		d.Places = append(d.Places, place{row.Text(1), row.Text(2), row.Text(3), row.Text(4)})
	}
	return nil
}

func (d *description) addRole(row dbserver.Row) error {
	var r role
	if err := json.Unmarshal([]byte(row.Text(1)), &r); err != nil {
		return fmt.Errorf("read a role: %w", err)
	}
	d.Roles, d.WholeRoles = append(d.Roles, r), true
	if row.Text(2) == "true" {
		d.administrator = r.Name
	} else if row.Text(3) == "true" {
		d.left = append(d.left, fmt.Sprintf("the grants of role %q on tablespaces and parameters", r.Name))
	}
	return nil
}

// leftOut returns the value of Payload.Left.
func (d *description) leftOut() []string {
	left := slices.Clone(d.left)
	for _, r := range d.Roles {
		if rights := d.rightsNotRestored(r); len(rights) > 0 && r.Name != d.administrator {
			left = append(left, fmt.Sprintf("%s for role %q (rights over the whole server)", strings.Join(rights, " and "), r.Name))
		}
	}
	return left
}

func (d *description) write(path string) error {
	b, err := json.MarshalIndent(d, "", "\t")
	if err != nil {
		return err
	}
	return os.WriteFile(path, append(b, '\n'), 0o600)
}

// digest returns a hash of the properties that must be equal on every server.
func (d *description) digest() string {
	same := *d
	same.Server, same.Tablespace, same.Roles, same.Places = "", "", nil, nil
	same.Extensions, same.WholeRoles = nil, false
	b, _ := json.Marshal(same) // cannot fail
	return dbserver.Digest(map[string]string{"": string(b)})
}

// providersSince is the version from which a database has a locale provider.
const providersSince = 15

// create returns the options of CREATE DATABASE. tablespaces and major are the server's.
func (d *description) create(tablespaces []string, major int) string {
	var b strings.Builder
	option := func(name, value string) {
		if value != "" {
			fmt.Fprintf(&b, " %s %s", name, literal(value))
		}
	}
	option("ENCODING", d.Encoding)
	option("LC_COLLATE", d.Collate)
	option("LC_CTYPE", d.CType)
	switch d.Provider {
	case "c":
		if major >= providersSince { // the server's default may be another
			b.WriteString(" LOCALE_PROVIDER libc")
		}
	case "i":
		b.WriteString(" LOCALE_PROVIDER icu")
		option("ICU_LOCALE", d.Locale)
		option("ICU_RULES", d.Rules)
	case "b":
		b.WriteString(" LOCALE_PROVIDER builtin")
		option("BUILTIN_LOCALE", d.Locale)
	}
	if d.Tablespace != "pg_default" && slices.Contains(tablespaces, d.Tablespace) {
		fmt.Fprintf(&b, " TABLESPACE %s", identifier(d.Tablespace))
	}
	return b.String()
}

// move returns statements that move relations of these kinds to their original tablespaces, if the server has them.
func (d *description) move(tablespaces []string, kinds string) string {
	var b strings.Builder
	for _, p := range d.Places {
		if !strings.Contains(kinds, p.Kind) || !slices.Contains(tablespaces, p.Tablespace) {
			continue
		}
		what := map[string]string{"m": "MATERIALIZED VIEW", "i": "INDEX", "I": "INDEX"}[p.Kind]
		if what == "" {
			what = "TABLE"
		}
		fmt.Fprintf(&b, "ALTER %s IF EXISTS %s.%s SET TABLESPACE %s;\n", what, identifier(p.Schema), identifier(p.Name), identifier(p.Tablespace))
	}
	return b.String()
}

// lists are the settings whose value is a list of names: quoted as one text it would be one name.
var lists = []string{"local_preload_libraries", "search_path", "session_preload_libraries", "shared_preload_libraries", "temp_tablespaces", "unix_socket_directories"}

// scope returns what ALTER takes for a setting in a database.
func (s setting) scope(database string) string {
	if s.Role == "" {
		return "DATABASE " + identifier(database)
	}
	return fmt.Sprintf("ROLE %s IN DATABASE %s", identifier(s.Role), identifier(database))
}

func (s setting) alter(scope string) string {
	parts, values := strings.Split(s.Name, "."), []string{s.Value}
	if names := splitNames(s.Value); len(names) > 0 && slices.Contains(lists, s.Name) {
		values = names
	}
	for i := range parts {
		parts[i] = identifier(parts[i])
	}
	for i := range values {
		values[i] = literal(values[i])
	}
	return fmt.Sprintf("ALTER %s SET %s = %s;\n", scope, strings.Join(parts, "."), strings.Join(values, ", "))
}

// apply returns statements that give the database called name its settings, comment, owner and grants.
func (d *description) apply(name string) string {
	var b strings.Builder
	on := identifier(name)
	for _, s := range d.Settings {
		if s.Name == "search_path" { // keeps its spelling, which the facts cover
			fmt.Fprintf(&b, "BEGIN; SELECT json_build_array(set_config('search_path', %s, true)); ALTER %s SET search_path FROM CURRENT; COMMIT;\n", literal(s.Value), s.scope(name))
		} else {
			b.WriteString(s.alter(s.scope(name)))
		}
	}
	fmt.Fprintf(&b, "COMMENT ON DATABASE %s IS %s;\nREVOKE ALL ON DATABASE %[1]s FROM PUBLIC, %[3]s;\nALTER DATABASE %[1]s OWNER TO %[3]s;\nREVOKE ALL ON DATABASE %[1]s FROM %[3]s;\n",
		on, literal(d.Comment), identifier(d.Owner))
	for _, g := range d.Grants {
		to, option := "PUBLIC", ""
		if g.To != "" {
			to = identifier(g.To)
		}
		if g.Option {
			option = " WITH GRANT OPTION"
		}
		fmt.Fprintf(&b, "GRANT %s ON DATABASE %s TO %s%s;\n", privilege(g.Privilege), on, to, option)
	}
	fmt.Fprintf(&b, "ALTER DATABASE %s IS_TEMPLATE %v;\n", on, d.Template)
	if n, err := strconv.Atoi(d.Limit); err == nil && n >= 0 {
		fmt.Fprintf(&b, "ALTER DATABASE %s CONNECTION LIMIT %d;\n", on, n)
	}
	return b.String()
}

// privilege reduces s to its capital letters, so that it is safe in a statement.
func privilege(s string) string {
	return strings.Map(func(r rune) rune {
		if r >= 'A' && r <= 'Z' {
			return r
		}
		return -1
	}, s)
}
