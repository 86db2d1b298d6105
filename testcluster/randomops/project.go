package randomops

import (
	"fmt"
	"maps"
	"slices"
	"strings"
)

// System is the name of the project.
const System = "random-records"

// Service names a service of the project.
type Service string

// Web and DB never share a node, if there are several. Edits add and remove Worker.
const (
	Web    Service = "web"
	DB     Service = "db"
	Worker Service = "worker"
)

// Services lists all that a file can have.
var Services = []Service{Web, DB, Worker}

// Port is the port that the service publishes.
func (s Service) Port() int { return 8080 + slices.Index(Services, s) }

// Version tells a service's definitions apart.
type Version int

// broken is a version whose container exits at once.
const broken Version = -1

// Flaw says how the update to a version fails after that version has confirmed records.
type Flaw string

// The test watches for the records, and then causes the failure.
const (
	Crashes   Flaw = "crashes"
	IsAborted Flaw = "is aborted"
	// Migrates crashes too, and leaves data on which no other version starts. The test then types the command that status names.
	Migrates Flaw = "migrates"
)

// Definition is a service's entry in the project's file.
type Definition struct {
	Version Version
	Mounts  []Data // sorted
	Flaw    Flaw
	Place
}

// Place has the settings that decide where a service's data is looked for. None of them may change which records the service has.
type Place struct {
	Renamed     bool // the service has another name
	DataRenamed bool // so have its named volumes, or its fileset
	InVolume    bool // its host path is a volume
}

// renamed ends a new name.
const renamed = "-new"

// ServiceNamed returns the service that has a name now, and false for any other part of the project.
func ServiceNamed(name string) (Service, bool) {
	s := Service(strings.TrimSuffix(name, renamed))
	return s, slices.Contains(Services, s)
}

func (d Definition) equal(other Definition) bool { return d.looksLike(other) && d.Place == other.Place }

// looksLike compares what a service's answer shows.
func (d Definition) looksLike(other Definition) bool {
	return d.Version == other.Version && slices.Equal(d.Mounts, other.Mounts)
}

// image changes in about every second update.
func (d Definition) image() string { return Images[d.Version&1] }

// Project is the project's file, or what is deployed. Its methods return changed copies.
type Project map[Service]Definition

// wholeProject has all services with all their data.
func (s Site) wholeProject(v Version) Project {
	p := Project{}
	for _, d := range s.dataSets() {
		p[d.Service] = Definition{Version: v, Mounts: toggled(p[d.Service].Mounts, d.Name)}
	}
	return p
}

func (p Project) with(s Service, d Definition) Project {
	changed := Project{}
	maps.Copy(changed, p)
	changed[s] = d
	return changed
}

func (p Project) edited(s Service, edit func(*Definition)) Project {
	d := p[s]
	edit(&d)
	return p.with(s, d)
}

func (p Project) withVersion(s Service, v Version) Project {
	return p.edited(s, func(d *Definition) { d.Version = v })
}

// withToggled adds or removes a mount.
func (p Project) withToggled(data DataSet) Project {
	return p.edited(data.Service, func(d *Definition) { d.Mounts = toggled(d.Mounts, data.Name) })
}

func toggled(mounts []Data, d Data) []Data {
	if i := slices.Index(mounts, d); i >= 0 {
		return slices.Delete(slices.Clone(mounts), i, i+1)
	}
	return slices.Sorted(slices.Values(append(slices.Clone(mounts), d)))
}

func (p Project) without(s Service) Project {
	changed := maps.Clone(p)
	delete(changed, s)
	return changed
}

func (p Project) has(s Service) bool { return p[s].Version != 0 }

func (p Project) mounts(d DataSet) bool { return slices.Contains(p[d.Service].Mounts, d.Name) }

func (p Project) nameOf(s Service) string {
	if p[s].Renamed {
		return string(s) + renamed
	}
	return string(s)
}

func (p Project) sourceOf(d DataSet) string {
	if p[d.Service].DataRenamed && (d.Kind == namedVolume || d.Kind == fileset) {
		return d.Source() + renamed
	}
	return d.Source()
}

// differences returns the services that only one project has, or that the two define differently.
func (p Project) differences(other Project) []Service {
	return slices.DeleteFunc(slices.Clone(Services), func(s Service) bool { return p[s].equal(other[s]) })
}

func (p Project) String() string {
	var parts []string
	for _, s := range Services {
		if !p.has(s) {
			continue
		}
		part := strings.TrimSpace(fmt.Sprintf("%s v%d %v %s", s, p[s].Version, p[s].Mounts, p[s].Flaw))
		if p[s].Place != (Place{}) {
			part += fmt.Sprintf(" %+v", p[s].Place)
		}
		parts = append(parts, part)
	}
	return strings.Join(parts, ", ")
}
