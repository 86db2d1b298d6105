package database

import (
	"cmp"
	"fmt"
	"path"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// The passwords in a service's variables count only when its data is new, and an entry point may have generated one that nobody knows. So a temporary
// server is started with a way in of our own.

const (
	administratorName    = "isonomia_copy"
	administratorAccount = "'" + administratorName + "'@'localhost'"
	administratorDir     = "/etc/isonomia-copy"
)

// StartOptions are additions to the start of a temporary server.
type StartOptions struct {
	Args  []string
	Env   map[string]string
	Files map[string]string // by their paths in the container
}

// AdmitAdministrator returns what lets in a Session with this AdminPassword. Nobody else must be able to reach the server.
func (s Server) AdmitAdministrator(password string) StartOptions {
	takesOptions := !s.scripted && len(s.args) > 0 && EngineOf(s.args[0]) == s.Engine
	switch {
	case s.Engine == state.EnginePostgreSQL && takesOptions:
		rules := path.Join(administratorDir, "pg_hba.conf")
		return StartOptions{Args: []string{"-c", "hba_file=" + rules}, Files: map[string]string{rules: "local all all trust\nhost all all all trust\n"}}
	case s.Engine != state.EngineMySQL:
		return StartOptions{}
	}
	script := path.Join(administratorDir, "administrator.sql")
	o := StartOptions{Files: map[string]string{script: unloggedSQL + fmt.Sprintf(
		"CREATE USER IF NOT EXISTS %[1]s IDENTIFIED BY '%[2]s';\nGRANT ALL ON *.* TO %[1]s WITH GRANT OPTION;\n", administratorAccount, passingAnyPolicy(password))}}
	if takesOptions {
		o.Args = []string{"--init-file=" + script}
	} else {
		o.Env = map[string]string{"MYSQL_HOME": cmp.Or(s.env["MYSQL_HOME"], administratorDir)}
		o.Files[path.Join(administratorDir, "my.cnf")] = "[mysqld]\ninit-file=" + script + "\n"
	}
	return o
}

// passingAnyPolicy adds to a random text the kinds of characters that a plug-in may demand of a password.
func passingAnyPolicy(password string) string { return password + "-aA1" }
