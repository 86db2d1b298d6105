package keeper

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/activate/confine"
	"github.com/isonomia-mesh/isonomia/internal/linux/feature"
)

// rootOf makes the root directory of a start that has an image; nil: it has none.
func (k *keeper) rootOf(spec Spec) (*os.File, error) {
	if spec.Root == nil {
		return nil, nil
	}
	if !k.views || spec.User == nil {
		return nil, errors.New("run an image: the agent must run as root and be allowed to mount file systems")
	}
	user, owner := confine.User{UID: spec.User.UID, GID: spec.User.GID}, (*os.File)(nil)
	if user.UID != 0 {
		var err error
		if owner, err = k.children.asRoot(user); feature.IsTransient(err) {
			return nil, fmt.Errorf("map the files of an image to the service's user: %w", err)
		} else if err != nil {
			k.log.Info("cannot map the files of an image to the service's user, so they remain owned by root", "id", spec.ID, "reason", err)
		} else {
			defer owner.Close()
		}
	}
	binds, err := k.children.idMapSharedVolumes(spec.Root.Binds, user)
	for _, b := range binds {
		defer b.IDs.Close()
	}
	if err != nil {
		return nil, err
	}
	root := *spec.Root
	root.Dir, root.Binds = spec.Dir, binds
	root.Keep = append([]string{k.home.dir}, root.Keep...)
	return root.Make(owner, user)
}

// errSeen ends a process that was needed for a moment only.
var errSeen = errors.New("it has done its part")

// asRoot returns a user namespace in which u is user 0. Root is mapped too, because perhaps only root may execute this program.
func (c *children) asRoot(u confine.User) (*os.File, error) {
	ids := func(id uint32) []syscall.SysProcIDMap {
		return []syscall.SysProcIDMap{{ContainerID: 0, HostID: int(id), Size: 1}, {ContainerID: 1, HostID: 0, Size: 1}}
	}
	ns, _, err := c.namespaces(ids(u.UID), ids(u.GID), false)
	return ns, err
}

// namespaces returns a new user namespace, and with network a network namespace that it owns. Only a new process can create
// them, so it forks this program and kills it at once.
func (c *children) namespaces(uids, gids []syscall.SysProcIDMap, network bool) (user, net *os.File, err error) {
	sys := &syscall.SysProcAttr{Cloneflags: unix.CLONE_NEWUSER, UidMappings: uids, GidMappings: gids, GidMappingsEnableSetgroups: true, Pdeathsig: syscall.SIGKILL}
	if network {
		sys.Cloneflags |= unix.CLONE_NEWNET
	}
	_, _, err = c.fork("/proc/self/exe", []string{"isonomia"}, &syscall.ProcAttr{Dir: "/", Sys: sys}, -1, func(pid int) (err error) {
		if user, err = os.Open(procPath(pid, "ns/user")); err == nil && network {
			net, err = os.Open(procPath(pid, "ns/net"))
		}
		return cmp.Or(err, errSeen)
	})
	if !errors.Is(err, errSeen) {
		user.Close()
		return nil, nil, cmp.Or(feature.NamespaceError(err), fmt.Errorf("the helper process that creates the namespaces was killed: %w", feature.ErrTransient))
	}
	return user, net, nil
}
