package machine

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"os/user"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/activate/keeper"
	"github.com/isonomia-mesh/isonomia/internal/net/unixnet"
	"github.com/isonomia-mesh/isonomia/node/monitor/doctor"
)

// FindAgent finds the agent process that listens on socket, or else holds the lock file, as an agent that is still joining does.
func FindAgent(socket, lock string) (p doctor.Process) {
	if c, err := net.DialUnix("unix", nil, &net.UnixAddr{Name: socket}); err == nil {
		defer c.Close()
		p.Runs = true
		if peer, err := unixnet.PeerOf(c); err == nil {
			p.PID = peer.PID
			peer.Close()
		}
	} else {
		p.PID = lockHolderPID(lock)
		p.Runs = p.PID != 0
	}
	if line, err := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", p.PID)); err == nil {
		p.Args = strings.Split(strings.TrimSuffix(string(line), "\x00"), "\x00")
		p.WorkDir, _ = os.Readlink(fmt.Sprintf("/proc/%d/cwd", p.PID))
	}
	return p
}

// lockHolderPID returns the pid in a lock file if that process has the file open. Trying the lock could fail an agent's start.
func lockHolderPID(lock string) int {
	text, _ := os.ReadFile(lock)
	pid, _ := strconv.Atoi(strings.TrimSpace(string(text)))
	want, _ := os.Stat(lock)
	open, _ := filepath.Glob(fmt.Sprintf("/proc/%d/fd/*", pid))
	for _, fd := range open {
		if info, err := os.Stat(fd); err == nil && os.SameFile(info, want) {
			return pid
		}
	}
	return 0
}

// AskKeeper returns the status of the keeper (process supervisor) of the data directory dir. It never starts a keeper.
func AskKeeper(ctx context.Context, dir string) doctor.Keeper {
	ctx, cancel := context.WithTimeout(ctx, doctor.Timeout)
	defer cancel()
	k, err := keeper.Connect(ctx, dir)
	if errors.Is(err, keeper.ErrNotRunning) || errors.Is(err, fs.ErrNotExist) {
		return doctor.Keeper{}
	} else if err != nil {
		return doctor.Keeper{Err: err}
	}
	defer k.Close()
	_, err = k.List(ctx)
	return doctor.Keeper{Runs: true, PID: k.PID(), Err: err}
}

// OtherOwner returns the owner of a file, in the form in which sudo takes a user. It returns "" if that is the current user, or there is no file.
func OtherOwner(path string) string {
	var st unix.Stat_t
	if unix.Stat(path, &st) != nil || int(st.Uid) == os.Geteuid() {
		return ""
	}
	id := strconv.Itoa(int(st.Uid))
	if u, err := user.LookupId(id); err == nil {
		return u.Username
	}
	return "#" + id
}

// Firewall returns the name of the installed program that manages the firewall, or "".
func Firewall() string {
	programs := []string{"/usr/sbin/ufw", "/usr/bin/firewall-cmd"}
	if i := slices.IndexFunc(programs, Exists); i >= 0 {
		return filepath.Base(programs[i])
	}
	return ""
}

// HasUnit reports whether systemd has a unit for the agent.
func HasUnit() bool {
	return Exists("/etc/systemd/system/isonomia.service") || Exists("/usr/lib/systemd/system/isonomia.service")
}

// Exists reports whether this user sees a file at path.
func Exists(path string) bool { return unix.Access(path, unix.F_OK) == nil }
