package statedir

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/isonomia-mesh/isonomia/internal/durable"
)

// gone is in the names of what is to be deleted: PATH.gone-N.
const gone = ".gone-"

// Discard frees path by deleting the directory there. If that fails, as for an append-only file, it renames the rest:
// see Leftovers. An error means that path is still in use. A large directory is deleted in the background, because a
// service waits. If the agent dies meanwhile, the next call continues.
func Discard(path string) error {
	left := Leftovers(path)
	fi, err := os.Lstat(path)
	small := true
	if err == nil && fi.IsDir() {
		small, _ = isSmall(path) // what cannot be read must go all the same
	}
	if err == nil && (!small || os.RemoveAll(path) != nil) {
		var aside string
		if aside, err = setAside(path); !small {
			left = append(left, aside)
		}
	}
	go func() {
		for _, dir := range left {
			_ = os.RemoveAll(dir) // gc reports the rest
		}
	}()
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

// setAside gives what is at path a name that nobody uses.
func setAside(path string) (aside string, err error) {
	for n := 1; ; n++ {
		aside = fmt.Sprintf("%s%s%d", path, gone, n)
		if _, err := os.Lstat(aside); errors.Is(err, fs.ErrNotExist) {
			return aside, errors.Join(os.Rename(path, aside), durable.SyncDir(filepath.Dir(path)))
		}
	}
}

// Leftovers returns what Discard could not delete of a path.
func Leftovers(path string) []string {
	all, _ := filepath.Glob(path + gone + "*")
	return all
}

// LeftoversOf returns the Leftovers of the state in stateDir, whether the state is that directory itself or a Place.
func LeftoversOf(stateDir string) []string {
	return append(Leftovers(Place(stateDir).fresh()), Leftovers(stateDir+".new")...)
}

// Remove deletes a directory on request. Unlike Discard, it clears the chattr marks that protect files.
func Remove(path string) error {
	err := os.RemoveAll(path)
	if !errors.Is(err, fs.ErrPermission) {
		return err
	}
	if err := Unmark(path); err != nil {
		return err
	}
	return os.RemoveAll(path)
}

// Unmark clears the chattr marks below a directory.
func Unmark(dir string) error {
	return Walk(dir, func(e *Entry) error { _, err := unmark(e); return err })
}

// Incoming returns where a load has the new files just before they become the state.
func Incoming(stateDir string, isPlace bool) string {
	if isPlace {
		return Place(stateDir).fresh()
	}
	return stateDir + ".new"
}
