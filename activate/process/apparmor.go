package process

import (
	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/internal/linux/apparmor"
)

// loadImageProfile loads the AppArmor profile for an instance that runs an image. The keeper cannot, because only its reaper may wait for a child.
func loadImageProfile(in activate.Instance) {
	if in.Spec.Launch.Image {
		_ = apparmor.Load() // most images run without the profile too, and doctor reports the error
	}
}
