package volumes

import "strings"

// The names of the volumes that take the place of a host path, through volumes_below in a Compose file, begin with one of these.
const (
	FormerHostPathPrefix = "hostdir-"
	FormerHostFilePrefix = "hostfile-"
)

// IsFormerHostPath reports whether a shared volume takes the place of a host path.
func IsFormerHostPath(name string) bool {
	return strings.HasPrefix(name, FormerHostPathPrefix) || strings.HasPrefix(name, FormerHostFilePrefix)
}
