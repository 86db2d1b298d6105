package keeper

import (
	"github.com/isonomia-mesh/isonomia/activate/internal/oci"
	"github.com/isonomia-mesh/isonomia/internal/linux/apparmor"
)

// withImageAppArmorProfile extends the view of an image without isolation, so that its program gets the AppArmor profile for images.
// That costs the program its PDEATHSIG, so the launcher must kill it if the keeper dies. If the launcher cannot, it gets no profile.
func (k *keeper) withImageAppArmorProfile(in *instance, view func() (leave func(), err error)) func() (leave func(), err error) {
	if in.spec.Root == nil || !in.group.HoldsFamily() || !apparmor.Usable() {
		return view
	}
	if err := k.registerWithLauncher(in); err != nil {
		k.log.Warn("cannot give an image its own AppArmor profile", "id", in.spec.ID, "error", err)
		return view
	}
	return func() (func(), error) {
		cancel := apparmor.EnterAtExec()
		leave, err := view()
		if err != nil {
			cancel()
			return nil, err
		}
		return func() {
			leave()
			cancel()
		}, nil
	}
}

// registerWithLauncher makes the launcher shell kill the instance's processes if the keeper dies. removeContainer undoes that.
func (k *keeper) registerWithLauncher(in *instance) error {
	if _, err := k.ensureLauncher(); err != nil {
		return err
	}
	group, _ := in.group.Dirs()
	return oci.Bundle{Cgroup: group}.MakeEmpty()
}
