package agent

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/user"
	"path/filepath"
	"slices"
	"strconv"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/model/rights"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// checkRights refuses an instance that asks for more than this node's own configuration allows.
func (i *instances) checkRights(_ context.Context, s *state.State, r state.Instance) error {
	if len(r.Spec.Settings) > 0 { // secrets and places of packages are filled in only here
		r.Spec.Settings = i.of(s, r.InstanceSpec, r.Claim).Settings
	}
	asked, allowed := rights.Of(r.Spec), i.cfg.Allowed
	if filepath.IsAbs(asked.Link) { // a package that is shown in an allowed place may have links that lead out of it
		dir, name := filepath.Split(filepath.Clean(asked.Link))
		asked.Link = filepath.Join(realPath(dir), name)
		allowed.Paths = slices.Clone(allowed.Paths)
		for _, dir := range slices.Concat(allowed.Paths, rights.LinkDirs) {
			if real := realPath(dir); real != dir {
				allowed.Paths = append(allowed.Paths, real)
			}
		}
	}
	return cmp.Or(refusal(allowed, asked), checkID(allowed, r.Spec.UID))
}

// checkModule refuses to have a module work as root, by the settings of an instance, where this node does not allow that. An instance that never
// started is stopped and saved, too.
func (i *instances) checkModule(in activate.Instance) error {
	asked := rights.Asked{Root: rights.Of(state.Spec{Type: in.Type, Settings: in.Settings}).Root}
	return cmp.Or(refusal(i.cfg.Allowed, asked), checkID(i.cfg.Allowed, in.Spec.UID))
}

// firstFreeID is the lowest id that distributions do not keep for the system.
const firstFreeID = 1000

// checkID refuses a service's number that means something on this machine: the service gets that user and that group. 0 stands for no number.
func checkID(allowed rights.Allowed, id int) error {
	if allowed.Root || id == 0 || os.Geteuid() != 0 {
		return nil
	}
	whose := "the system"
	if g, err := user.LookupGroupId(strconv.Itoa(id)); err == nil {
		whose = "the group " + g.Name
	} else if u, err := user.LookupId(strconv.Itoa(id)); err == nil {
		whose = "the user " + u.Username
	} else if id >= firstFreeID && id != os.Getegid() {
		return nil
	}
	return fmt.Errorf("its user id %d belongs to %s on this node: choose another range in the block ids \"uids\" (or isonomia agent --allow-root)", id, whose)
}

func refusal(allowed rights.Allowed, asked rights.Asked) error {
	if why := allowed.Refusal(asked); why != "" {
		return errors.New("this node " + why)
	}
	return nil
}

// realPath follows the links in as much of an absolute path as exists.
func realPath(path string) string {
	path = filepath.Clean(path)
	if real, err := filepath.EvalSymlinks(path); err == nil || path == "/" {
		return real
	}
	return filepath.Join(realPath(filepath.Dir(path)), filepath.Base(path))
}
