package postgresql

import (
	"cmp"
	"fmt"
	"regexp"
	"strings"
)

// mender rewrites those statements of a dump that can fail, or change rows, although the source was in order.
type mender struct {
	of       *description
	versions map[string]string // of the extensions that this server has in the source's version
	imported bool              // the administrator runs none of its text
	// omit and salvage say what the load may go without, as in activate.Payload.
	omit, salvage bool

	encoding string // of the dump
	owner    string // of the current entry
	// lenient says that an extension's objects may differ from the source's, so grants on missing ones are skipped.
	lenient bool
	last    strings.Builder // for the administrator, after all else
	again   secondTry
	omitted omissions
}

var (
	setEncoding     = regexp.MustCompile(`^SET client_encoding = '(_+)';`)
	createExtension = regexp.MustCompile(`^(CREATE EXTENSION IF NOT EXISTS (\S+) WITH SCHEMA (\S+));\s*$`)
	grantOnMember   = regexp.MustCompile(`^(GRANT|REVOKE) [^;]* ON (FUNCTION|PROCEDURE|TABLE|SEQUENCE) [^;]*;\s*$`)
	foreignKey      = regexp.MustCompile(`^(ALTER TABLE ONLY (\S+\.\S+)\n    ADD CONSTRAINT (\S+) FOREIGN KEY [^;]*);\n$`)
	unchecked       = regexp.MustCompile(` NOT (VALID|ENFORCED)\b`)
	eventTrigger    = regexp.MustCompile(`^(CREATE|ALTER|COMMENT ON) EVENT TRIGGER `)
	superuserOwns   = regexp.MustCompile(`^ALTER (?:EVENT TRIGGER|FOREIGN DATA WRAPPER|PUBLICATION|SUBSCRIPTION) \S+ OWNER TO (\S+);\n$`)
)

func (m *mender) mend(s dumpStatement) string {
	if s.bare == "" {
		return s.text
	}
	if h := heading.FindStringSubmatch(s.text); h != nil {
		m.owner = h[2]
	}
	if f := s.find(setEncoding); f != nil {
		m.encoding = f[1]
	}
	if f := s.find(createExtension); f != nil {
		if version, ok := m.versions[unquote(f[2])]; ok && !m.imported {
			return f[1] + " VERSION " + literal(version) + ";\n"
		}
		m.lenient = true
	}
	if f := s.find(foreignKey); f != nil && !unchecked.MatchString(s.bare) {
		fmt.Fprintf(&m.last, markValid, "to_regclass("+m.text(f[2])+")", m.text(f[3]))
		return m.salvaged(s, f[1]+" NOT VALID;\n")
	}
	if text, ok := m.mendPartitionedKey(s); ok {
		return text
	}
	switch {
	case m.lenient && grantOnMember.MatchString(s.bare):
		return unless("undefined_function OR undefined_table OR undefined_column OR insufficient_privilege", "EXECUTE "+m.text(s.text))
	case refreshes.MatchString(s.bare):
		return m.refresh(s)
	case m.imported, constraining.MatchString(s.bare):
		return m.salvaged(s, s.text)
	}
	return m.administrative(s)
}

// markValid gives a foreign key the source's flag. Rows that were written with triggers off may violate it there, too.
const markValid = `WITH RECURSIVE k (id) AS (SELECT oid FROM pg_constraint WHERE conrelid IN (%s) AND conname = (parse_ident(%s))[1] AND contype = 'f'
	UNION SELECT oid FROM pg_constraint JOIN k ON conparentid = id) UPDATE pg_constraint SET convalidated = true WHERE oid = ANY (ARRAY(TABLE k));
`

// administrative mends statements about the objects that only superusers make.
func (m *mender) administrative(s dumpStatement) string {
	owned, late := s.find(superuserOwns), eventTrigger.MatchString(s.bare)
	if owned == nil && !late {
		return s.text
	}
	text := m.execute(s.text)
	if owned != nil {
		text = m.whileSuperuser(unquote(owned[1]), s)
	}
	if late { // else the rest of the load would fire it
		m.last.WriteString(text)
		return ""
	}
	return text
}

// refresh computes a materialized view as in a session of the source: with its policies and its own settings.
func (m *mender) refresh(s dumpStatement) string {
	text := "SET row_security = on;\n"
	for _, set := range m.of.Settings {
		if set.Role == "" && (strings.Contains(set.Name, ".") || set.Name == "TimeZone") {
			text += unless("insufficient_privilege", fmt.Sprintf("PERFORM pg_catalog.set_config(%s, %s, false)", encoded(set.Name, "UTF8"), encoded(set.Value, "UTF8")))
		}
	}
	compute := s.text
	if !m.imported && !isGuest(m.owner) && m.of.role(m.owner).can(superuser) {
		compute = m.whileSuperuser(m.owner, s)
	}
	if m.omit {
		compute = m.optional("the rows of materialized view "+s.find(refreshes)[1], compute)
	}
	return text + compute
}

// execute returns a statement of the dump for a session of any encoding.
func (m *mender) execute(text string) string {
	return "DO $$ BEGIN EXECUTE " + m.text(text) + "; END $$;\n"
}

// whileSuperuser runs a statement that needs a role to be a superuser. No other session sees it as one.
func (m *mender) whileSuperuser(role string, s dumpStatement) string {
	return fmt.Sprintf(`DO $$ DECLARE who text := %s; lent bool := NOT rolsuper FROM pg_catalog.pg_roles WHERE rolname = who; BEGIN
	IF lent THEN EXECUTE pg_catalog.format('ALTER ROLE %%I SUPERUSER', who); END IF;
	EXECUTE %s;
	IF lent THEN EXECUTE pg_catalog.format('ALTER ROLE %%I NOSUPERUSER', who); END IF; END $$;
`, m.text(role), m.text(s.text))
}

// unless returns a statement that runs one of PL/pgSQL, and ignores the errors of these conditions.
func unless(conditions, action string) string {
	return fmt.Sprintf("DO $$ BEGIN %s; EXCEPTION WHEN %s THEN NULL; END $$;\n", action, conditions)
}

// text returns an expression for a piece of the dump.
func (m *mender) text(s string) string { return encoded(s, cmp.Or(m.encoding, "UTF8")) }

// encoded returns an expression for a text that means the same in a session of any encoding, and inside any quotes.
func encoded(s, encoding string) string {
	return fmt.Sprintf("pg_catalog.convert_from(pg_catalog.decode('%x', 'hex'), pg_catalog.encode(pg_catalog.decode('%x', 'hex'), 'escape'))", s, encoding)
}
