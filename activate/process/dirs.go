package process

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/keeper"
	"github.com/isonomia-mesh/isonomia/activate/modules/statedir"
)

// makeDirs makes what the instance needs before it starts. RunDir stays the agent's; what is in TMPDIR goes.
func makeDirs(in activate.Instance, user *keeper.User) error {
	if err := os.MkdirAll(in.LogDir, 0o755); err != nil {
		return fmt.Errorf("make directory: %w", err)
	}
	isNew := os.Mkdir(in.RunDir, 0o755) == nil // a new one has nothing to remove
	if !isNew {
		if err := os.MkdirAll(in.RunDir, 0o755); err != nil {
			return fmt.Errorf("make directory: %w", err)
		}
		if err := os.RemoveAll(tempDir(in)); err != nil {
			return fmt.Errorf("empty TMPDIR: %w", err)
		}
	}
	if !isOwnDir(in.StateDir, user) {
		err := adopt(in.StateDir, user)
		if err == nil {
			err = ownDir(in.StateDir, user)
		}
		if err != nil {
			return fmt.Errorf("make directory %q: %w", in.StateDir, err)
		}
	}
	if err := ownDir(tempDir(in), user); err != nil {
		return fmt.Errorf("make directory %q: %w", tempDir(in), err)
	}
	if len(in.Secrets) > 0 {
		if err := os.MkdirAll(in.SecretsDir, 0o711); err != nil {
			return fmt.Errorf("make directory: %w", err)
		}
		secrets := make(map[string]string, len(in.Secrets))
		for name, value := range in.Secrets {
			secrets[name] = string(value)
		}
		if err := writeFiles(in.Service, in.CredentialsDir(), secrets, user); err != nil {
			return err
		}
	}
	if !isNew || len(in.Spec.Files) > 0 {
		if err := writeFiles(in.Service, in.FilesDir(), in.Spec.Files, user); err != nil {
			return err
		}
	}
	return errors.Join(copyPackage(in, user), furnish(in, user))
}

// writeFiles writes the files of an instance, for its user alone to read.
func writeFiles(service, dir string, files map[string]string, user *keeper.User) error {
	if err := os.RemoveAll(dir); err != nil || len(files) == 0 {
		return err
	}
	if err := os.Mkdir(dir, 0o700); err != nil {
		return err
	}
	root, err := os.OpenRoot(dir)
	if err != nil {
		return err
	}
	defer root.Close()
	for _, name := range slices.Sorted(maps.Keys(files)) {
		err := root.MkdirAll(filepath.Dir(name), 0o700)
		mode := fs.FileMode(0o600)
		if strings.HasPrefix(files[name], "#!") {
			mode = 0o700
		}
		if err == nil {
			err = root.WriteFile(name, []byte(files[name]), mode)
		}
		if err != nil {
			return fmt.Errorf("write the file %q of %q: %w", name, service, err)
		}
	}
	if user == nil {
		return nil
	}
	var paths []string
	err = filepath.WalkDir(dir, func(path string, _ fs.DirEntry, err error) error {
		paths = append(paths, path)
		return err
	})
	for _, path := range slices.Backward(paths) { // the directory last: until then nobody else can reach what is in it
		err = cmp.Or(err, os.Lchown(path, int(user.UID), int(user.GID)))
	}
	return err
}

// adopt changes the owner of an earlier instance's files to user.
func adopt(dir string, user *keeper.User) error {
	if user == nil {
		return nil
	}
	return statedir.Adopt(dir, &statedir.Owner{UID: int(user.UID), GID: int(user.GID)})
}

// isOwnDir reports whether dir is already as ownDir leaves it, which is so for every start but a service's first.
func isOwnDir(dir string, user *keeper.User) bool {
	var st unix.Stat_t
	return unix.Lstat(dir, &st) == nil && st.Mode == unix.S_IFDIR|0o700 && (user == nil || st.Uid == user.UID && st.Gid == user.GID)
}

// ownDir makes dir a directory of mode 0700 that belongs to user (nil: the agent's). It refuses a symbolic link, which
// could otherwise make it hand over another user's directory. The files inside keep their owners.
func ownDir(dir string, user *keeper.User) error {
	err := os.Mkdir(dir, 0o700)
	if errors.Is(err, os.ErrNotExist) { // other users must be able to pass through the directories above
		err = cmp.Or(os.MkdirAll(filepath.Dir(dir), 0o755), os.Mkdir(dir, 0o700))
	}
	if err != nil && !errors.Is(err, os.ErrExist) {
		return err
	}
	fd, err := unix.Open(dir, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	if errors.Is(err, unix.ELOOP) || errors.Is(err, unix.ENOTDIR) {
		return errors.New("the path is a symbolic link or a file, not a directory")
	}
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	if user != nil {
		if err := unix.Fchown(fd, int(user.UID), int(user.GID)); err != nil {
			return fmt.Errorf("change owner: %w", err)
		}
	}
	return unix.Fchmod(fd, 0o700)
}
