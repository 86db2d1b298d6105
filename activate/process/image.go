package process

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/confine"
	"github.com/isonomia-mesh/isonomia/activate/image/hostpath"
	"github.com/isonomia-mesh/isonomia/activate/image/layer"
	"github.com/isonomia-mesh/isonomia/activate/image/rootfs"
	"github.com/isonomia-mesh/isonomia/activate/keeper"
	"github.com/isonomia-mesh/isonomia/activate/net/hosts"
	"github.com/isonomia-mesh/isonomia/internal/text/suggest"
	"github.com/isonomia-mesh/isonomia/model/image"
	"github.com/isonomia-mesh/isonomia/model/rights"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// An instance may run from a container image: its package then has the image's files and configuration. The program sees these files
// instead of the machine's, and may change them all until it ends. They belong to the instance's user, whichever user the image names.

// maxAccounts bounds the size of an image's /etc/passwd and /etc/group.
const maxAccounts = 1 << 20

// ImageConfig returns the image configuration of a package.
func ImageConfig(pkg string) (image.Config, error) {
	f, err := os.Open(filepath.Join(pkg, image.ConfigFile))
	if err != nil {
		return image.Config{}, err
	}
	defer f.Close()
	raw, err := io.ReadAll(io.LimitReader(f, image.MaxConfig+1))
	if err != nil {
		return image.Config{}, err
	}
	return image.Parse(raw)
}

// asImageSays returns the instance with the image's configuration as defaults for the model's.
func asImageSays(in activate.Instance) (activate.Instance, image.Config, error) {
	c, err := ImageConfig(in.Package)
	if err != nil {
		return in, c, err
	}
	env := map[string]string{"HOME": cmp.Or(c.Home, "/"), "USER": cmp.Or(c.User, in.Service), "TMPDIR": "/tmp"}
	if isContainer(in) {
		_, home, err := containerUser(in, c)
		if err != nil {
			return in, c, err
		}
		env = map[string]string{"HOME": home, "HOSTNAME": hostnameOf(in)}
		if in.Spec.Launch.Container.TTY {
			env["TERM"] = "xterm"
		}
	}
	for _, e := range c.Env {
		name, value, _ := strings.Cut(e, "=")
		env[name] = value
	}
	maps.Copy(env, in.Spec.Env)
	in.Spec.Env = env
	in.Spec.Command = c.Command(in.Spec.Command, in.Spec.Launch.Bare)
	if !path.IsAbs(in.Spec.Dir) {
		in.Spec.Dir = path.Join("/", c.Dir, in.Spec.Dir)
	}
	in.Spec.Launch.StopSignal = cmp.Or(in.Spec.Launch.StopSignal, c.StopSignal)
	if in.Spec.Launch.StopSignal == "" && types.SignalNumber(c.RawStopSignal) != 0 {
		in.Spec.Launch.StopSignal = c.RawStopSignal
	}
	return in, c, nil
}

// place applies the image's defaults to the instance and returns its root file system. Without an image, the root is nil.
func place(in activate.Instance) (activate.Instance, *confine.Root, error) {
	if !in.Spec.Launch.Image {
		return in, nil, nil
	}
	in, c, err := asImageSays(in)
	if err != nil {
		return in, nil, fmt.Errorf("read the image of %q: %w", in.Service, err)
	}
	files, err := filesOf(in)
	if err != nil {
		return in, nil, err
	}
	root := rootOf(in, c)
	root.Layers = files.Dirs
	if isContainer(in) {
		root.Layers, root.Layer = append([]string{generatedFilesLayerDir(in)}, files.Dirs...), in.LayerDir
	}
	return in, root, checkBinds(in, c)
}

// filesOf returns the files of an instance's image.
func filesOf(in activate.Instance) (*rootfs.FS, error) {
	return rootfs.Open(in.Package, rootfs.OwnersFor(in.Spec.User, in.Spec.Launch))
}

// imageTmp returns the directory that an image has as /tmp. One that runs as root shares it with its other accounts, so
// it lies inside a directory that keeps the node's users out.
func imageTmp(in activate.Instance) string {
	if rootfs.OwnersFor(in.Spec.User, in.Spec.Launch) == rootfs.ImageOwners {
		return filepath.Join(tempDir(in), "shared")
	}
	return tempDir(in)
}

// find resolves the program of argv in the instance's image or package.
func find(in activate.Instance, argv, env []string) ([]string, error) {
	if in.Spec.Launch.Image {
		return resolveIn(in, argv, env)
	}
	if in.Spec.Launch.Nix {
		return resolveCommandInNixClosures(in, argv, env)
	}
	return resolveFilled(in, argv, env)
}

// resolveIn finds a program among the files of the instance's image, and returns its path there.
func resolveIn(in activate.Instance, argv, env []string) ([]string, error) {
	if len(argv) == 0 || argv[0] == "" {
		return nil, &activate.CommandError{Where: "the image", Reason: "nothing to run (write " +
			suggest.InLanguage(in.Spec.OfCompose, "command: [...]", "run { command = [...] }") + "): there is no entry point and no command"}
	}
	root, err := filesOf(in)
	if err != nil {
		return nil, err
	}
	name, where := argv[0], "the image"
	dirs := []string{in.Spec.Dir}
	switch {
	case path.IsAbs(name):
		dirs = []string{"/"}
	case !strings.Contains(name, "/"):
		where = "PATH " + lookup(env, "PATH") + " of the image"
		dirs = filepath.SplitList(lookup(env, "PATH"))
	}
	reason := "not found"
	for _, dir := range dirs {
		if !path.IsAbs(dir) {
			continue
		}
		at := path.Join(dir, name)
		info, err := root.Stat(at)
		switch {
		case isProgramFromMount(in, at, strings.Contains(name, "/")):
			return append([]string{at}, argv[1:]...), nil
		case err != nil: // the next directory may have it
		case !info.Mode().IsRegular():
			reason = "not a file"
		case info.Mode().Perm()&0o111 == 0:
			reason = "not executable"
		default:
			return append([]string{at}, argv[1:]...), nil
		}
	}
	return nil, &activate.CommandError{Command: name, Where: where, Reason: reason}
}

// rootOf returns the root directory of an instance with an image.
func rootOf(in activate.Instance, c image.Config) *confine.Root {
	r := &confine.Root{Files: filepath.Join(in.Package, image.Root), Work: workOf(in), Tmp: imageTmp(in)}
	if in.Spec.Launch.Tmp == state.TmpShared {
		r.Tmp = "/tmp"
	}
	if len(in.Secrets) > 0 {
		r.Keep = []string{in.SecretsDir}
	}
	r.Binds = bindMountsOf(in, c)
	for _, m := range rights.Mounts(in.Spec.Launch) {
		r.Binds = append(r.Binds, confine.Bind{From: hostpath.Resolve(m.From), At: m.At, ReadOnly: m.ReadOnly, NoLinks: true, NodeOwners: slices.Contains(rights.NodeOwners(in.Spec.Launch), m.From)})
	}
	return r
}

// workOf returns the directory for the writable layer of an instance's image.
func workOf(in activate.Instance) string { return filepath.Join(in.RunDir, "image") }

// furnish writes the agent's own files for an instance with an image, and creates the volume directories.
func furnish(in activate.Instance, user *keeper.User) error {
	if !in.Spec.Launch.Image {
		return nil
	}
	c, err := ImageConfig(in.Package)
	if err != nil {
		return err
	}
	files, err := filesOf(in)
	if err != nil {
		return err
	}
	if tmp := imageTmp(in); tmp != tempDir(in) {
		if err := cmp.Or(os.Mkdir(tmp, 0o700), os.Chmod(tmp, fs.ModeSticky|0o777)); err != nil {
			return err
		}
	}
	work := workOf(in)
	etc := filepath.Join(generatedFilesLayerDir(in), "etc")
	upper := filepath.Join(work, "upper") // the keeper of an earlier release expects the agent to create it
	if err := errors.Join(os.RemoveAll(work), os.Mkdir(work, 0o700), os.Mkdir(upper, 0o755), os.MkdirAll(etc, 0o755)); err != nil {
		return fmt.Errorf("make directory: %w", err)
	}
	for name, text := range machineFiles(files, c, in, user) {
		if err := os.WriteFile(filepath.Join(etc, name), []byte(text), 0o644); err != nil {
			return err
		}
	}
	if !isContainer(in) {
		if err := give(generatedFilesLayerDir(in), user); err != nil {
			return err
		}
	}
	if err := prepareVolumes(in, c, files, user); err != nil {
		return err
	}
	if err := prepareContainerFiles(in, files); err != nil {
		return err
	}
	if err := prepareMountSources(in, c); err != nil {
		return err
	}
	if err := prepareWritableLayer(in, c, files); err != nil {
		return err
	}
	return convertVolumeOwners(in, c, files, user, rootOf(in, c).Binds)
}

// machineFiles returns the files that replace the image's in /etc: those for looking up names, and passwd and group with the instance's user.
func machineFiles(files *rootfs.FS, c image.Config, in activate.Instance, user *keeper.User) map[string]string {
	out := map[string]string{"hosts": "127.0.0.1 localhost\n"}
	copied := []string{"resolv.conf", "hosts"}
	if in.Spec.Launch.Container.LocalTime {
		copied = append(copied, "localtime", "timezone")
	}
	for _, name := range copied {
		if text, err := os.ReadFile(filepath.Join("/etc", name)); err == nil {
			out[name] = string(text)
		}
	}
	if order := readAccounts(files, "etc/nsswitch.conf"); hosts.FilesFirst(order) != order {
		out["nsswitch.conf"] = hosts.FilesFirst(order)
	}
	if isContainer(in) {
		out["resolv.conf"] = hosts.ContainerResolvConf(out["resolv.conf"], in.Spec.Launch.Container)
		out["hostname"] = hostnameOf(in) + "\n"
		return out
	}
	if user.UID == 0 {
		return out
	}
	uid, gid := strconv.Itoa(int(user.UID)), strconv.Itoa(int(user.GID))
	name := c.User
	if name == "" || name == "root" { // a program without root's rights should not have root's name
		name = in.Service
		if in.Type == types.PostgreSQLServer { // its entry point would become that user, and clients take the name for their role
			name = "postgres"
		}
	}
	home := cmp.Or(c.Home, "/")
	out["passwd"] = image.Account(readAccounts(files, "etc/passwd"), name, func(old []string) []string {
		if len(old) != 7 {
			return []string{name, "x", uid, gid, "", home, "/bin/sh"}
		}
		old[2], old[3] = uid, gid
		return old
	})
	out["group"] = image.Account(readAccounts(files, "etc/group"), name, func(old []string) []string {
		if len(old) != 4 {
			return []string{name, "x", gid, ""}
		}
		old[2] = gid
		return old
	})
	return out
}

// readAccounts returns a file of the image, or "" if it is missing or too large.
func readAccounts(files *rootfs.FS, name string) string {
	text, err := layer.ReadFile(files, name, maxAccounts)
	if err != nil {
		return ""
	}
	return string(text)
}

// give makes user the owner of an agent's directory and of all its contents.
func give(dir string, user *keeper.User) error {
	return filepath.WalkDir(dir, func(path string, _ fs.DirEntry, err error) error {
		return cmp.Or(err, os.Lchown(path, int(user.UID), int(user.GID)))
	})
}

// ownPorts returns the mapping from the program's fixed ports to its instance ports.
func ownPorts(s activate.Spec) (list []keeper.Own, err error) {
	for name, says := range s.Launch.OwnPorts() {
		if s.Ports[name] == 0 {
			return nil, fmt.Errorf("no port number on this node has been assigned to the service's port %q", name)
		}
		// Where nodes are told apart by a loopback address, another service may have the number at one of them.
		list = append(list, keeper.Own{Says: says, Gets: s.Ports[name], Inside: !strings.HasPrefix(s.Host, "127.") || s.Reserved == nil || !s.Reserved(says)})
	}
	slices.SortFunc(list, func(a, b keeper.Own) int { return a.Says - b.Says })
	return list, nil
}

// Dress gives the files of a flat image their final modes: writable for the owner, and otherwise as the image
// records. It returns an error if the package has no image. A second call does nothing.
func Dress(pkg string) error {
	c, err := ImageConfig(pkg)
	if err != nil || len(c.Layers) > 0 {
		return err
	}
	root, err := os.OpenRoot(filepath.Join(pkg, image.Root))
	if err != nil {
		return err
	}
	defer root.Close()
	if info, err := root.Stat("."); err != nil || info.Mode().Perm()&0o200 != 0 {
		return err
	}
	err = fs.WalkDir(root.FS(), ".", func(name string, d fs.DirEntry, err error) error {
		if err != nil || name == "." || d.Type() == fs.ModeSymlink {
			return err
		}
		info, err := d.Info()
		if err != nil {
			return err
		}
		return root.Chmod(name, info.Mode().Perm()|0o200)
	})
	for text, names := range c.Modes {
		mode, bad := strconv.ParseUint(text, 8, 9)
		for _, name := range names {
			if info, missing := root.Lstat(name); err == nil && bad == nil && missing == nil && info.Mode().Type() != fs.ModeSymlink {
				err = root.Chmod(name, fs.FileMode(mode)&0o755|0o200) // no service may write into a package
			}
		}
	}
	if err != nil {
		return fmt.Errorf("make the files of an image writable: %w", err)
	}
	return root.Chmod(".", 0o755) // the last step: it says that all is done
}
