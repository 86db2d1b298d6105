package agent

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/user"
	"path/filepath"
	"slices"
	"strconv"
	"syscall"

	"github.com/isonomia-mesh/isonomia/activate/confine"
	"github.com/isonomia-mesh/isonomia/activate/image/rootfs"
	"github.com/isonomia-mesh/isonomia/activate/net/handoff"
	"github.com/isonomia-mesh/isonomia/activate/process"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// unpackImage adds the form of its image that an instance needs, if the package was laid out for another instance.
func (i *instances) unpackImage(ctx context.Context, _ *state.State, r state.Instance) error {
	if !r.Spec.Launch.Image {
		return nil
	}
	if _, err := rootfs.Open(filepath.Join(i.cfg.Packages, r.Spec.Package), rootfs.OwnersFor(r.Spec.User, r.Spec.Launch)); err == nil {
		return nil
	}
	return i.cfg.FetchPackage(ctx, r.Spec.Package)
}

// fetchPackages brings those of another node's instance here.
func (i *instances) fetchPackages(ctx context.Context, s *state.State, r state.Instance) error {
	for _, tree := range r.Spec.Packages() {
		if _, err := os.Stat(filepath.Join(i.cfg.Packages, tree)); err == nil {
			continue
		}
		if err := i.cfg.FetchPackage(ctx, tree); err != nil {
			return fmt.Errorf("fetch the image and the files of %s: %w", r.Service, err)
		}
	}
	return cmp.Or(i.unpackImage(ctx, s, r), i.guardAllOf(r))
}

// A package may contain passwords, so only the services that use it may read it. Several services can share one. So its directory has an
// access control list with the group of each such service. Dependents that use a service's files are in that group, too.

// guardAllOf writes the access control lists of all packages of an instance.
func (i *instances) guardAllOf(r state.Instance) (err error) {
	for _, tree := range r.Spec.Packages() {
		err = errors.Join(err, i.guard(tree))
	}
	return err
}

// guarded caches the specs from which a package's list was made, and the directory's version afterwards.
type guarded struct {
	specs    state.Table[state.InstanceSpec]
	replicas state.Table[state.Replication]
	systems  state.Table[state.System]
	dir      directory
}

// directory identifies a version of a directory: it differs after a change or a replacement.
type directory struct {
	inode   uint64
	changed syscall.Timespec
}

func lookAtDirectory(path string) (d directory) {
	if fi, err := os.Stat(path); err == nil {
		st := fi.Sys().(*syscall.Stat_t)
		d = directory{st.Ino, st.Ctim}
	}
	return d
}

// guard writes a package's access control list.
func (i *instances) guard(tree string) error {
	i.guarding.Lock() // so that the newest State has the last word
	defer i.guarding.Unlock()
	s := i.cfg.Replica.State()
	dir := filepath.Join(i.cfg.Packages, tree)
	if os.Geteuid() != 0 { // all services are the agent's user
		return os.Chmod(dir, 0o700)
	}
	if last, ok := i.guards[tree]; ok && last.specs == s.Specs && last.replicas == s.Replication && last.systems == s.Systems && last.dir == lookAtDirectory(dir) {
		return nil
	}
	delete(i.guards, tree)
	var groups []uint32
	users := map[string]uint32{}
	everybody, image := false, false
	for r := range s.InstancesAndReplicasOn(i.cfg.Node) {
		if !slices.Contains(r.Spec.Packages(), tree) {
			continue
		}
		if r.Spec.Launch.Image && r.Spec.Package == tree { // its services see the files in a root directory of their own
			image = true
			continue
		}
		if r.Spec.Type == types.Package { // an ingress may serve it
			groups = append(groups, handoff.UID)
		}
		// A site's ingress is gone before its package is, and that must not open the package.
		everybody = everybody || forMachine(s, r.InstanceSpec) && (!r.Obsolete || isOpenToEverybody(dir))
		if r.Spec.UID > 0 {
			groups = append(groups, uint32(r.Spec.UID))
		}
		if _, known := users[r.Spec.User]; known || r.Spec.User == "" {
			continue
		}
		if u, err := user.Lookup(r.Spec.User); err == nil {
			if uid, err := strconv.ParseUint(u.Uid, 10, 32); err == nil {
				users[r.Spec.User] = uint32(uid)
			}
		}
	}
	if image {
		if err := process.Dress(dir); err != nil {
			return err
		}
	}
	if err := confine.Readers(dir, slices.Collect(maps.Values(users)), groups, everybody); err != nil {
		return fmt.Errorf("restrict access to package %.12s to the services that use it: %w", tree, err)
	}
	i.guards[tree] = guarded{s.Specs, s.Replication, s.Systems, lookAtDirectory(dir)}
	return nil
}

func isOpenToEverybody(dir string) bool {
	info, err := os.Stat(dir)
	return err == nil && info.Mode().Perm()&0o001 != 0
}

// forMachine reports whether programs outside Isonomia read a service's package: users of an installed package, systemd, or the server of a
// Dysnomia module. They run as other users. A site is not for them, because it may be behind a password, and have files that are never served.
func forMachine(s *state.State, r state.InstanceSpec) bool {
	switch r.Spec.Type {
	case types.Package:
		isSite := slices.ContainsFunc(s.Systems.At(r.System).AllIngresses(), func(in state.Ingress) bool { return in.ServesFilesOf(r.Service) })
		return types.PackageTargetDir.In(r.Spec.Settings) != "" || !isSite && !isOfCompose(s, r)
	case types.SystemdUnit, types.Dysnomia:
		return true
	case types.Fileset:
		return types.FilesetTargetDir.In(r.Spec.Settings) != ""
	}
	return false
}

// guardAll writes the access control lists of all packages on disk, including those that earlier releases unpacked.
func (i *instances) guardAll() {
	entries, _ := os.ReadDir(i.cfg.Packages)
	for _, e := range entries {
		if e.IsDir() && e.Name()[0] != '.' {
			if err := i.guard(e.Name()); err != nil {
				i.cfg.Log.Warn("cannot set the access permissions of a package's files", "err", err)
			}
		}
	}
}

// guardSites follows the ingresses, which can begin or cease to serve a package that is installed already.
func (i *instances) guardSites(s *state.State) {
	if i.guardedSystems == s.Systems {
		return
	}
	i.guardedSystems = s.Systems
	for r := range s.InstancesAndReplicasOn(i.cfg.Node) {
		if r.Spec.Type != types.Package || r.Phase != state.Active || r.Spec.Package == "" {
			continue
		}
		if err := i.guard(r.Spec.Package); err != nil {
			i.cfg.Log.Warn("cannot set the access permissions of a package's files", "err", err)
		}
	}
}
