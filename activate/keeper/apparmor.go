package keeper

import (
	"github.com/isonomia-mesh/isonomia/activate/oci"
	"github.com/isonomia-mesh/isonomia/internal/linux/apparmor"
)

// withImageAppArmorProfile extends the mount setup of an image without isolation, so that its program gets the AppArmor profile for images. That
// clears the program's PDEATHSIG, so it gets the profile only if the launcher shell can kill it when the keeper dies.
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
