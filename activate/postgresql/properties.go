package postgresql

import (
	"encoding/json"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/isonomia-mesh/isonomia/activate/dbserver"
	"github.com/isonomia-mesh/isonomia/model/types"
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

type role struct {
	Name     string   `json:"name"`
	Login    bool     `json:"login"`
	Alone    bool     `json:"alone,omitempty"` // does not inherit
	Limit    string   `json:"limit,omitempty"`
	Until    string   `json:"until,omitempty"`
	Password string   `json:"password,omitempty"` // its digest
	In       []string `json:"in,omitempty"`       // roles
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
SELECT json_build_array('setting', coalesce(rolname, ''), split_part(c, '=', 1), substr(c, strpos(c, '=') + 1)) FROM pg_db_role_setting LEFT JOIN pg_roles r ON r.oid = setrole, unnest(setconfig) c
	WHERE setdatabase = (SELECT oid FROM pg_database WHERE datname = current_database()) AND c NOT LIKE 'isonomia.%' ORDER BY 1::text;
SELECT DISTINCT json_build_array('grant', coalesce(rolname, ''), privilege_type, is_grantable)::text FROM pg_database, aclexplode(coalesce(datacl, acldefault('d', datdba)))
	LEFT JOIN pg_roles r ON r.oid = grantee WHERE datname = current_database() ORDER BY 1;
WITH RECURSIVE me AS (SELECT oid FROM pg_database WHERE datname = current_database()), needed (oid) AS (
	SELECT refobjid FROM pg_shdepend, me WHERE refclassid = 'pg_authid'::regclass AND (dbid = me.oid OR dbid = 0 AND classid = 'pg_database'::regclass AND objid = me.oid)
	UNION SELECT setrole FROM pg_db_role_setting, me WHERE setdatabase = me.oid
	UNION SELECT member FROM pg_auth_members m JOIN needed n ON m.roleid = n.oid JOIN pg_roles r ON r.oid = member
		WHERE NOT starts_with(r.rolname, regexp_replace(current_database(), '[.](stopped|loading)$', '') || '` + types.LoginMark + `'))
	SELECT json_build_array('role', rolname, rolcanlogin, NOT rolinherit, rolconnlimit, coalesce(rolvaliduntil::text, ''), coalesce(rolpassword, ''),
		(SELECT coalesce(string_agg(quote_ident(g.rolname), ',' ORDER BY g.rolname), '') FROM pg_auth_members m JOIN pg_roles g ON g.oid = m.roleid WHERE m.member = a.oid AND g.oid IN (SELECT oid FROM needed)))
	FROM pg_authid a WHERE oid IN (SELECT oid FROM needed) AND rolname NOT LIKE 'pg\_%' ORDER BY rolname;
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
		r := role{Name: row.Text(1), Login: row.Text(2) == "true", Alone: row.Text(3) == "true", Limit: row.Text(4), Until: row.Text(5), Password: row.Text(6)}
		if in := row.Text(7); in != "" {
			r.In = strings.Split(in, ",")
		}
		d.Roles = append(d.Roles, r)
	case "place":
		d.Places = append(d.Places, place{row.Text(1), row.Text(2), row.Text(3), row.Text(4)})
	}
	return nil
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
	b, _ := json.Marshal(same) // cannot fail
	return dbserver.Digest(map[string]string{"": string(b)})
}

// create returns the options of CREATE DATABASE. tablespaces are the server's.
func (d *description) create(tablespaces []string) string {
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
		fmt.Fprintf(&b, "ALTER %s %s.%s SET TABLESPACE %s;\n", what, identifier(p.Schema), identifier(p.Name), identifier(p.Tablespace))
	}
	return b.String()
}

// lists are the settings whose value is a list of names: quoted as one text it would be one name.
var lists = []string{"local_preload_libraries", "search_path", "session_preload_libraries", "shared_preload_libraries", "temp_tablespaces", "unix_socket_directories"}

// apply returns statements that give the database called name its settings, comment, owner and grants.
func (d *description) apply(name string) string {
	var b strings.Builder
	on := identifier(name)
	for _, s := range d.Settings {
		whose := "DATABASE " + on
		if s.Role != "" {
			whose = fmt.Sprintf("ROLE %s IN DATABASE %s", identifier(s.Role), on)
		}
		parts := strings.Split(s.Name, ".")
		for i := range parts {
			parts[i] = identifier(parts[i])
		}
		as := strings.Join(parts, ".")
		if slices.Contains(lists, s.Name) {
			fmt.Fprintf(&b, "BEGIN; SELECT json_build_array(set_config(%s, %s, true)); ALTER %s SET %s FROM CURRENT; COMMIT;\n", literal(s.Name), literal(s.Value), whose, as)
		} else {
			fmt.Fprintf(&b, "ALTER %s SET %s = %s;\n", whose, as, literal(s.Value))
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

// createRoles returns statements that create the roles that are not in has, with their passwords. Their rights outside
// this database are not included.
func createRoles(roles []role, has []string) string {
	var b, in strings.Builder
	for _, r := range roles {
		if slices.Contains(has, r.Name) {
			continue
		}
		fmt.Fprintf(&b, "CREATE ROLE %s", identifier(r.Name))
		if r.Login {
			b.WriteString(" LOGIN")
		}
		if r.Alone {
			b.WriteString(" NOINHERIT")
		}
		if n, err := strconv.Atoi(r.Limit); err == nil && n >= 0 {
			fmt.Fprintf(&b, " CONNECTION LIMIT %d", n)
		}
		if r.Until != "" {
			fmt.Fprintf(&b, " VALID UNTIL %s", literal(r.Until))
		}
		if r.Password != "" {
			fmt.Fprintf(&b, " PASSWORD %s", literal(r.Password))
		}
		b.WriteString(";\n")
		for _, group := range r.In {
			fmt.Fprintf(&in, "GRANT %s TO %s;\n", identifier(group), identifier(r.Name))
		}
	}
	return b.String() + in.String()
}
