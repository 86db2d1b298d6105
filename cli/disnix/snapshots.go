package disnix

import (
	"archive/tar"
	"bufio"
	"cmp"
	"crypto/sha256"
	"encoding/hex"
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

	"github.com/ulikunitz/xz"

	"github.com/isonomia-mesh/isonomia/internal/text/textfile"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// Snapshot is a snapshot in a state directory of Dysnomia.
type Snapshot struct {
	Component  string `json:"component"` // the Dysnomia component, as CONTAINER/COMPONENT
	Generation int    `json:"generation"`

	stateDir, id string
}

// Snapshots returns the snapshots of each CONTAINER/COMPONENT in a state directory, the newest last.
func Snapshots(stateDir string) (map[string][]Snapshot, error) {
	all := map[string][]Snapshot{}
	generations := os.DirFS(filepath.Join(stateDir, "generations"))
	err := fs.WalkDir(generations, ".", func(name string, _ fs.DirEntry, err error) error {
		generation, _ := strconv.Atoi(path.Base(name))
		if err != nil || strings.Count(name, "/") != 2 || generation < 1 {
			return err
		}
		target, err := fs.ReadLink(generations, name) // use only the link target's last element, because the directory may have been copied elsewhere
		if err != nil {
			return fmt.Errorf("%s is not a link; copy the directory with cp -a or rsync -a: %w", name, err)
		}
		all[path.Dir(name)] = append(all[path.Dir(name)], Snapshot{path.Dir(name), generation, stateDir, filepath.Base(target)})
		return nil
	})
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("read the generations in %s: %w", stateDir, err)
	} else if len(all) == 0 {
		return nil, fmt.Errorf("%s has no snapshots of Dysnomia: give the directory that has generations and snapshots, such as /var/state/dysnomia", stateDir)
	}
	for _, list := range all {
		slices.SortFunc(list, func(a, b Snapshot) int { return cmp.Compare(a.Generation, b.Generation) })
	}
	return all, nil
}

func (s Snapshot) pathInStateSubdir(part string) string {
	return filepath.Join(s.stateDir, part, s.Component, s.id)
}

// dumpFileNamesByType maps a service type to the file name of Dysnomia's compressed dump (theirs), and the name that Isonomia expects for its content
// (ours). If ours is empty, the content is already a tar archive.
var dumpFileNamesByType = map[string]struct{ theirs, ours string }{
	types.PostgreSQL: {"dump.pgsql.xz", "dump.sql"},
	types.MySQL:      {"dump.sql.xz", "dump.sql"},
	types.Subversion: {"dump.xz", "repository.dump"},
	types.Fileset:    {"state.tar.xz", ""},
	types.Process:    {"state.tar.xz", ""},
}

// Archive is a validated Dysnomia snapshot that can be written as a tar archive for import.
type Archive struct {
	dir  string
	file string // the compressed dump; if empty, the whole directory is archived unchanged
	name string // the name of the uncompressed dump in the tar archive
	size int64
}

// For validates the snapshot, and returns it as an Archive for a service of type typ.
func (s Snapshot) For(typ string) (Archive, error) {
	a, payload := Archive{dir: s.pathInStateSubdir("snapshots")}, dumpFileNamesByType[typ]
	entries, err := os.ReadDir(a.dir)
	if err != nil {
		return a, err
	} else if len(entries) == 0 {
		return a, errors.New("the snapshot is empty")
	}
	single := len(entries) == 1 && entries[0].Type().IsRegular()
	if single {
		if err := s.verifyChecksum(entries[0].Name()); err != nil {
			return a, err
		}
	}
	if !single || entries[0].Name() != payload.theirs {
		if typ == types.Dysnomia || typ == types.Process {
			return a, nil
		}
		return a, fmt.Errorf("the snapshot contains %s, which a service of type %s cannot load", entries[0].Name(), typ)
	}
	a.file, a.name = payload.theirs, payload.ours
	if a.size, err = a.unpack(io.Discard); err == nil && a.size == 0 { // Dysnomia stores an empty dump if pg_dump fails
		err = fmt.Errorf("%s has no content: the dump failed when the snapshot was taken", a.file)
	}
	return a, err
}

// verifyChecksum checks a single-file snapshot against Dysnomia's checksum. With several files, the checksum depends on their order on disk.
func (s Snapshot) verifyChecksum(name string) error {
	want, err := textfile.ReadFile(s.pathInStateSubdir("checksums"), textfile.MaxSetting)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	f, err := os.Open(filepath.Join(s.pathInStateSubdir("snapshots"), name))
	if err != nil {
		return err
	}
	defer f.Close()
	sum := sha256.New()
	if _, err := io.Copy(sum, io.MultiReader(strings.NewReader(".\n./"+name+"\n\n"), f)); err != nil {
		return err
	}
	if strings.TrimSpace(string(want)) != "sha256:"+hex.EncodeToString(sum.Sum(nil)) {
		return fmt.Errorf("%s is damaged: it does not match %s", name, s.pathInStateSubdir("checksums"))
	}
	return nil
}

// xzFooterMagic ends every xz stream. It must be checked, because the decoder accepts a file that is cut off between two blocks.
const xzFooterMagic = "YZ"

func (a Archive) unpack(w io.Writer) (size int64, err error) {
	f, err := os.Open(filepath.Join(a.dir, a.file))
	if err != nil {
		return 0, err
	}
	defer f.Close()
	r, err := xz.NewReader(bufio.NewReader(f))
	if err == nil {
		size, err = io.Copy(w, r)
	}
	if err != nil {
		return 0, fmt.Errorf("unpack %s: %w", a.file, err)
	}
	_, err = f.Seek(-int64(len(xzFooterMagic)), io.SeekEnd)
	if end, _ := io.ReadAll(f); err != nil || string(end) != xzFooterMagic {
		return 0, fmt.Errorf("%s is cut short", a.file)
	}
	return size, nil
}

// Write writes the snapshot to w as a tar archive.
func (a Archive) Write(w io.Writer) (err error) {
	t := tar.NewWriter(w)
	switch {
	case a.file == "":
		err = t.AddFS(os.DirFS(a.dir))
	case a.name == "":
		_, err = a.unpack(w)
		return err
	default:
		if err = t.WriteHeader(&tar.Header{Name: a.name, Size: a.size, Mode: 0o600}); err == nil {
			_, err = a.unpack(t)
		}
	}
	if err != nil {
		return err
	}
	return t.Close()
}

// Match returns the snapshots to import, by service. Each argument is SERVICE[=CONTAINER/COMPONENT][@NUMBER]. Without arguments, each service
// gets the newest snapshot of the component with the same name, if there is one.
func Match(all map[string][]Snapshot, services, args []string) (map[string]Snapshot, error) {
	alike := map[string][]string{}
	for component := range sortedEntries(all) {
		name := ModelName(path.Base(component))
		alike[name] = append(alike[name], component)
	}
	if len(args) == 0 {
		args = slices.DeleteFunc(slices.Clone(services), func(name string) bool { return alike[name] == nil })
	}
	there := strings.Join(slices.Sorted(maps.Keys(all)), ", ")
	if len(args) == 0 {
		return nil, fmt.Errorf("no deployed service with managed state has the same name as one of the Dysnomia components: %s", there)
	}
	out := map[string]Snapshot{}
	for _, arg := range args {
		rest, generation, numbered := strings.Cut(arg, "@")
		service, component, named := strings.Cut(rest, "=")
		if !named && len(alike[service]) == 1 {
			component = alike[service][0]
		}
		list := all[component]
		i := len(list) - 1
		if numbered {
			i = slices.IndexFunc(list, func(s Snapshot) bool { return strconv.Itoa(s.Generation) == generation })
		}
		switch {
		case !slices.Contains(services, service):
			return nil, fmt.Errorf("%q is not a deployed service with managed state", service)
		case out[service].Component != "":
			return nil, fmt.Errorf("service %q is given twice", service)
		case list == nil:
			return nil, fmt.Errorf("%q does not name exactly one of the components: %s", rest, there)
		case i < 0:
			return nil, fmt.Errorf("%s has no snapshot %q; its newest is %d", component, generation, list[len(list)-1].Generation)
		}
		out[service] = list[i]
	}
	return out, nil
}
