package process

import (
	"cmp"
	"fmt"
	"os"
	"os/user"
	"strconv"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/keeper"
)

// identity is the user that an instance runs as.
type identity struct {
	name string
	home string
	user *keeper.User // nil: as the agent
}

// identify resolves the spec's user for an agent that runs as this process does.
func identify(in activate.Instance) (identity, error) { return identifyFor(in, os.Geteuid()) }

// identifyFor resolves the spec's user for an agent with the given uid. A root agent needs a user or a uid, so that nothing runs as root
// because a field was forgotten. Other agents ignore the uid, which the leader allocates without knowing whether the agent is root.
func identifyFor(in activate.Instance, agent int) (identity, error) {
	s := in.Spec
	id := identity{name: in.Service, home: in.StateDir}
	uid, gid := s.UID, s.GID
	if s.User != "" {
		u, err := user.Lookup(s.User)
		if err != nil {
			return identity{}, fmt.Errorf("find user %q: %w", s.User, err)
		}
		id.name, id.home = u.Username, cmp.Or(u.HomeDir, in.StateDir)
		if uid, err = strconv.Atoi(u.Uid); err != nil {
			return identity{}, fmt.Errorf("find user %q: uid %q", s.User, u.Uid)
		}
		if gid, err = strconv.Atoi(u.Gid); err != nil {
			return identity{}, fmt.Errorf("find user %q: gid %q", s.User, u.Gid)
		}
	}
	if agent != 0 {
		if s.User != "" && uid != agent {
			return identity{}, fmt.Errorf("run as user %q: only an agent that runs as root can switch users", s.User)
		}
		return id, nil
	}
	if s.User == "" && (uid <= 0 || gid <= 0) {
		return identity{}, fmt.Errorf("run %q: the service has no user, and no uid and gid of its own (to run it as root, set user = \"root\")", in.Service)
	}
	id.user = &keeper.User{UID: uint32(uid), GID: uint32(gid)}
	for _, g := range s.Groups {
		if g < 0 {
			return identity{}, fmt.Errorf("run %q: group %d", in.Service, g)
		}
		id.user.Groups = append(id.user.Groups, uint32(g))
	}
	return id, nil
}
