package randomops

import (
	"crypto/sha256"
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

// Definition is a service's entry in a Compose file.
type Definition struct {
	Version Version
	Mounts  []Data // sorted
}

func (d Definition) equal(other Definition) bool {
	return d.Version == other.Version && slices.Equal(d.Mounts, other.Mounts)
}

// Project is a Compose file, or what is deployed. Its methods return changed copies.
type Project map[Service]Definition

// wholeProject has all services with all their data.
func (s Site) wholeProject(v Version) Project {
	p := Project{}
	for _, d := range s.dataSets() {
		p[d.Service] = Definition{v, slices.Sorted(slices.Values(append(p[d.Service].Mounts, d.Name)))}
	}
	return p
}

func (p Project) with(s Service, d Definition) Project {
	changed := Project{}
	maps.Copy(changed, p)
	changed[s] = d
	return changed
}

func (p Project) without(s Service) Project {
	changed := maps.Clone(p)
	delete(changed, s)
	return changed
}

func (p Project) has(s Service) bool { return p[s].Version != 0 }

func (p Project) mounts(d DataSet) bool { return slices.Contains(p[d.Service].Mounts, d.Name) }

// differences returns the services that only one project has, or that the two define differently.
func (p Project) differences(other Project) []Service {
	return slices.DeleteFunc(slices.Clone(Services), func(s Service) bool { return p[s].equal(other[s]) })
}

func (p Project) String() string {
	var parts []string
	for _, s := range Services {
		if p.has(s) {
			parts = append(parts, fmt.Sprintf("%s v%d %v", s, p[s].Version, p[s].Mounts))
		}
	}
	return strings.Join(parts, ", ")
}

// Checkout returns the project's files by their paths. A path that ends with a slash is an empty directory.
// Each version of a service has other files in a directory that no container writes to, so that an update edits one file and deletes another.
func (p Project) Checkout(image string, site Site) map[string]string {
	files := map[string]string{"compose.yaml": p.compose(image, site)}
	for _, d := range DataSets {
		if d.inCheckout != "" {
			files[fmt.Sprintf(d.inCheckout, d.Name)] = ""
		}
	}
	for s, d := range p {
		files[fmt.Sprintf("conf-%s/version", s)] = fmt.Sprint(d.Version)
		files[fmt.Sprintf("conf-%s/only-%d", s, d.Version)] = s.Values()[2]
		files[fmt.Sprintf("%s.env", s)] = "PLAIN=" + s.Values()[1]
	}
	return files
}

// Values returns texts that only the service and managers may know: one in the Compose file, one in an env file, and one in a mounted file.
func (s Service) Values() []string {
	incompressible := sha256.Sum256([]byte(s)) // so that it can be found in a package
	return []string{"k3xq7-yaml-of-" + string(s), "w8rz2-env-of-" + string(s), string(incompressible[:])}
}

// compose returns the file. Its image needs busybox and the entry point sh -ec, and may declare the volume /data.
func (p Project) compose(image string, site Site) string {
	var services, volumes strings.Builder
	for _, s := range Services {
		if !p.has(s) {
			continue
		}
		mounts := []string{fmt.Sprintf("'./conf-%s:/conf'", s)}
		for _, d := range DataSets {
			if d.Service != s || !p.mounts(d) {
				continue
			}
			mounts = append(mounts, "'"+d.mount()+"'")
			if d.declaration != "" {
				fmt.Fprintf(&volumes, "  %s: %s\n", d.Name, d.declaration)
			}
		}
		fmt.Fprintf(&services, "  %s:\n    <<: *common\n    environment: {VERSION: '%d', ANSWER: *answer, OWN: %s}\n    env_file: %[1]s.env\n    ports: ['%[4]d:80']\n    volumes: [%s]\n",
			s, p[s].Version, s.Values()[0], s.Port(), strings.Join(mounts, ", "))
		if s == DB && site.Nodes > 1 {
			services.WriteString("    x-isonomia: {placement: {apart_from: [web]}}\n")
		}
	}
	settings := "{}"
	if site.SkipsUpdateSnapshots {
		settings = "{backups: {at_upgrade: false}}"
	}
	return fmt.Sprintf(`name: %s
x-isonomia: %s
x-answer: &answer '%s'
x-common: &common
  image: %s
  command: ['[ $$VERSION != %d ]; exec busybox nc -ll -p 80 -e /bin/sh -ec "$$ANSWER"']
  stop_signal: SIGKILL
  tmpfs: /data
  deploy: {update_config: {monitor: 200ms}}
services:
%svolumes:
%s`, System, settings, strings.ReplaceAll(answerScript, "$", "$$"), image, broken, &services, &volumes)
}
