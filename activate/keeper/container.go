package keeper

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/activate/confine"
	"github.com/isonomia-mesh/isonomia/activate/net/hosts"
	"github.com/isonomia-mesh/isonomia/activate/oci"
)

// Container holds the settings that a container needs in addition to Spec.Root and Spec.Launch. See activate/oci/DESIGN.md.
type Container struct {
	Hostname string `json:"hostname"`
	// User is the user that runs the program inside the container. Outside the container, its ids are those of Spec.User.
	User User `json:"user"`
	// Runtime is the path of the OCI runtime to use. If empty, the first installed runtime is used.
	Runtime string `json:"runtime,omitempty"`
	// AllowedDevices are the node's devices that a privileged container gets. DisksAndMemory also permits disk and memory devices.
	AllowedDevices []string `json:"allowed_devices,omitempty"`
	DisksAndMemory bool     `json:"disks_and_memory,omitempty"`
}

// ErrContainer says that a container could not be set up. Its program has not run.
var ErrContainer = errors.New("cannot make the container")

// Errors of TryContainer.
var (
	ErrNoRuntime    = oci.ErrNoRuntime
	ErrRuntimeFails = oci.ErrRuntimeFails
	ErrUndecided    = oci.ErrUndecided
)

// ContainerRuntime returns the name of the first installed OCI runtime, or an error if this machine obviously cannot run containers. Unlike
// TryContainer, it runs no test.
func ContainerRuntime() (string, error) {
	installed, err := oci.Installed()
	if err != nil {
		return "", err
	}
	return filepath.Base(installed[0]), nil
}

// TryContainer returns the name of the first OCI runtime that can run a test container with its files in dir, or "". The error explains why the
// earlier runtimes failed. A success is cached until the installed runtimes change.
func TryContainer(ctx context.Context, dir string) (runtime string, err error) {
	choice := oci.Choose(ctx, dir)
	_, runtime = filepath.Split(choice.Runtime)
	return runtime, choice.Err
}

// forkContainer starts a container on behalf of forkInto. The container's PID 1 becomes the keeper's child, and the instance's main process.
func (k *keeper) forkContainer(in *instance, stdout, stderr *os.File) (<-chan syscall.WaitStatus, error) {
	if !in.group.HoldsFamily() {
		return nil, fmt.Errorf("%w: the keeper process cannot use cgroup v2", ErrContainer)
	}
	defer in.group.Born()
	exit, err := k.runContainer(in, stdout, stderr)
	if err != nil {
		killAll(in.family, clearPatience)
		return nil, fmt.Errorf("%w: %w", ErrContainer, err)
	}
	return exit, nil
}

func (k *keeper) runContainer(in *instance, stdout, stderr *os.File) (_ <-chan syscall.WaitStatus, err error) {
	config, spaces, err := k.namespacesFor(in)
	if err != nil {
		return nil, err
	}
	defer spaces.Close()
	config.Score = k.budget.oomScoreForNewStart()
	devices := oci.DeviceRights{Allowed: in.spec.Container.AllowedDevices, DisksAndMemory: in.spec.Container.DisksAndMemory}
	if config.Devices, err = devices.Find(config.Options); err != nil {
		return nil, err
	}
	if err := cmp.Or(k.connectContainerNetwork(in, spaces.Net), stdout.Chmod(0o666), stderr.Chmod(0o666)); err != nil { // every user of the container must be able to open /dev/stdout
		return nil, err
	}
	group, version1 := in.group.Dirs()
	launch := oci.Launch{Cgroup: group, Stdout: stdout, Stderr: stderr}
	if launch.Launcher, err = k.ensureLauncher(); err != nil {
		return nil, err
	}
	if launch.View, err = launch.Make(config, *in.spec.Root, spaces.Owners, version1); err != nil {
		return nil, err
	}
	defer launch.View.Close()
	return k.startContainer(in, launch)
}

// namespacesFor gives a container its user ids and namespaces: new ones, or those of the owner of its network.
func (k *keeper) namespacesFor(in *instance) (config oci.Config, spaces oci.Namespaces, err error) {
	if in.spec.Launch.Container.NetworkOf != "" {
		return k.joinNetworkOwnerNamespaces(in)
	}
	if in.spec.IDBase, err = k.ranges.Take(in.spec.User.UID, 0); err != nil {
		return config, spaces, err
	}
	config = in.spec.containerConfig()
	spaces, err = config.MakeNamespaces(k.children.namespaces)
	return config, spaces, err
}

// startContainer has the OCI runtime create the container, finishes the container's setup, and then lets its program run.
func (k *keeper) startContainer(in *instance, launch oci.Launch) (<-chan syscall.WaitStatus, error) {
	pid, terminal, err := launch.Create(in.spec.Launch.Container.TTY)
	if terminal != nil {
		in.out.ends[0].Close()
		in.out.ends[0] = terminal
	}
	if err != nil {
		return nil, err
	}
	exit := k.children.foster(pid)
	if in.pid = pid; exit == nil {
		return nil, errors.New("the container's first process has exited")
	}
	if err := in.group.Admit(pid, nil); err != nil {
		return nil, err
	}
	if err := k.writeContainerHostsFile(in); err != nil {
		in.out.say("cannot update %s, so the names of other services may not resolve: %v", hosts.Path, err)
	}
	if err := in.copyNetworkOwnerResolvConf(); err != nil {
		return nil, err
	}
	if status, _ := os.ReadFile(procPath(pid, "status")); bytes.Contains(status, []byte("NoNewPrivs:\t1")) && !in.spec.Launch.Container.NoNewPrivileges {
		in.out.say("set-uid programs have no effect in containers until the node's keeper process is restarted, for example by a reboot")
	}
	err = launch.Start()
	in.started = time.Now()
	return exit, err
}

func (k *keeper) writeContainerHostsFile(in *instance) error {
	var ns unix.Stat_t
	if err := unix.Stat(procPath(in.pid, "ns/mnt"), &ns); err != nil || !k.needsHostsFile(in.spec) {
		return err
	}
	in.spec.Namespace = confine.Namespace(ns.Ino)
	give, err := k.prepareHostsFile(in.spec)
	return errors.Join(err, in.spec.Namespace.Run([]int{in.pid}, give))
}

func (k *keeper) removeContainer(in *instance) {
	if in.spec.Root == nil || in.group == nil || !in.group.HoldsFamily() {
		return
	}
	if in.spec.IDBase != 0 {
		k.disconnectContainerNetwork(in)
		k.ranges.Release(in.spec.IDBase)
	}
	group, _ := in.group.Dirs()
	if err := (oci.Bundle{Cgroup: group}).Remove(); err != nil {
		k.log.Warn("cannot clean up after a container that has exited", "id", in.spec.ID, "error", err)
	}
}

func (s Spec) containerConfig() oci.Config {
	inside := s.Container.User
	c := oci.Config{Runtime: s.Container.Runtime, Options: s.Launch.Container, Hostname: s.Container.Hostname, Argv: s.Argv, Env: s.Env, Dir: s.Dir, Umask: 0o022, Groups: inside.Groups,
		UIDs: oci.Mapping{Main: inside.UID, Service: s.User.UID, Base: s.IDBase},
		GIDs: oci.Mapping{Main: inside.GID, Service: s.User.GID, Base: s.IDBase}}
	if s.Limits.NoCore { // confine.Group.Admit disables core dumps only for PID 1, but health checks and exec commands also hold the secrets
		c.Options.Ulimits = "core 1 1\n" + c.Options.Ulimits
	}
	if mask := s.umask(); mask >= 0 {
		c.Umask = uint32(mask)
	}
	return c
}
