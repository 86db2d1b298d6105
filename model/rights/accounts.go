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

// Distributions give people the user ids from firstPersonID upwards, except for the id of nobody.
const (
	firstPersonID = 1000
	nobodyID      = 65534
)

// IsLogin reports whether somebody can log in to the account, or whether it is a person's. Whoever can write the files of such
// an account gets its rights, which often include sudo. An account in root's group counts too, because it may use the agent's socket.
func (a Account) IsLogin() bool {
	hasShell := !slices.Contains([]string{"nologin", "false", "true", "sync", "shutdown", "halt"}, path.Base(a.Shell))
	return hasShell || a.GID == 0 || a.UID >= firstPersonID && a.UID != nobodyID
}

// IsExposedBy reports whether a path contains the account's home directory, or is part of a hidden entry in it, such as .ssh or .profile.
func (a Account) IsExposedBy(name string) bool {
	home := path.Clean(a.Home)
	if !a.IsLogin() || !path.IsAbs(home) || home == "/" {
		return false
	}
	return below(home, []string{name}) || strings.HasPrefix(path.Clean(name), home+"/.")
}
