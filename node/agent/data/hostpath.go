package data

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/image/hostpath"
	"github.com/isonomia-mesh/isonomia/activate/image/volumes"
	"github.com/isonomia-mesh/isonomia/activate/modules/statedir"
	"github.com/isonomia-mesh/isonomia/internal/durable"
	"github.com/isonomia-mesh/isonomia/model/budget"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/monitor/disk"
	"github.com/isonomia-mesh/isonomia/snapshotstore"
	"github.com/isonomia-mesh/isonomia/snapshotstore/directory"
)

// A host path is always restored in place, by the snapshot store and without its module. While its files are a mixture of two states, the stage has
// the marker of an in-place restore. Until some snapshot is restored completely, the volume does not start, and its files count as damaged.

// HostPath is what its node lets Isonomia do in a host path.
type HostPath struct {
	// Unprivileged says that the node lets no container act as root there.
	Unprivileged bool
	// Users has the user id of each service of the system, by name. It is nil if containers use the node's own ids in the path.
	Users map[string]uint32
	// Protected says why Load may only fill the path while it is empty. It is nil if Load may replace files.
	Protected error
	// CreateDir creates a missing directory.
	CreateDir func(path string) error
}

// The snapshot of a host path has facts about what its tree does not show.
const (
	factPath        = "path"     // where the snapshot was taken
	factFile        = "file"     // the path was a single file, with this name
	factMountPrefix = "mount."   // followed by the quoted path of a mount point below the path
	factUserPrefix  = "user."    // followed by the name of a service; the value is its user id, from which the owners of its files derive
	factDisks       = "disks"    // Snapshot.MountPoints
	factWithheld    = "withheld" // Snapshot.Withheld
)

// withLayoutFacts returns a payload's facts, and for a host path also those about its layout.
func withLayoutFacts(t Target, p activate.Payload, info snapshotstore.StateInfo) map[string]string {
	if !p.HostPath {
		return p.Facts
	}
	facts := map[string]string{factPath: t.Instance.HostPath}
	maps.Copy(facts, p.Facts)
	if info.File != "" {
		facts[factFile] = info.File
	}
	for _, mount := range info.Mounts {
		facts[factMountPrefix+strconv.Quote(mount)] = "yes"
	}
	for service, id := range t.HostPath.Users {
		facts[factUserPrefix+service] = fmt.Sprint(id)
	}
	facts[factDisks] = strings.Join(hostpath.MountPoints(t.Instance.HostPath), "\n")
	if info.Withheld != nil {
		facts[factWithheld] = fmt.Sprintf("%+.100q", info.Withheld)
	}
	return facts
}

// renumbering returns the function that gives a snapshot's files to the present ids of their services, which differ in another cluster.
func renumbering(facts map[string]string, users map[string]uint32) func(uint32) uint32 {
	var changed [][2]uint32
	for _, service := range state.SortedKeys(users) {
		if was, err := strconv.ParseUint(facts[factUserPrefix+service], 10, 32); err == nil && was != 0 && uint32(was) != users[service] {
			changed = append(changed, [2]uint32{uint32(was), users[service]})
		}
	}
	return func(id uint32) uint32 {
		for _, user := range changed {
			if now, ok := volumes.Renumber(id, user[0], user[1]); ok {
				return now
			}
		}
		return id
	}
}

// PlaceError is a failure to restore that is due to the host path, and says nothing about the snapshot.
type PlaceError struct{ error }

func (e PlaceError) Unwrap() error { return e.error }

// CheckWhole returns an error if the target is a host path that a restore has left unfinished.
func (t Target) CheckWhole() error {
	if t.Instance.HostPath == "" || !t.Stage.InPlace() {
		return nil
	}
	return fmt.Errorf("a restore has replaced only some of the files in %[1]s: finish it with isonomia restore %[1]s, or delete %[2]s to keep the files as they are",
		t.Instance.HostPath, filepath.Join(string(t.Stage), inPlaceRestoreMarkerFile))
}

// hostPathRestore is a restore that has passed its checks.
type hostPathRestore struct {
	path    string
	facts   map[string]string
	how     directory.InPlace
	changes directory.Changes
}

// CompareHostPath returns what a restore would change in a host path, or why it is refused. Call Reach first.
func (d *Store) CompareHostPath(ctx context.Context, t Target, snap state.Snapshot) (directory.Changes, error) {
	defer d.stages.Lock(string(t.Stage))()
	r, err := d.checkHostPathRestore(ctx, t, snap)
	return r.changes, err
}

func (d *Store) checkHostPathRestore(ctx context.Context, t Target, snap state.Snapshot) (r hostPathRestore, err error) {
	r.path = hostpath.Resolve(t.Instance.HostPath)
	root, err := snapshotstore.ParseID(snap.ID)
	if err != nil {
		return r, err
	}
	if r.facts, err = d.readFacts(ctx, t.Stage, snap.Facts); err != nil {
		return r, err
	}
	if r.facts[hostpath.FactSpecialFile] != "" {
		return r, nil
	}
	r.how = directory.InPlace{File: r.facts[factFile] != "", Unprivileged: t.HostPath.Unprivileged, MapID: renumbering(r.facts, t.HostPath.Users)}
	isForeign := r.facts[factPath] != t.Instance.HostPath
	if info, err := os.Lstat(r.path); err == nil && isForeign { // an import, or a copy from another system, has no facts
		r.how.File = r.how.File || info.Mode().IsRegular()
	}
	for name := range r.facts {
		if quoted, ok := strings.CutPrefix(name, factMountPrefix); ok {
			mount, _ := strconv.Unquote(quoted) // a fact from elsewhere then names no mount
			r.how.Mounts = append(r.how.Mounts, mount)
		}
	}
	if err := hostpath.Identity(t.Instance.StateDir).CheckMounted(r.path); err != nil {
		return r, PlaceError{fmt.Errorf("%w, so a restore would fill the disk below it: mount the disk; if it is gone for good, first run isonomia snapshot --new-disk %s", err, t.Instance.HostPath)}
	}
	if hostpath.Identity(t.Instance.StateDir).IsOnOtherDisk(r.path) && !t.Stage.InPlace() && hostpath.HasFiles(ctx, r.path) {
		return r, PlaceError{fmt.Errorf("%s is on another disk than before, and a restore would delete that disk's files, which are in no snapshot: first run isonomia snapshot --new-disk %[1]s", t.Instance.HostPath)}
	}
	if err := t.checkMayWriteHostPath(r.path, r.facts); err != nil {
		return r, err
	}
	r.changes, err = d.cfg.Objects.CompareState(ctx, root, r.path, r.how)
	if err == nil && disk.Same(r.path, string(t.Stage)) {
		err = disk.RoomForFiles(string(t.Stage), budget.Amount{Bytes: r.changes.Growth, Inodes: r.changes.InodeGrowth})
	}
	switch {
	case disk.IsFull(err) && t.Stage.InPlace(): // an estimate must not prevent the return to files that did fit
		return r, nil
	case err != nil && !errors.Is(err, snapshotstore.ErrMissing):
		return r, PlaceError{err}
	}
	return r, err
}

// checkMayWriteHostPath refuses a snapshot from elsewhere for a path in which no container can write.
func (t Target) checkMayWriteHostPath(path string, facts map[string]string) error {
	if facts[factPath] != t.Instance.HostPath && t.HostPath.Unprivileged && belongsToRoot(path) && !t.Stage.InPlace() {
		return PlaceError{fmt.Errorf("only root can write to %s, and this snapshot was not taken there: let containers write to it, or let them act as its owners with isonomia node allow --allow-owners %[1]s", path)}
	}
	return nil
}

// belongsToRoot reports whether no other user can replace what is in a path. A snapshot that a deployer has made up would do that.
func belongsToRoot(path string) bool {
	const groupWrites, othersWrite = 0o020, 0o002
	info, err := os.Lstat(path)
	if err != nil {
		return false
	}
	st, _ := info.Sys().(*syscall.Stat_t)
	return st.Uid == 0 && st.Mode&othersWrite == 0 && (st.Gid == 0 || st.Mode&groupWrites == 0)
}

// loadHostPath is Load for a host path. It changes nothing before it knows that the whole snapshot is readable and fits.
func (d *Store) loadHostPath(ctx context.Context, t Target, snap state.Snapshot) (Loaded, error) {
	began := time.Now()
	r, err := d.beginHostPathRestore(ctx, t, snap)
	if err != nil || r.facts[hostpath.FactSpecialFile] != "" {
		return Loaded{Replaced: t.Stage.InPlace()}, err
	}
	info, err := d.write(ctx, snap, r.path, snapshotstore.RestoreOptions{InPlace: &r.how})
	if r.how.Unprivileged { // capabilities would give the containers more power than they have
		maps.DeleteFunc(r.facts, func(name, _ string) bool { return strings.HasPrefix(name, statedir.MarkPrefix) })
	}
	if err == nil {
		err = setMarks(r.path, r.facts)
	}
	if err == nil {
		err = hostpath.Identity(t.Instance.StateDir).Record(t.Instance.HostPath)
	}
	if err == nil {
		err = t.Stage.endInPlaceRestore()
	}
	if err != nil {
		return Loaded{Replaced: true}, PlaceError{err}
	}
	return Loaded{Written: info.Written, Took: time.Since(began)}, nil
}

func (d *Store) beginHostPathRestore(ctx context.Context, t Target, snap state.Snapshot) (r hostPathRestore, err error) {
	if r, err = d.checkHostPathRestore(ctx, t, snap); err != nil || r.facts[hostpath.FactSpecialFile] != "" {
		return r, err
	}
	isEqual := r.changes.Deleted+r.changes.Replaced+r.changes.Added == 0 && !hostpath.IsEmpty(ctx, r.path) // an earlier attempt has filled the path
	isInTheWay := func() bool {
		return t.HostPath.Protected != nil && !isEqual && !t.Stage.InPlace() && !hostpath.IsEmpty(ctx, r.path)
	}
	if whole, _ := d.readThrough.LoadAndDelete(t.Stage); whole != snap.ID && !isInTheWay() {
		if err := d.checkWholeOrFetch(ctx, snap); err != nil {
			return r, err
		}
	}
	if isInTheWay() { // ask again, because reading the snapshot may have taken hours
		return r, PlaceError{t.HostPath.Protected}
	}
	dir := r.path
	if r.how.File {
		dir = filepath.Dir(dir)
	}
	if _, err := os.Lstat(dir); errors.Is(err, fs.ErrNotExist) {
		if err := t.HostPath.CreateDir(dir); err != nil {
			return r, PlaceError{fmt.Errorf("%w; mount the disk that contains the path, or create the directory yourself", err)}
		}
	}
	if t.Stage.InPlace() {
		return r, nil
	}
	marker, err := t.Stage.path(inPlaceRestoreMarkerFile)
	if err != nil {
		return r, err
	}
	return r, durable.WriteFile(marker, nil, 0o600)
}

func setMarks(path string, facts map[string]string) error {
	dir, file, err := directory.OpenHostPath(path)
	if err != nil {
		return err
	}
	defer dir.Close()
	if file != "" {
		return statedir.SetMarksOfFile(dir, file, facts[factFile], facts)
	}
	return statedir.SetMarks(fmt.Sprintf("/proc/self/fd/%d/.", dir.Fd()), facts) // a symlink may have appeared in the path
}

// checkWholeOrFetch reads a whole snapshot, and fetches it again if this node's copy turns out to be damaged.
func (d *Store) checkWholeOrFetch(ctx context.Context, snap state.Snapshot) error {
	err := d.checkChunkHashes(ctx, snap)
	if err == nil || d.isOnRemote(snap) || d.cfg.Fetch(ctx, snap.ID, snapshotstore.FetchOptions{}) != nil {
		return err
	}
	return d.checkChunkHashes(ctx, snap)
}
