package compose

import (
	"cmp"
	"slices"
	"strings"

	"github.com/isonomia-mesh/isonomia/activate/image/listing"
)

// Data says where this machine may have existing data of a volume.
type Data struct {
	Docker   string // Docker's name for the volume, if it is a named volume
	External bool
	ForUser  bool         // a service that writes to the volume starts as a non-root user
	Mounts   []MountPoint // where services mount the volume

	HostPath FormerHostPath // set if the volume takes the place of a host path

	// Dir, Shown and Source are set only if the volume is a non-empty directory of the project.
	Dir, Shown string
	Source     func() (listing.Source, error)
}

// MountPoint is a path in the containers of a service.
type MountPoint struct {
	Service string // as the Compose file names it
	Path    string
}

func (m MountPoint) String() string { return m.Path + " of " + m.Service }

// NewAnonymousVolumes returns the anonymous volumes of the services that this deployment adds. Those of a job hold no data.
func (m *Model) NewAnonymousVolumes() []MountPoint {
	return slices.DeleteFunc(slices.Clone(m.anonymous), func(at MountPoint) bool {
		name := toValidModelName(at.Service)
		return m.Config.Service(name) == nil || m.project.deployed.hasVolume(name)
	})
}

func (s *service) startsAsRoot() bool {
	user, _, _ := strings.Cut(cmp.Or(s.User, s.image.RunAs), ":")
	return slices.Contains([]string{"", "0", "root"}, user)
}

// recordExistingData records where a volume's initial data may be. It does not read the directory, which may be unreadable after the first deploy.
func (t *translator) recordExistingData(s *storageService, hasFiles bool) {
	if hasFiles {
		s.data.Dir, s.data.Shown = s.path, t.displayPath(s.path)
		s.data.Source = (&ProjectFiles{Path: s.path, IsVolume: true, projectDir: t.project.Dir, copyFiles: t.project.copyFiles}).Source
	}
	t.Data[s.name] = s.data
}
