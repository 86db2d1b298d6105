package keeper

import (
	"errors"
	"os"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/activate/confine"
)

// op returns the operation in if the spec has an image, nix if it has closures, and plain otherwise.
func (s *Spec) op(plain, in, nix string) string {
	if len(s.Closures) > 0 {
		return nix
	}
	if s.Root != nil {
		return in
	}
	return plain
}

// rootOf makes the root directory of a start that has an image; nil: it has none.
func (k *keeper) rootOf(spec Spec) (*os.File, error) {
	if spec.Root == nil {
		return nil, nil
	}
	if !k.views || spec.User == nil {
		return nil, errors.New("run an image: the agent must run as root and be allowed to mount")
	}
	user, owner := confine.User{UID: spec.User.UID, GID: spec.User.GID}, (*os.File)(nil)
	if user.UID != 0 {
		var err error
		if owner, err = k.children.asRoot(user); err != nil {
			k.log.Info("the files of an image stay root's", "id", spec.ID, "reason", err)
		} else {
			defer owner.Close()
		}
	}
	root := *spec.Root
	root.Dir = spec.Dir
	root.Keep = append([]string{k.home.dir}, root.Keep...)
	return root.Make(owner, user)
}

// errSeen ends a process that was needed for a moment only.
var errSeen = errors.New("it has done its part")

// asRoot returns a user namespace in which u is user 0. Only a new process can create one, so asRoot forks this program
// and kills it at once. Root is mapped too, because perhaps only root may execute this program.
func (c *children) asRoot(u confine.User) (ns *os.File, err error) {
	ids := func(id uint32) []syscall.SysProcIDMap {
		return []syscall.SysProcIDMap{{ContainerID: 0, HostID: int(id), Size: 1}, {ContainerID: 1, HostID: 0, Size: 1}}
	}
	attr := &syscall.ProcAttr{Dir: "/", Sys: &syscall.SysProcAttr{Cloneflags: unix.CLONE_NEWUSER, UidMappings: ids(u.UID), GidMappings: ids(u.GID),
		Pdeathsig: syscall.SIGKILL}}
	_, _, failed := c.fork("/proc/self/exe", []string{"isonomia"}, attr, -1, func(pid int) error {
		if ns, err = os.Open(procPath(pid, "ns/user")); err != nil {
			return err
		}
		return errSeen
	})
	if !errors.Is(failed, errSeen) {
		return nil, failed
	}
	return ns, nil
}
