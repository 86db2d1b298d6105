// Package label maps internal service names back to the names in a project's Compose file. Translating that file gives volumes, mounts and ports
// generated names, such as volume-db-data, files-localsettings-php and p80. State, JSON keys and suggested commands keep the generated names, because
// they identify the data.
package label

import (
	"cmp"
	"maps"
	"path"
	"strconv"
	"strings"
)

// Volume returns the label of a named volume.
func Volume(name string) string { return "volume " + name }

// Mount returns the label of a file or directory of the project, whose path is relative to the Compose file.
func Mount(source string) string { return "mount " + source }

// HostPath returns the label of a directory or file of a node.
func HostPath(name string) string { return "path " + name }

// Port returns the name that the model gives to a port inside a container.
func Port(number int) string { return "p" + strconv.Itoa(number) }

// Set has the labels of one system. The zero value is that of a system with an HCL model, and changes nothing.
type Set struct {
	Compose  bool              // the system is a Compose project
	Services map[string]string // the labels of volumes and mounts, by their service in the model
}

// With returns the set with the labels of a newer deployment added.
func (s Set) With(newer Set) Set {
	if !newer.Compose {
		return s
	}
	all := map[string]string{}
	maps.Copy(all, s.Services)
	maps.Copy(all, newer.Services)
	return Set{Compose: true, Services: all}
}

// Of returns the label of a service, or else its name.
func (s Set) Of(service string) string { return cmp.Or(s.Services[service], service) }

// MountedPath returns the path, relative to the Compose file, of the project's file or directory that a service holds.
func (s Set) MountedPath(service string) (path string, ok bool) {
	return strings.CutPrefix(s.Services[service], Mount(""))
}

// Find returns the internal service name of a volume or mount, given its name in the Compose file. It returns "" if there is none.
func (s Set) Find(typed string) string {
	mount := path.Clean(typed)
	if strings.HasPrefix(typed, "./") && mount != "." {
		mount = "./" + mount
	}
	for service, label := range s.Services {
		if label == typed || label == Volume(typed) || label == HostPath(mount) || strings.HasPrefix(typed, ".") && label == Mount(mount) {
			return service
		}
	}
	return ""
}

// ContainerPort returns the number inside the container for a port of a Compose project; 0 for any other port.
func (s Set) ContainerPort(name string) int {
	number, _ := strconv.Atoi(strings.TrimPrefix(name, "p"))
	if !s.Compose || number <= 0 || Port(number) != name {
		return 0
	}
	return number
}
