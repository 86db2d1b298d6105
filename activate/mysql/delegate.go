package mysql

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/isonomia-mesh/isonomia/model/types"
)

// The right to create accounts is also the right to change everybody's. So a package does not get it, and the
// administrator runs those of its statements that manage accounts of this database. The text only selects what gets that
// help: a statement that is not recognised runs as it is, with the owner's rights.

// syntax compiles a pattern for the bare text of a piece. A space is one or more, and ~ any number.
func syntax(pattern string) *regexp.Regexp {
	const name = "(?:[\\w$]+|'_*'|\"_*\"|`_*`)"
	return regexp.MustCompile(strings.NewReplacer(" ", " +", "~", " *", "<name>", name, "<host>", `(?:[\w$.]+|`+name+")").Replace(pattern))
}

var (
	managesAccounts = syntax(`^~(?:(?:(?:CREATE|CREATE OR REPLACE|ALTER|DROP|RENAME) (?:USER|ROLE)|GRANT|REVOKE|SET DEFAULT ROLE\b[^;\\=]*\b(?:FOR|TO))\b[^;\\=]*|` +
		`SET PASSWORD FOR <name>(?:@<host>)?~=~(?:PASSWORD~\(~<name>~\)|<name>)|FLUSH (?:LOCAL |NO_WRITE_TO_BINLOG )?PRIVILEGES)~$`)
	namesCaller    = syntax(`\b(CURRENT_USER|CURRENT_ROLE|USER~\()|^~\w+ PROXY ON\b`)
	createsAccount = syntax(`^~CREATE (USER|ROLE)\b`)
	changesAccount = syntax(`\b(IDENTIFIED|REQUIRE|MAX_\w+ \d+)\b`)
	grantsRole     = syntax(`\bDEFAULT ROLE\b`)
	grantsOn       = syntax(`^~(?:GRANT|REVOKE)\b.*?\bON\b`)
	grantTarget    = syntax(`^~(?:(?:TABLE|FUNCTION|PROCEDURE) )?(?:(<name>|\*)~\.~)?(?:<name>|\*)~\b(TO|FROM)\b`)
	grantsUsage    = syntax(`^~GRANT USAGE ON~\*\.\*`)
	grantOption    = syntax(`\bGRANT OPTION\b`)
	wordOrComma    = syntax(`<name>|,`)

	namesDefiner = syntax(`^~(?:CREATE|ALTER) (?:OR REPLACE )?(?:ALGORITHM~=~\w+ )?DEFINER~=~((<name>)(?:~@(<host>)|\(\))?)`)
	altersView   = syntax(`^~ALTER (?:ALGORITHM~=~\w+ )?()(?:SQL SECURITY \w+ )?VIEW\b`)
)

// delegable reports whether a statement only manages accounts and their rights on database. It returns the names of the
// users and roles that it changes or hands out, which must be that database's own.
func (p piece) delegable(database string) (changed []string, ok bool) {
	if p.conditional || !managesAccounts.MatchString(p.bare) || namesCaller.MatchString(p.bare) {
		return nil, false
	}
	if createsAccount.MatchString(p.bare) && !grantsRole.MatchString(p.bare) {
		return slices.DeleteFunc(p.users(0), func(user string) bool { return !isModuleAccount(user) }), true
	}
	on := len(grantsOn.FindString(p.bare))
	if on == 0 {
		return p.users(0), true
	}
	at := grantTarget.FindStringSubmatchIndex(p.bare[on:])
	switch {
	case at == nil:
		return nil, false
	case grantsUsage.MatchString(p.bare) && !grantOption.MatchString(p.bare):
	case at[2] >= 0 && strings.NewReplacer(`\_`, "_", `\%`, "%").Replace(unquoted(p.text[on+at[2]:on+at[3]])) != database:
		return nil, false
	}
	if grantees := on + at[4]; changesAccount.MatchString(p.bare[grantees:]) {
		changed = p.users(grantees)
	}
	return changed, true
}

// users returns the words, from an offset on, that stand where a user or role can.
func (p piece) users(from int) (all []string) {
	last := ""
	for _, at := range wordOrComma.FindAllStringIndex(p.bare[from:], -1) {
		if slices.Contains([]string{"USER", "ROLE", "EXISTS", "GRANT", "REVOKE", "TO", "FROM", "FOR", ","}, last) {
			all = append(all, unquoted(p.text[from+at[0]:from+at[1]]))
		}
		last = p.bare[from+at[0] : from+at[1]]
	}
	return all
}

// withoutComments returns a statement as delegable saw it.
func (p piece) withoutComments() string {
	text := []byte(p.text)
	for i := range text {
		if p.bare[i] == ' ' {
			text[i] = ' '
		}
	}
	return string(text)
}

func isModuleAccount(user string) bool {
	return strings.Contains(user, types.LoginMark) || strings.Contains(user, helperMark) || strings.HasSuffix(user, ownerEnd) || strings.HasSuffix(user, types.UsersRole(""))
}

// databaseGrants is a table of each User with rights in a Db.
const databaseGrants = "(SELECT User, Db FROM mysql.db UNION SELECT User, Db FROM mysql.tables_priv UNION SELECT User, Db FROM mysql.procs_priv) g"

// census is the accounts of a server, as one database sees them.
type census struct {
	database string
	exists   map[string]bool // by account
	outside  map[string]bool // by user or role: it has rights beyond the database
}

// isOwn reports whether a change of a user or role, with any host, concerns no other database.
func (c census) isOwn(user string) bool {
	plainName := user != "" && user == strings.TrimSpace(user) && !strings.Contains(user, `\`) && !strings.EqualFold(user, "PUBLIC")
	return plainName && !c.outside[user] && (!isModuleAccount(user) || untrusted(c.database, user))
}

func (s server) census(ctx context.Context, database string) (census, error) {
	rows, err := s.ask(ctx, fmt.Sprintf(`SELECT JSON_ARRAY('exists', User, Host) FROM mysql.user;
SELECT JSON_ARRAY('outside', User) FROM mysql.user WHERE 'Y' IN (Select_priv, Insert_priv, Update_priv, Delete_priv, Create_priv, Drop_priv, Alter_priv, Execute_priv, File_priv, Super_priv, Create_user_priv)
	OR HEX(CONCAT('''', User, '''@''', Host, '''')) IN (SELECT HEX(GRANTEE) FROM information_schema.USER_PRIVILEGES WHERE PRIVILEGE_TYPE <> 'USAGE');
SELECT JSON_ARRAY('outside', User) FROM %s WHERE SUBSTRING_INDEX(%s, '.', 1) <> %s;
SELECT JSON_ARRAY('member', User, Role) FROM %s;`, databaseGrants, plain("Db"), literal(database), roleMembers))
	c := census{database, map[string]bool{}, map[string]bool{}}
	for known := -1; known < len(c.outside); { // until all members of members are found
		known = len(c.outside)
		for _, r := range rows {
			if kind := r.Text(0); kind == "exists" {
				c.exists[account(r.Text(1), r.Text(2))] = true
			} else if kind == "outside" || c.outside[r.Text(2)] {
				c.outside[r.Text(1)] = true
			}
		}
	}
	return c, err
}
