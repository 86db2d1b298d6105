package process

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"os"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/confine"
	"github.com/isonomia-mesh/isonomia/activate/image/database"
	"github.com/isonomia-mesh/isonomia/activate/image/rootfs"
	"github.com/isonomia-mesh/isonomia/activate/keeper"
	"github.com/isonomia-mesh/isonomia/internal/linux/apparmor"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// Image is the container image of a database server. Another module runs the programs in it.
type Image struct {
	database.Server
	in    activate.Instance // the instance, with the image's defaults filled in
	files *rootfs.FS
}

// OpenImage reads the image of an instance that runs a database server. It fails unless the server's data is in a writable volume.
func OpenImage(in activate.Instance) (*Image, error) {
	filled, _, err := asImageSays(in)
	if err != nil {
		return nil, fmt.Errorf("read the image of %q: %w", in.Service, err)
	}
	server, ok := recogniseDatabaseServer(in)
	if _, inside := server.PlaceInVolume(); !ok || !inside {
		return nil, fmt.Errorf("the data directory %s is not in a writable volume: mount a volume at that directory", cmp.Or(server.DataDir, "of "+in.Service))
	}
	loadImageProfile(in)
	files, err := filesOf(in)
	return &Image{server, filled, files}, err
}

// Env returns the environment variables that the image and the service's definition set.
func (m *Image) Env() map[string]string { return maps.Clone(m.in.Spec.Env) }

// Find returns the path of a program in the image.
func (m *Image) Find(program string) (string, error) {
	argv, err := resolveIn(m.in, []string{program}, []string{"PATH=" + cmp.Or(m.in.Spec.Env["PATH"], defaultPath)})
	if err != nil {
		return "", err
	}
	return argv[0], nil
}

// HasDir reports whether the image has a directory with the given name.
func (m *Image) HasDir(name string) bool {
	info, err := m.files.Stat(name)
	return err == nil && info.IsDir()
}

// toolTmpfsDir is covered by a tmpfs that only the thread running the image's helper program sees, so the program leaves no files behind.
const toolTmpfsDir = "/etc"

// Enter returns a runner.Command.Enter function that runs a program of the image. The program sees the service's mounts and the given binds, and no
// other files of the machine. A bind whose source is missing is left out.
func (m *Image) Enter(binds ...confine.Bind) func() error {
	return func() error {
		id, err := identify(m.in)
		if err != nil || id.user == nil {
			return cmp.Or(err, errors.New("only an agent that runs as root can run an image"))
		}
		user := confine.User{UID: id.user.UID, GID: id.user.GID}
		owner := confine.AsRoot(user)
		if err := confine.CoverWithMemory(toolTmpfsDir); err != nil {
			return err
		}
		root, err := m.prepareToolRoot(id.user)
		if err != nil {
			return fmt.Errorf("prepare the image of %q: %w", m.in.Service, err)
		}
		for _, b := range binds {
			if _, err := os.Lstat(b.From); err == nil {
				root.Binds = append(root.Binds, b)
			}
		}
		apparmor.Enter()
		return root.Become(owner, user)
	}
}

func (m *Image) prepareToolRoot(user *keeper.User) (*confine.Root, error) {
	in := m.in
	in.RunDir, in.LogDir, in.StateDir, in.Spec.StateAt = toolTmpfsDir+"/run", toolTmpfsDir+"/log", toolTmpfsDir+"/state", m.DataDir
	in.Secrets, in.SecretsDir = nil, ""
	mounts := in.Spec.Launch.Binds.List()
	for i := range mounts {
		mounts[i].Subpath = cmp.Or(mounts[i].Subpath, ".") // a Subpath makes the package be mounted directly, because hard links to its files could not be made on the tmpfs
	}
	in.Spec.Launch.Binds = state.BindsOf(mounts)
	_, root, err := place(in)
	if err != nil {
		return nil, err
	}
	root.Dir = "/"
	return root, makeDirs(in, user)
}
