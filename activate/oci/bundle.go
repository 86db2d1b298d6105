package oci

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"

	"github.com/opencontainers/runtime-spec/specs-go"

	"github.com/isonomia-mesh/isonomia/activate/confine"
	"github.com/isonomia-mesh/isonomia/internal/linux/ownthread"
)

// bundlesDir is on a tmpfs, because a container's configuration contains its environment, including secrets.
const bundlesDir = "/run/isonomia-containers"

// The names of the files and directories inside an OCI bundle directory.
const (
	configFile        = "config.json"
	runtimeLink       = "runtime"
	cgroupLink        = "cgroup"
	userNamespaceLink = "userns"
	stageDir          = "stage"
	stateDir          = "state"
	logFile           = "log"
	pidFile           = "pid"
	consoleFile       = "console"

	containerID = "container" // the container id can be constant, because each container has its own runtime state directory
)

// Bundle is the OCI bundle directory of one start of a container. It is named after the start's cgroup v2.
type Bundle struct{ Cgroup string }

func keeperBundlesDir(root string) string { return filepath.Join(bundlesDir, filepath.Base(root)) }

func (b Bundle) path(name string) string {
	return filepath.Join(keeperBundlesDir(filepath.Dir(b.Cgroup)), filepath.Base(b.Cgroup), name)
}

// BundleOf returns the bundle of the container in which a process runs.
func BundleOf(pid int) (b Bundle, ok bool) {
	group, err := confine.Of(strconv.Itoa(pid))
	if b.Cgroup = group; err == nil {
		_, err = os.Stat(b.path(configFile))
	}
	return b, err == nil
}

// Remove removes the bundle directory. The OCI runtime keeps no state elsewhere.
func (b Bundle) Remove() error { return os.RemoveAll(b.path("")) }

// Make writes the bundle, and returns the mount namespace in which the runtime must run. version1 has the start's cgroup v1 directories.
func (b Bundle) Make(c Config, root confine.Root, owners confine.Owners, version1 map[string]string) (view *os.File, err error) {
	if err := b.makeDirectory(c.Runtime); err != nil {
		return nil, err
	}
	root.Binds = slices.Clone(root.Binds)
	if c.Options.Init {
		program, err := findInit()
		if err != nil {
			return nil, err
		}
		root.Binds = append(root.Binds, confine.Bind{From: program, At: initPath, ReadOnly: true})
	}
	if c.Options.HostNetwork { // only the owner of a network namespace may mount sysfs
		root.Binds = append(root.Binds, confine.Bind{From: "/sys", At: "/sys", ReadOnly: true})
	}
	mounts := []specs.Mount{kernelFSMount("cgroup2", cgroupMount, "ro")} // programs read their cgroup limits to size their caches and threads
	for controller, dir := range version1 {
		mounts[0] = kernelFSMount("tmpfs", cgroupMount, "mode=755", "size=4k")
		root.Binds = append(root.Binds, confine.Bind{From: dir, At: filepath.Join(cgroupMount, controller), ReadOnly: true})
	}
	var staged confine.Staged
	_, group := splitCgroupPath(b.Cgroup)
	err = ownthread.Run(func() (err error) {
		if staged, err = root.Stage(b.path(stageDir), owners); err != nil {
			return err
		}
		for _, m := range staged.Binds {
			mounts = append(mounts, bindMount(m.From, m.At))
		}
		devices, err := c.createDeviceMounts(b.path(stageDir))
		if err != nil {
			return err
		}
		if err := b.writeConfig(c, staged.Root, append(mounts, devices...)); err != nil {
			return err
		}
		if err := hideCgroupV1Mounts(b.Cgroup); err != nil {
			return err
		}
		if err := keepAgentCgroupJoinable(group); err != nil {
			return err
		}
		view, err = os.Open("/proc/thread-self/ns/mnt")
		return err
	})
	if err != nil {
		return nil, err
	}
	if err := os.Mkdir(staged.Root, 0o700); err != nil { // runc exec changes to this directory, outside the container's mount namespace
		view.Close()
		return nil, err
	}
	return view, nil
}

func (b Bundle) makeDirectory(runtime string) error {
	installed, err := Installed()
	if err != nil {
		return err
	}
	if !slices.Contains(installed, runtime) {
		runtime = installed[0]
	}
	if err := b.MakeEmpty(); err != nil {
		return err
	}
	return os.Symlink(runtime, b.path(runtimeLink))
}

// MakeEmpty writes a bundle without a container. That is enough for the launcher shell to kill the control group when this process dies.
func (b Bundle) MakeEmpty() error {
	if err := b.Remove(); err != nil {
		return err
	}
	if err := os.MkdirAll(b.path(stageDir), 0o711); err != nil {
		return err
	}
	// The runtime traverses these directories as the container's root user, so set their mode regardless of the umask.
	for dir := b.path(stageDir); dir != filepath.Dir(bundlesDir); dir = filepath.Dir(dir) {
		if err := os.Chmod(dir, 0o711); err != nil {
			return err
		}
	}
	return os.Symlink(b.Cgroup, b.path(cgroupLink))
}

// writeConfig must run in the mount namespace in which root and mounts are staged.
func (b Bundle) writeConfig(c Config, root string, mounts []specs.Mount) error {
	// Use a symlink, because runc takes any path below /proc/PID for the user namespace of that process, and compares its id maps with ours.
	if err := os.Symlink(c.UserNamespace, b.path(userNamespaceLink)); err != nil {
		return err
	}
	c.UserNamespace = b.path(userNamespaceLink)
	_, cgroup := splitCgroupPath(b.Cgroup)
	spec, err := c.buildRuntimeSpec(root, cgroup, mounts)
	if err != nil {
		return err
	}
	if err := resolveMountPointSymlinks(spec); err != nil {
		return err
	}
	spec.Process.OOMScoreAdj = new(max(confine.Score(), c.Score)) // the agent's own oom_score_adj may be lower, so that the kernel kills services first
	text, err := json.Marshal(spec)
	if err != nil {
		return err
	}
	return os.WriteFile(b.path(configFile), text, 0o600)
}

// runtimeCommand returns a command line for the OCI runtime that created the container, even if another has been installed since.
func (b Bundle) runtimeCommand(log string, args ...string) []string {
	runtime, _ := os.Readlink(b.path(runtimeLink))
	return slices.Concat([]string{runtime, "--root", b.path(stateDir), "--log", log, "--log-format", "json"}, args, []string{containerID})
}

type runtimeError string

func (e runtimeError) Error() string { return string(e) }

// lastErrorInRuntimeLog returns the last error in a log of the runtime, or nil.
func lastErrorInRuntimeLog(log string) (err error) {
	text, _ := os.ReadFile(log)
	for line := range bytes.Lines(text) {
		var entry struct{ Level, Msg string }
		if json.Unmarshal(line, &entry) == nil && entry.Level == "error" {
			err = runtimeError(fmt.Sprintf("%.1000s", entry.Msg))
		}
	}
	return err
}

func readNumberFile(path string) (int, error) {
	text, err := os.ReadFile(path)
	if err != nil {
		return 0, err
	}
	return strconv.Atoi(string(bytes.TrimSpace(text)))
}
