package agent

import (
	"context"
	"errors"
	"path/filepath"
	"slices"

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
	return refusal(allowed, asked)
}

// checkModule refuses to have a module work as root, by the settings of an instance, where this node does not allow that. An instance that never
// started is stopped and saved, too.
func (i *instances) checkModule(in activate.Instance) error {
	return refusal(i.cfg.Allowed, rights.Asked{Root: rights.Of(state.Spec{Type: in.Type, Settings: in.Settings}).Root})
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
