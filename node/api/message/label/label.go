// Package label maps internal service names back to the names in a project's Compose file. Translating that file gives volumes, mounts and ports
// generated names, such as volume-db-data, files-localsettings-php and p80, and turns my_app into my-app. State and the fields of JSON keep the
// generated names, because they identify the data.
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
	Services map[string]string // the labels of volumes and mounts, and of services whose names differ in the model, by their service in the model
	// HasData reports whether a service has data of its own, so that its name cannot mean a volume. If it is nil, none has.
	HasData func(service string) bool
}

// With returns the set with the labels of a newer deployment added.
func (s Set) With(newer Set) Set {
	if !newer.Compose {
		return s
	}
	all := map[string]string{}
	for service, label := range s.Services {
		if name, isPath := strings.CutPrefix(label, HostPath("")); isPath && newer.Services[newer.Find(name)] == Volume(name) {
			label = "former " + label // volumes_below has made a volume of the path, which the path now means
		}
		if s.IsStorage(service) { // only data outlives its deployment
			all[service] = label
		}
	}
	maps.Copy(all, newer.Services)
	return Set{Compose: true, Services: all, HasData: s.HasData}
}

// Of returns the label of a service, or else its name.
func (s Set) Of(service string) string { return cmp.Or(s.Services[service], service) }

// IsStorage reports whether a service is a volume, a mount or a host path. Only their labels have several words.
func (s Set) IsStorage(service string) bool { return strings.Contains(s.Services[service], " ") }

// MountedPath returns the path, relative to the Compose file, of the project's file or directory that a service holds.
func (s Set) MountedPath(service string) (path string, ok bool) {
	return strings.CutPrefix(s.Services[service], Mount(""))
}

// HostPathAround returns the host path that contains a path and is saved in its place, or "".
func (s Set) HostPathAround(typed string) (outer string) {
	for _, label := range s.Services {
		if name, isPath := strings.CutPrefix(label, HostPath("")); isPath && strings.HasPrefix(path.Clean(typed), name+"/") && len(name) > len(outer) {
			outer = name
		}
	}
	return outer
}

// Find returns the internal service name of a volume or mount, given its name in the Compose file. It returns "" if there is none.
func (s Set) Find(typed string) string {
	if name, isExplicit := strings.CutPrefix(typed, explicitVolumePrefix); isExplicit && !strings.HasPrefix(name, "/") {
		typed = Volume(name)
	}
	mount := path.Clean(typed)
	if strings.HasPrefix(typed, "./") && mount != "." {
		mount = "./" + mount
	}
	wanted := []string{typed, HostPath(mount), Volume(typed)} // if a path has both labels, it has become a host path again
	if strings.HasPrefix(typed, "/") {
		wanted = append(wanted, Volume(mount))
	} else if strings.HasPrefix(typed, ".") {
		wanted = append(wanted, Mount(mount))
	}
	for _, want := range wanted {
		found := ""
		for service, label := range s.Services {
			if label == want && s.IsStorage(service) {
				found = max(found, service) // the same answer each time, and the volume for a file before the directory that it has replaced
			}
		}
		if found != "" {
			return found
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
