// Package hostimport reads a host path of this node, for its import into a volume. It reads only what the node would let the system's containers
// read, and gives the files the owners that those containers have seen.
package hostimport

import (
	"archive/tar"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path"
	"slices"
	"sync"

	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/activate/image/hostpath"
	"github.com/isonomia-mesh/isonomia/activate/image/intake"
	"github.com/isonomia-mesh/isonomia/activate/oci"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/rights"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// Reader reads the host paths of one node.
type Reader struct {
	Node, Name string // the node's id and name
	Allowed    rights.Source
	State      func() *state.State
	// MainUser returns the ids, inside the container, of the user that starts an instance's program.
	MainUser func(s *state.State, r state.InstanceSpec) (hostpath.IDs, error)
}

// Request names a host path that a system wants to import.
type Request struct {
	System string `json:"system"`
	Path   string `json:"path"`
	// Source and Offset are for WriteTar: the fingerprint that Survey has returned, and how many bytes of the archive to leave out.
	Source string `json:"source,omitempty"`
	Offset int64  `json:"offset,omitempty"`
}

// Found is the answer of Survey.
type Found struct {
	api.HostPathCopy
	IsMissing bool `json:"is_missing,omitempty"`
	IsEmpty   bool `json:"is_empty,omitempty"`
}

// Survey returns the size and the fingerprint of a host path, or why it cannot be imported.
func (r Reader) Survey(ctx context.Context, req Request) (found Found, _ error) {
	source, done, err := r.open(req)
	if errors.Is(err, unix.ENOENT) || errors.Is(err, unix.ENOTDIR) {
		return Found{IsMissing: true}, nil
	} else if err != nil {
		if errors.Is(err, errNotAllowed) || errors.Is(err, unix.ELOOP) {
			found = glanceAt(req.Path)
		}
		found.Error = r.explain(req, err)
		return found, nil
	}
	defer done()
	source.InUse = func(err error) { found.InUse = err.Error() }
	survey, err := source.Survey(ctx)
	switch {
	case errors.Is(err, intake.ErrInUse): // a file has vanished, and the survey is repeated once the writers have stopped
		found.InUse, survey.Entries = err.Error(), survey.Entries+1
	case err != nil:
		found.Error, survey.Entries = r.explain(req, err), survey.Entries+1
	}
	found.IsFile, found.IsEmpty = source.Only != "", survey.Entries == 0
	found.Bytes, found.Room, found.Source = survey.Bytes, survey.Room, survey.Fingerprint
	return found, nil
}

// glanceAt tells only whether a path has files. A node says that much of a path that it does not allow, so that no project starts empty beside its data.
func glanceAt(name string) (found Found) {
	info, err := os.Stat(name)
	if err != nil || !info.IsDir() {
		found.IsMissing, found.IsFile = errors.Is(err, unix.ENOENT) || errors.Is(err, unix.ENOTDIR), err == nil
		return found
	}
	if dir, err := os.OpenFile(name, os.O_RDONLY|unix.O_DIRECTORY, 0); err == nil {
		defer dir.Close()
		_, err = dir.Readdirnames(1)
		found.IsEmpty = errors.Is(err, io.EOF)
	}
	return found
}

// WriteTar writes a host path as a tar archive. It fails if the files differ from req.Source, or change meanwhile.
func (r Reader) WriteTar(ctx context.Context, w io.Writer, req Request) error {
	source, done, err := r.open(req)
	if err != nil {
		return r.explain(req, err)
	}
	defer done()
	survey, err := source.Survey(ctx)
	if err == nil && survey.Fingerprint != req.Source {
		err = fmt.Errorf("%w: it changed before the copy", intake.ErrInUse)
	}
	if err == nil {
		err = survey.WriteTarFrom(ctx, w, req.Offset, nil)
	}
	if err != nil {
		return r.explain(req, err)
	}
	return nil
}

// open returns the source for a host path. It refers to an open directory, so that no link can lead it elsewhere afterwards.
func (r Reader) open(req Request) (source intake.Source, done func(), err error) {
	allowed, asked := r.Allowed.Now(), rights.Asked{Mounts: []rights.Mount{{From: req.Path, ReadOnly: true}}}
	if !path.IsAbs(req.Path) || path.Clean(req.Path) != req.Path || !rights.IsDataPath(req.Path) {
		return source, nil, errors.New("the path cannot hold an application's data")
	}
	if why := allowed.Refusal(asked); why != "" {
		return source, nil, errNotAllowed
	}
	fd, err := hostpath.Open(req.Path)
	if err != nil {
		return source, nil, err
	}
	var st unix.Stat_t
	if err = unix.Fstat(fd, &st); err == nil && st.Mode&unix.S_IFMT != unix.S_IFDIR {
		unix.Close(fd)
		if fd, err = hostpath.Open(path.Dir(req.Path)); err != nil {
			return source, nil, err
		}
		source.Only = path.Base(req.Path)
	}
	owners := r.ownersIn(req)
	owners.readsAll = allowed.Refusal(rights.Asked{Owners: []string{req.Path}}) == ""
	source.Path, source.Admit = fmt.Sprint("/proc/self/fd/", fd), owners.admit
	return source, func() { unix.Close(fd) }, nil
}

var (
	errNotAllowed = errors.New("the node does not allow services to read the files there")
	errPrivate    = errors.New("the node does not allow services to read the files of other users there")
)

func (r Reader) explain(req Request, err error) *api.Error {
	e := &api.Error{Code: api.CodeFailed, Message: err.Error()}
	switch {
	case errors.Is(err, errNotAllowed), errors.Is(err, errPrivate):
		e.Code, e.Hint = api.CodeDenied, "To allow that, run:\n  "+rights.Command(r.Name, rights.Permission{Kind: rights.KindOwners, Value: req.Path})
	case errors.Is(err, intake.ErrInUse):
		e.Code, e.Hint = api.CodeConflict, "Stop the containers or programs that use the data on that node, and deploy again."
	case errors.Is(err, unix.ELOOP):
		e.Message, e.Hint = "the path contains a symbolic link", "Run realpath on that node, and mount the path that it prints."
	case errors.Is(err, os.ErrPermission):
		e.Hint = "Make the files readable for the user of that node's agent."
	}
	return e
}

// owners translates the ids on the node's disk into those that the system's containers have seen.
type owners struct {
	readsAll bool // the node lets containers be root in the path
	// mainUsers has the services that have used the path with ids of their own: their main users, by the services' ids on the node.
	mainUsers map[int]func() (hostpath.IDs, error)
}

func (r Reader) ownersIn(req Request) *owners {
	s, o := r.State(), &owners{mainUsers: map[int]func() (hostpath.IDs, error){}}
	for _, user := range plan.LastUsersOfHostPath(s, req.System, req.Path) {
		if user.Node == r.Node && user.Spec.UID != 0 {
			o.mainUsers[user.Spec.UID] = sync.OnceValues(func() (hostpath.IDs, error) { return r.MainUser(s, user) })
		}
	}
	return o
}

// admit gives a file the owner that a container sees, and refuses a file that no container of the system could read.
func (o *owners) admit(h *tar.Header) error {
	uid, ownsFile, userErr := o.inside(h.Uid, func(main hostpath.IDs) int { return main.UID })
	gid, ownsGroup, groupErr := o.inside(h.Gid, func(main hostpath.IDs) int { return main.GID })
	if err := cmp.Or(userErr, groupErr); err != nil {
		return fmt.Errorf("find the user in the container who owns %q: %w", h.Name, err)
	}
	need := int64(0o4)
	if h.Typeflag == tar.TypeDir {
		need = 0o5
	}
	if !o.readsAll && !ownsFile && !(ownsGroup && h.Mode>>3&need == need) && h.Mode&need != need {
		return fmt.Errorf("%q belongs to %d:%d with mode %03o, and %w", h.Name, h.Uid, h.Gid, h.Mode&0o777, errPrivate)
	}
	h.Uid, h.Gid = uid, gid
	return nil
}

func (o *owners) inside(id int, of func(hostpath.IDs) int) (inside int, isOwn bool, err error) {
	if mainUser := o.mainUsers[id]; mainUser != nil {
		main, err := mainUser()
		return of(main), true, err
	}
	if inside, isOfContainer := oci.IDInRange(id); isOfContainer {
		isOwn = slices.ContainsFunc(slices.Collect(maps.Keys(o.mainUsers)), func(service int) bool { return oci.UsualRange(service) == id-inside })
		return inside, isOwn, nil
	}
	return id, false, nil
}
