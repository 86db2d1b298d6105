package rights

import (
	"path"
	"slices"
	"strings"
)

// Account is an entry of a machine's /etc/passwd.
type Account struct {
	Name, Home, Shell string
	UID, GID          int
}

// Linux distributions give human users the ids from firstHumanUID upwards, except for the id of the user nobody.
const (
	firstHumanUID = 1000
	nobodyUID     = 65534
)

// IsLogin reports whether the account has a login shell or belongs to a human user. Anyone who can write such an account's files gains its rights,
// which often include sudo. An account in root's group counts too, because it may use the agent's socket.
func (a Account) IsLogin() bool {
	hasShell := !slices.Contains([]string{"nologin", "false", "true", "sync", "shutdown", "halt"}, path.Base(a.Shell))
	return hasShell || a.GID == 0 || a.UID >= firstHumanUID && a.UID != nobodyUID
}

// IsExposedBy reports whether mounting the path would expose a login account: it contains the home directory, or is in a dotfile such as .ssh.
func (a Account) IsExposedBy(name string) bool {
	home := path.Clean(a.Home)
	if !a.IsLogin() || !path.IsAbs(home) || home == "/" {
		return false
	}
	return IsWithin(home, name) || strings.HasPrefix(path.Clean(name), home+"/.")
}
