package process

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"

	accounts "github.com/moby/sys/user"
	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/keeper"
	"github.com/isonomia-mesh/isonomia/activate/oci"
	"github.com/isonomia-mesh/isonomia/activate/runner"
)

// Account is a user account as a service sees it. In a container, the ids are those inside the container.
type Account struct {
	keeper.User
	Home      string
	contained bool
}

// ErrMachineUser is returned when a command asks to run as a user of the node instead of the service's own user.
var ErrMachineUser = errors.New("the service does not run in a container, so any other user would be a user of the node itself")

// FindAccount resolves "USER[:GROUP]" in the current /etc/passwd and /etc/group of process pid, because entry points add and renumber users. With pid
// 0 it reads the node's files. It returns nil if a process outside a container already has that user.
func FindAccount(name string, pid int, mayBeRoot bool) (*Account, error) {
	root := "/"
	if pid != 0 {
		root = filepath.Join(procDir(pid), "root")
	}
	passwd := cmp.Or(readFileInRoot(root, "etc/passwd"), "root:x:0:0::/:\n")
	_, contained := oci.BundleOf(pid)
	defaults, ids := accounts.ExecUser{Home: "/"}, oci.IDs
	if !contained {
		defaults.Gid, ids = nogroupGID, math.MaxInt32
	}
	found, err := accounts.GetExecUser(name, &defaults, strings.NewReader(passwd), strings.NewReader(readFileInRoot(root, "etc/group")))
	if err != nil {
		return nil, fmt.Errorf("%w; specify a user from the service's /etc/passwd, or a numeric user id", err)
	}
	user, inRange := userWithinIDLimit(ids, found)
	if !inRange {
		return nil, fmt.Errorf("user %.80q has an id above %d", name, ids-1)
	}
	a := &Account{user, cmp.Or(found.Home, "/"), contained}
	if contained {
		return a, nil
	}
	if own, err := credentialOf(procDir(pid)); err == nil && own.Uid == a.UID && (own.Gid == a.GID || !strings.Contains(name, ":")) {
		return nil, nil
	}
	if !mayBeRoot || os.Geteuid() != 0 {
		return nil, ErrMachineUser
	}
	return a, nil
}

// userWithinIDLimit returns the user with its own groups and the additional ones. inRange is false if any id reaches limit.
func userWithinIDLimit(limit int, found *accounts.ExecUser, more ...int) (user keeper.User, inRange bool) {
	groups := slices.Concat([]int{found.Gid}, found.Sgids, more)
	slices.Sort(groups)
	if max(found.Uid, slices.Max(groups)) >= limit || min(found.Uid, groups[0]) < 0 {
		return user, false
	}
	user = keeper.User{UID: uint32(found.Uid), GID: uint32(found.Gid)}
	for _, g := range slices.Compact(groups) {
		user.Groups = append(user.Groups, uint32(g))
	}
	return user, true
}

// nogroupGID is the group of a numeric user id that has no account on the machine.
const nogroupGID = 65534

func procDir(pid int) string { return filepath.Join("/proc", strconv.Itoa(pid)) }

// readFileInRoot reads a regular, world-readable file below a root directory that a service controls. It returns "" on any error.
func readFileInRoot(root, name string) string {
	dir, err := os.Open(root)
	if err != nil {
		return ""
	}
	defer dir.Close()
	fd, err := unix.Openat2(int(dir.Fd()), name, &unix.OpenHow{Flags: unix.O_PATH | unix.O_CLOEXEC, Resolve: unix.RESOLVE_IN_ROOT | unix.RESOLVE_NO_MAGICLINKS})
	if err != nil {
		return ""
	}
	defer unix.Close(fd)
	var st unix.Stat_t
	if unix.Fstat(fd, &st) != nil || st.Mode&unix.S_IFMT != unix.S_IFREG || st.Mode&unix.S_IROTH == 0 {
		return ""
	}
	f, err := os.Open(fmt.Sprintf("/proc/self/fd/%d", fd))
	if err != nil {
		return ""
	}
	defer f.Close()
	text, _ := io.ReadAll(io.LimitReader(f, min(st.Size, maxAccounts)))
	return string(text)
}

func (a *Account) credential() *syscall.Credential {
	return &syscall.Credential{Uid: a.UID, Gid: a.GID, Groups: a.Groups}
}

// credential returns the user and groups for a command that runs next to a process which is not in a container.
func (b Beside) credential(proc string) (*syscall.Credential, error) {
	own, err := credentialOf(proc)
	switch {
	case err != nil || b.As == nil:
		return own, err
	case b.As.contained: // the container has just exited, and its root user must not become the machine's root
		return nil, activate.ErrNotRunning
	}
	return b.As.credential(), nil
}

// credentialWithoutProcess returns the user for a command of a service that has no process. Nil means the agent's user.
func (b Beside) credentialWithoutProcess(c runner.Command) *syscall.Credential {
	switch {
	case b.As != nil:
		return b.As.credential()
	case c.User != nil:
		return &syscall.Credential{Uid: c.User.UID, Gid: c.User.GID}
	}
	return nil
}
