// Package label shows a Compose project in the words of its file. The translation into a model gives volumes, mounts and ports
// names of its own, such as volume-db-data, files-localsettings-php and p80. State, JSON keys and suggested commands keep those
// names, because data is found by them.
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

// Find returns the service of the volume or the mount that a person has typed as the Compose file spells it; "" if there is none.
func (s Set) Find(typed string) string {
	mount := path.Clean(typed)
	if strings.HasPrefix(typed, "./") && mount != "." {
		mount = "./" + mount
	}
	for service, label := range s.Services {
		if label == typed || label == Volume(typed) || strings.HasPrefix(typed, ".") && label == Mount(mount) {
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
