package process

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	accounts "github.com/moby/sys/user"
	"github.com/opencontainers/runtime-spec/specs-go"

	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/confine"
	"github.com/isonomia-mesh/isonomia/activate/image/rootfs"
	"github.com/isonomia-mesh/isonomia/activate/image/volumes"
	"github.com/isonomia-mesh/isonomia/activate/keeper"
	"github.com/isonomia-mesh/isonomia/activate/modules/statedir"
	"github.com/isonomia-mesh/isonomia/activate/oci"
	"github.com/isonomia-mesh/isonomia/model/image"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// This file has the setup that containers need in addition to that of all images. See activate/oci/DESIGN.md.

func isContainer(in activate.Instance) bool { return in.Spec.Launch.Container.Enabled }

func usesNetworkGateway(in activate.Instance) bool { return in.Spec.Launch.Container.HasGateway() }

// needsOpenPorts reports whether an instance is ready only once its ports are open. If other containers share its network, they may serve those
// ports, and they start only after this instance is ready.
func needsOpenPorts(in activate.Instance) bool {
	return !in.Spec.Launch.Container.HasNeighbours
}

func hostnameOf(in activate.Instance) string {
	if in.Spec.Launch.Container.HostNetwork { // on the host network, the default host name is the node's name, as under Docker
		return cmp.Or(in.Spec.Launch.Container.Hostname, in.Node, in.Service)
	}
	return cmp.Or(in.Spec.Launch.Container.Hostname, in.Spec.Addresses.Hostname, in.Service)
}

func containerUser(in activate.Instance, c image.Config) (user keeper.User, home string, err error) {
	files, err := filesOf(in)
	if err != nil {
		return user, "", err
	}
	o := in.Spec.Launch.Container
	return findUser(cmp.Or(o.User, c.RunAs, c.User), strings.Fields(o.Groups), readAccounts(files, "etc/passwd"), readAccounts(files, "etc/group"))
}

// findUser resolves "USER[:GROUP]", and the additional groups in more, against the given contents of /etc/passwd and /etc/group.
func findUser(name string, more []string, passwd, group string) (user keeper.User, home string, err error) {
	if name == "root" && passwd == "" {
		name = "0"
	}
	found, err := accounts.GetExecUser(name, &accounts.ExecUser{Home: "/"}, strings.NewReader(passwd), strings.NewReader(group))
	if err != nil {
		return user, "", fmt.Errorf("%w; specify a user of the image, or a numeric user id, in the setting user", err)
	}
	added, err := accounts.GetAdditionalGroups(more, strings.NewReader(group))
	if err != nil {
		return user, "", fmt.Errorf("%w; specify groups of the image, or numeric group ids", err)
	}
	user, inRange := userWithinIDLimit(oci.IDs, found, added...)
	if !inRange {
		return user, "", fmt.Errorf("user %.80q has an id above %d, the highest id in a container; specify another one in the setting user", name, oci.IDs-1)
	}
	return user, cmp.Or(found.Home, "/"), nil
}

// addContainerSpec adds the container settings to the spec for the keeper (process supervisor), if the instance is a container.
func addContainerSpec(in activate.Instance, s keeper.Spec) (keeper.Spec, error) {
	if !isContainer(in) {
		return s, nil
	}
	if _, err := oci.Installed(); err != nil {
		return s, fmt.Errorf("run %q as a container: %w", in.Service, err)
	}
	devices := oci.DeviceRights{Allowed: in.Spec.AllowedDevices, DisksAndMemory: in.Spec.MayBeRoot}
	if _, err := devices.Find(in.Spec.Launch.Container); err != nil { // fail early, before the running instance is stopped to make way for this one
		return s, err
	}
	c, err := ImageConfig(in.Package)
	if err != nil {
		return s, err
	}
	user, _, err := containerUser(in, c)
	s.Container = &keeper.Container{Hostname: hostnameOf(in), User: user}
	s.Container.AllowedDevices, s.Container.DisksAndMemory = devices.Allowed, devices.DisksAndMemory
	s.Root.Keep = []string{in.StateDir}
	packages := maps.Clone(in.Uses)
	for _, b := range in.Spec.Launch.Binds.List() {
		if b.Listed { // the package would show private files to all users
			delete(packages, b.Package)
		}
	}
	for _, dir := range slices.Concat(fileAndSecretDirs(in), slices.Sorted(maps.Values(packages))) {
		s.Root.Binds = append(s.Root.Binds, confine.Bind{From: dir, At: dir, ReadOnly: true})
	}
	s.Root.Binds = append(s.Root.Binds, writableCopyBinds(in)...)
	s.Notify = ""
	s.Env = withoutProcessVariables(in, c, s.Env)
	return s, err
}

// withoutProcessVariables removes the variables of plain processes from a container's environment, unless the image or the model sets them.
// Programs that are also packaged for systemd would prefer STATE_DIRECTORY and CREDENTIALS_DIRECTORY to what a Compose file mounts.
func withoutProcessVariables(in activate.Instance, c image.Config, env []string) []string {
	names := []string{"USER", "LANG", "TMPDIR", "WATCHDOG_USEC", "NOTIFY_SOCKET"}
	if in.Spec.OfCompose {
		if names = append(names, "CREDENTIALS_DIRECTORY"); !hasFilesOutsideVolumes(in, c) {
			names = append(names, "STATE_DIRECTORY")
		}
	}
	env = slices.DeleteFunc(env, func(entry string) bool {
		name, _, _ := strings.Cut(entry, "=")
		return slices.Contains(names, name)
	})
	for _, name := range names {
		if value, isGiven := in.Spec.Env[name]; isGiven && name != "NOTIFY_SOCKET" {
			env = append(env, name+"="+value)
		}
	}
	slices.Sort(env)
	return env
}

// hasFilesOutsideVolumes reports whether a container has stored files directly in its data directory. Releases up to cb9a0d2 named that directory
// to every container, and a program that has used it must find its data again.
func hasFilesOutsideVolumes(in activate.Instance, c image.Config) bool {
	if _, err := unix.Getxattr(in.StateDir, onlyVolumesAttribute, nil); err == nil {
		return false
	}
	var own []string
	for _, v := range volumesOf(in, c) {
		own = append(own, cmp.Or(v.Own, image.VolumeDir(v.At)))
	}
	return volumes.HasFiles(in.StateDir, ".", own...)
}

// onlyVolumesAttribute marks a data directory that its container does not know of. Any other files in it are volumes that are mounted no more.
const onlyVolumesAttribute = "user.isonomia.only-volumes"

// markOnlyVolumes sets that attribute if a container starts without STATE_DIRECTORY in its environment.
func markOnlyVolumes(in activate.Instance, env []string) {
	isTold := slices.ContainsFunc(env, func(entry string) bool { return strings.HasPrefix(entry, "STATE_DIRECTORY=") })
	if in.Spec.OfCompose && in.Managed && !isTold {
		_ = unix.Setxattr(in.StateDir, onlyVolumesAttribute, []byte("yes"), unix.XATTR_CREATE) // without it, an abandoned volume only brings the variable back
	}
}

// chooseRuntime selects a working OCI runtime for a container if the machine has several. If none passes its test, the first is used.
func chooseRuntime(ctx context.Context, in activate.Instance, c *keeper.Container) {
	if c == nil {
		return
	}
	if installed, _ := oci.Installed(); len(installed) > 1 {
		c.Runtime = oci.Choose(ctx, workOf(in)).Runtime
	}
}

func fileAndSecretDirs(in activate.Instance) (dirs []string) {
	if len(in.Spec.Files) > 0 {
		dirs = append(dirs, in.FilesDir())
	}
	if len(in.Secrets) > 0 {
		dirs = append(dirs, in.CredentialsDir())
	}
	return dirs
}

// prepareContainerFiles gives a container a /tmp, and lets all its users read its files and secrets.
func prepareContainerFiles(in activate.Instance, files *rootfs.FS) (err error) {
	if !isContainer(in) {
		return nil
	}
	if _, missing := files.Lstat("tmp"); missing != nil {
		tmp := filepath.Join(generatedFilesLayerDir(in), "tmp")
		err = cmp.Or(os.Mkdir(tmp, 0o700), os.Chmod(tmp, fs.ModeSticky|0o777))
	}
	for _, dir := range fileAndSecretDirs(in) {
		err = errors.Join(err, makeReadableOnlyViaMount(dir))
	}
	return err
}

// makeReadableOnlyViaMount closes dir's parent to the node's users, and makes dir readable for anyone who reaches it through a mount.
func makeReadableOnlyViaMount(dir string) error {
	if err := os.Chmod(filepath.Dir(dir), 0o700); err != nil {
		return err
	}
	root, err := os.OpenRoot(dir)
	if err != nil {
		return err
	}
	defer root.Close()
	return fs.WalkDir(root.FS(), ".", func(name string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		info, err := d.Info()
		if err != nil {
			return err
		}
		reading := info.Mode() & 0o500
		return root.Chmod(name, info.Mode()|reading>>3|reading>>6)
	})
}

// convertVolumeOwners changes the file owners in volumes that were last used with the other isolation (process or container).
func convertVolumeOwners(in activate.Instance, c image.Config, files *rootfs.FS, user *keeper.User, binds []confine.Bind) error {
	for _, b := range binds {
		if !b.Volume || b.Shared { // a shared volume's owners are set by chownSharedVolume
			continue
		}
		heir, convert := *user, diskIDForProcess
		if isContainer(in) {
			main, _, err := containerUser(in, c)
			if err != nil {
				return err
			}
			heir, convert = volumeOwner(files, b.At, main), diskIDForContainer
		}
		err := statedir.Reown(b.From, func(o statedir.Owner) statedir.Owner {
			return statedir.Owner{UID: convert(o.UID, int(heir.UID)), GID: convert(o.GID, int(heir.GID))}
		})
		if err != nil {
			return fmt.Errorf("give the container's user ownership of the volume %s: %w", b.At, err)
		}
	}
	return nil
}

// volumeOwner returns the container user who should own a volume's files. If the container starts as root, it usually switches to the user who owns
// this directory in the image.
func volumeOwner(files *rootfs.FS, volume string, main keeper.User) keeper.User {
	if info, err := files.Stat(volume); err == nil && main.UID == 0 {
		if st, ok := info.Sys().(*syscall.Stat_t); ok && max(st.Uid, st.Gid) < oci.IDs {
			return keeper.User{UID: st.Uid, GID: st.Gid}
		}
	}
	return main
}

func isContainerDiskID(id int) bool { return id/oci.IDs == oci.DiskBase/oci.IDs }

// diskIDForContainer maps a user or group id to the id that a container's volume stores on disk. Low ids are the image's own.
func diskIDForContainer(id, heir int) int {
	switch {
	case isContainerDiskID(id):
		return id
	case id < oci.IDs:
		return oci.DiskBase + id
	}
	return oci.DiskBase + heir
}

// diskIDForProcess is the reverse of diskIDForContainer. Only a process that runs as root keeps several distinct owners.
func diskIDForProcess(id, heir int) int {
	switch {
	case !isContainerDiskID(id):
		return id
	case heir == 0:
		return id - oci.DiskBase
	}
	return heir
}

// runInContainer runs the command in the container whose process 1 is pid.
func (b Beside) runInContainer(ctx context.Context, container oci.Bundle, pid int) (int, error) {
	e := oci.Exec{Argv: b.Argv, Dir: b.Dir, Env: slices.Clone(b.Env), Stdin: b.Stdin, Stdout: b.Stdout, Stderr: b.Stderr, Terminal: b.Terminal != ""}
	if b.As != nil {
		e.User = &specs.User{UID: b.As.UID, GID: b.As.GID, AdditionalGids: b.As.Groups}
	}
	if e.Terminal {
		e.Env = append(e.Env, "TERM="+b.Terminal)
	}
	if err := confine.Join(pid); err != nil {
		return 0, err
	}
	code, err := container.Exec(ctx, e)
	return code, withShellExitCode(err)
}

// withShellExitCode recognises the words in which runc and crun say that they cannot execute a program.
func withShellExitCode(err error) error {
	says := func(words string) bool { return err != nil && strings.Contains(strings.ToLower(err.Error()), words) }
	switch {
	case !says("exec: ") && !says("executable"):
		return err
	case says("not found"), says("no such file"):
		return &activate.NotExecutedError{ExitCode: 127, Err: err}
	}
	return &activate.NotExecutedError{ExitCode: 126, Err: err}
}

func probeContainer(ctx context.Context, pid int, argv, env []string) error {
	// The container has its own environment, which lacks only the addresses that a restore drill adds.
	added := slices.DeleteFunc(slices.Clone(env), func(entry string) bool { return !strings.HasPrefix(entry, "ISONOMIA_ADDRESS_") })
	said, code, err := Beside{Argv: argv, Env: added}.Ask(ctx, pid)
	switch {
	case ctx.Err() != nil:
		return fmt.Errorf("health command %q: no answer in time%s", argv[0], lastLine([]byte(said)))
	case err == nil && code != 0:
		return fmt.Errorf("health command %q: exit status %d%s", argv[0], code, lastLine([]byte(said)))
	}
	return err
}

// suggestContainer returns a hint for an image that has failed as a process, or "".
func suggestContainer(in activate.Instance, output []string) string {
	if !in.Spec.Launch.Image || isContainer(in) || in.Type == types.PostgreSQLServer {
		return ""
	}
	said := strings.ToLower(strings.Join(output, "\n"))
	for _, sign := range []string{"not permitted", "as root", "be root", "not root", "only root", "nonroot", "non-root", "privilege", "pid 1", "process 1"} {
		if strings.Contains(said, sign) {
			return `the image seems to need root or several users, or to run as process 1: add isolation = "container" to the service`
		}
	}
	return `if the same image works with Docker, it may need a full container: add isolation = "container" to the service`
}
