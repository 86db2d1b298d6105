package postgresql

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/isonomia-mesh/isonomia/activate/modules/pgserver/pglocal"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// role is a role that a database needs. Roles belong to the server, so pg_dump omits them.
type role struct {
	Name       string       `json:"name"`
	Login      bool         `json:"login"`
	Alone      bool         `json:"alone,omitempty"` // the role has NOINHERIT
	Limit      string       `json:"limit,omitempty"`
	Until      string       `json:"until,omitempty"`
	Password   string       `json:"password,omitempty"` // the password's hash
	In         []string     `json:"in,omitempty"`       // the group names in the quoted form that releases up to 85000fe wrote; see Groups
	Groups     []membership `json:"groups,omitempty"`
	Attributes []string     `json:"attributes,omitempty"`
	Settings   []setting    `json:"settings,omitempty"` // the role's settings for all databases
	Comment    string       `json:"comment,omitempty"`
	Stub       bool         `json:"stub,omitempty"` // the role only has to exist: a group without rights in this database, or the server's first superuser
}

type membership struct {
	Group     string `json:"group"`
	Admin     bool   `json:"admin,omitempty"`
	NoInherit bool   `json:"no_inherit,omitempty"`
	NoSet     bool   `json:"no_set,omitempty"`
}

const (
	superuser = "SUPERUSER"
	// membershipOptionsVersion is the version from which a membership has the options INHERIT and SET.
	membershipOptionsVersion = 16
	maxRoleName              = 63
)

// Restoring a snapshot grants no role attribute or membership that would give a role control of the whole server.
var (
	restoredRoleAttributes = []string{"BYPASSRLS", "CREATEDB"}
	neverGrantedRoles      = []string{"pg_execute_server_program", "pg_read_server_files", "pg_write_server_files"}
)

// rolesQuery lists the roles that own or may do something in the database, their members, and their groups. A service's
// login counts only if somebody has changed it.
const rolesQuery = `WITH RECURSIVE me AS (SELECT oid, regexp_replace(datname, '[.](stopped|loading)$', '') || '` + types.LoginMark + `' AS logins FROM pg_database WHERE datname = current_database()),
needed (oid) AS (
	SELECT refobjid FROM pg_shdepend, me WHERE refclassid = 'pg_authid'::regclass AND (dbid = me.oid OR dbid = 0 AND classid = 'pg_database'::regclass AND objid = me.oid)
	UNION SELECT setrole FROM pg_db_role_setting, me WHERE setdatabase = me.oid
	UNION SELECT roleid FROM pg_auth_members, me WHERE pg_get_userbyid(member) = left(logins, -1) || '` + ownerEnd + `' AND pg_get_userbyid(roleid) NOT LIKE 'pg\_%'
	UNION SELECT member FROM pg_auth_members m JOIN needed n ON m.roleid = n.oid JOIN pg_roles r ON r.oid = member, me
		WHERE NOT starts_with(rolname, logins) OR cardinality(rolconfig) > 1 OR rolconnlimit >= 0),
named (oid) AS (TABLE needed UNION SELECT 10::oid UNION SELECT roleid FROM pg_auth_members JOIN named n ON member = n.oid JOIN pg_roles r ON r.oid = member WHERE NOT rolsuper)
SELECT json_build_array('role', jsonb_build_object('name', rolname, 'stub', stub, 'login', rolcanlogin AND NOT stub, 'alone', NOT rolinherit, 'limit', rolconnlimit::text,
	'until', rolvaliduntil::text, 'password', CASE WHEN NOT stub AND NOT starts_with(rolname, logins) THEN rolpassword END, 'comment', shobj_description(a.oid, 'pg_authid'),
	'attributes', array_remove(ARRAY[CASE WHEN rolsuper THEN 'SUPERUSER' END, CASE WHEN rolcreaterole THEN 'CREATEROLE' END, CASE WHEN rolreplication THEN 'REPLICATION' END,
		CASE WHEN rolbypassrls THEN 'BYPASSRLS' END, CASE WHEN rolcreatedb THEN 'CREATEDB' END], NULL),
	'settings', ARRAY(SELECT jsonb_build_object('name', split_part(c, '=', 1), 'value', substr(c, strpos(c, '=') + 1)) FROM pg_db_role_setting, unnest(setconfig) c
		WHERE setrole = a.oid AND setdatabase = 0 AND NOT stub),
	'in', ARRAY(SELECT DISTINCT pg_get_userbyid(roleid) FROM pg_auth_members WHERE member = a.oid AND roleid IN (TABLE needed) AND NOT rolsuper ORDER BY 1),
	'groups', ARRAY(SELECT jsonb_build_object('group', pg_get_userbyid(roleid), 'admin', bool_or(admin_option),
		'no_inherit', NOT coalesce(bool_or((j->>'inherit_option')::bool), rolinherit), 'no_set', NOT bool_or((j->>'set_option')::bool))
		FROM pg_auth_members m, to_jsonb(m) j WHERE member = a.oid AND NOT rolsuper GROUP BY roleid ORDER BY pg_get_userbyid(roleid)))::text,
	rolname = session_user, NOT stub AND EXISTS (SELECT FROM pg_shdepend WHERE refobjid = a.oid AND classid IN ('pg_tablespace'::regclass, to_regclass('pg_parameter_acl'))))
	FROM pg_authid a, me, LATERAL (SELECT a.oid NOT IN (TABLE needed)) s (stub) WHERE a.oid IN (TABLE named) AND rolname NOT LIKE 'pg\_%' ORDER BY rolname;
`

func (r role) hasAttribute(attribute string) bool { return slices.Contains(r.Attributes, attribute) }

func (r role) memberships() (all []membership) {
	if r.Groups != nil {
		return r.Groups
	}
	for _, group := range splitNames(strings.Join(r.In, ",")) {
		all = append(all, membership{Group: group, NoInherit: r.Alone})
	}
	return all
}

// roleByName returns the role of a name; the zero role if the database needs none.
func (d *description) roleByName(name string) role {
	if at := slices.IndexFunc(d.Roles, func(r role) bool { return r.Name == name }); at >= 0 {
		return d.Roles[at]
	}
	return role{}
}

// rightsNotRestored names the rights of a role that restoring a snapshot does not grant.
func (d *description) rightsNotRestored(r role) (rights []string) {
	for _, a := range r.Attributes {
		if !r.Stub && !slices.Contains(restoredRoleAttributes, a) {
			rights = append(rights, a)
		}
	}
	for _, m := range r.Groups {
		if g := d.roleByName(m.Group); slices.Contains(neverGrantedRoles, m.Group) || g.hasAttribute(superuser) || g.Stub && g.hasAttribute("CREATEROLE") {
			rights = append(rights, fmt.Sprintf("the rights of %q", m.Group))
		}
	}
	return rights
}

type serverRole struct {
	super                bool
	usedByThisService    bool // this service's databases use the role, or one of its groups
	usedByOtherDatabases bool // other databases use the role, or one of its groups
	powerful             bool // the role or one of its groups has a special attribute or a predefined role
	expires              bool
	bypasses             bool     // the role has BYPASSRLS
	settings             []string // the role's settings, as NAME=VALUE
}

// isUsedOutsideService reports whether a change of the role may affect other databases than this service's.
func (r serverRole) isUsedOutsideService() bool {
	return r.super || r.usedByOtherDatabases || r.powerful && !r.usedByThisService
}

type serverRoles struct {
	major int
	has   map[string]serverRole
}

const serverRolesQuery = `WITH RECURSIVE tagged (oid, tag) AS (
	SELECT refobjid, CASE WHEN datname IN (%s) THEN 'ours' ELSE 'theirs' END FROM pg_shdepend
		JOIN pg_database d ON d.oid = CASE WHEN classid = 'pg_database'::regclass THEN objid ELSE dbid END WHERE refclassid = 'pg_authid'::regclass
	UNION SELECT roleid, CASE WHEN rolname = %s THEN 'ours' ELSE 'theirs' END FROM pg_auth_members JOIN pg_roles r ON r.oid = member WHERE rolname LIKE '%%` + ownerEnd + `'
	UNION SELECT oid, 'powerful' FROM pg_roles WHERE rolsuper OR rolcreaterole OR rolcreatedb OR rolreplication OR rolbypassrls OR rolname LIKE 'pg\_%%'
	UNION SELECT member, tag FROM pg_auth_members JOIN tagged t ON t.oid = roleid)
SELECT json_build_array(rolname, rolsuper, (oid, 'ours') IN (TABLE tagged), (oid, 'theirs') IN (TABLE tagged), (oid, 'powerful') IN (TABLE tagged), rolvaliduntil IS NOT NULL,
	coalesce(array_to_string(rolconfig, E'\n'), ''), current_setting('server_version_num')::int / 10000, rolbypassrls) FROM pg_roles;`

func (c component) queryServerRoles(ctx context.Context) (serverRoles, error) {
	own := []string{literal(c.name + loading)}
	for end := range c.there {
		own = append(own, literal(c.name+end))
	}
	rows, err := c.ask(ctx, fmt.Sprintf(serverRolesQuery, strings.Join(own, ", "), literal(c.ownerRole())))
	all := serverRoles{has: map[string]serverRole{}}
	for _, r := range rows {
		is := func(i int) bool { return r.Text(i) == "true" }
		all.has[r.Text(0)] = serverRole{super: is(1), usedByThisService: is(2), usedByOtherDatabases: is(3), powerful: is(4), expires: is(5), bypasses: is(8), settings: strings.Split(r.Text(6), "\n")}
		all.major = pglocal.Major(r.Text(7))
	}
	return all, err
}

func (c component) ownerRole() string { return c.name + ownerEnd }

// managesRoleLogin reports whether the role is one of the module's own, whose login the module controls.
func (c component) managesRoleLogin(role string) bool {
	return role == types.UsersRole(c.name) || role == c.ownerRole() || strings.HasPrefix(role, c.name+types.LoginMark)
}

// beginRoleChangesSQL begins a transaction that waits for the role changes of other restores, which may need the same roles.
const beginRoleChangesSQL = "BEGIN; SET LOCAL client_min_messages = error; DO $$ BEGIN PERFORM pg_advisory_xact_lock(hashtext('isonomia.roles')); END $$;\n"

// syncRolesSQL returns a transaction that creates the roles of d that the server lacks. With update, it also changes the existing roles that no other
// database uses to match d.
func (c component) syncRolesSQL(d *description, on serverRoles, update bool) string {
	var create, alter, grant strings.Builder
	for _, r := range d.Roles {
		is, exists := on.has[r.Name]
		updated := exists && update && !r.Stub && (c.managesRoleLogin(r.Name) || !is.isUsedOutsideService() && !isGuest(r.Name))
		if !exists {
			create.WriteString(made(r.Name))
		}
		if updated {
			create.WriteString(r.resetExtraRightsSQL(is))
		}
		if !exists || updated {
			alter.WriteString(r.defineRoleSQL(!c.managesRoleLogin(r.Name)))
		}
		for _, m := range r.memberships() {
			group, old := on.has[m.Group]
			switch {
			case is.super, group.super, slices.Contains(neverGrantedRoles, m.Group):
			case r.Name == c.ownerRole() && group.isUsedOutsideService(): // the owner's views need the group, although here it may be another role with the same name
				if m.Admin = false; !group.powerful {
					grant.WriteString(m.grantSQL(r.Name, on.major))
				}
			case exists && old && !updated && (!update || group.isUsedOutsideService()):
			default:
				grant.WriteString(m.grantSQL(r.Name, on.major))
			}
		}
	}
	return beginRoleChangesSQL + create.String() + alter.String() + grant.String() + "COMMIT;\n"
}

// resetExtraRightsSQL returns statements that remove from an existing role whatever the snapshot's role r does not have.
func (r role) resetExtraRightsSQL(is serverRole) string {
	kept := []string{"''"}
	for _, m := range r.Groups {
		kept = append(kept, literal(m.Group))
	}
	s := fmt.Sprintf(`ALTER ROLE %s RESET ALL;
SELECT format('REVOKE %%s FROM %%s CASCADE', roleid::regrole, member::regrole) FROM pg_auth_members WHERE pg_get_userbyid(member) = %s AND pg_get_userbyid(roleid) NOT IN (%s) \gexec
`, identifier(r.Name), literal(r.Name), strings.Join(kept, ", "))
	if is.expires && r.Until == "" {
		s += fmt.Sprintf("ALTER ROLE %s VALID UNTIL 'infinity';\n", identifier(r.Name))
	}
	return s
}

// defineRoleSQL returns statements that give a role its attributes, settings and comment.
func (r role) defineRoleSQL(withLogin bool) string {
	flag := func(name string, on bool) string {
		if on {
			return " " + name
		}
		return " NO" + name
	}
	who := "ROLE " + identifier(r.Name)
	s := "ALTER " + who + flag("INHERIT", !r.Alone)
	for _, a := range restoredRoleAttributes {
		s += flag(a, r.hasAttribute(a))
	}
	if n, err := strconv.Atoi(r.Limit); err == nil {
		s += fmt.Sprintf(" CONNECTION LIMIT %d", n)
	}
	if r.Until != "" {
		s += " VALID UNTIL " + literal(r.Until)
	}
	if withLogin {
		s += flag("LOGIN", r.Login) + " PASSWORD " + literal(r.Password) // an empty password means none
	}
	s += fmt.Sprintf(";\nCOMMENT ON %s IS %s;\n", who, literal(r.Comment))
	for _, set := range r.Settings {
		s += set.alter(who)
	}
	return s
}

func (m membership) grantSQL(to string, major int) string {
	s := fmt.Sprintf("GRANT %s TO %s", identifier(m.Group), identifier(to))
	switch {
	case major >= membershipOptionsVersion:
		s += fmt.Sprintf(" WITH ADMIN %v, INHERIT %v, SET %v", m.Admin, !m.NoInherit, !m.NoSet)
	case m.Admin:
		s += " WITH ADMIN OPTION"
	}
	return s + ";\n"
}

// perDatabaseRoleSettingsSQL returns statements that give roles which other databases also use their settings in this database only.
func (c component) perDatabaseRoleSettingsSQL(d *description, on serverRoles, database string) (statements string) {
	for _, r := range d.Roles {
		is := on.has[r.Name]
		if !is.isUsedOutsideService() || is.super || c.managesRoleLogin(r.Name) {
			continue
		}
		for _, s := range r.Settings {
			overridden := slices.ContainsFunc(d.Settings, func(o setting) bool { return o.Role == r.Name && o.Name == s.Name })
			if !overridden && !slices.Contains(is.settings, s.Name+"="+s.Value) {
				statements += s.alter(fmt.Sprintf("ROLE %s IN DATABASE %s", identifier(r.Name), identifier(database)))
			}
		}
	}
	return statements
}
