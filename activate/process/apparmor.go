package process

import (
	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/internal/linux/apparmor"
)

// loadImageProfile loads the AppArmor profile for an image. The keeper (process supervisor) cannot, as only its reaper may wait for a child.
func loadImageProfile(in activate.Instance) {
	if in.Spec.Launch.Image {
		_ = apparmor.Load() // the error is ignored, because most images run without the profile too, and isonomia doctor reports it
	}
}
