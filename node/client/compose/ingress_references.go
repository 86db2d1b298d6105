package compose

import (
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/isonomia-mesh/isonomia/internal/text/textfile"
	"github.com/isonomia-mesh/isonomia/node/api/message/label"
)

// servicePort identifies a container port of a service, by the service's name in the model.
type servicePort struct {
	service string
	port    int
}

// resolveIngressReferences converts an ingress entry's references to project files and services into the form that the model uses.
func (t *translator) resolveIngressReferences(e *ingressEntry) {
	e.values = maps.Clone(e.values)
	if dir, ok := e.values["files"].(string); ok {
		e.values["files"] = t.addStaticFilesPackage(e.at.withKeys("files"), filepath.Clean(resolvePath(t.project.Dir, dir)))
	}
	if file, ok := e.values["upstream_ca"].(string); ok && !strings.Contains(file, "-----BEGIN") {
		path := resolvePath(t.project.Dir, file)
		text, err := t.readSmallFile(e.at.withKeys("upstream_ca"), path, func(path string) ([]byte, error) { return textfile.ReadFile(path, textfile.MaxSetting) })
		if err != nil {
			t.addError(e.at.withKeys("upstream_ca"), "Set upstream_ca to a file that contains certificates in PEM format.", "%v", err)
		}
		e.values["upstream_ca"] = t.recordFileContent(path, text)
	}
	if address, ok := e.values["forward_auth"].(string); ok {
		t.resolveForwardAuth(e, address)
	}
}

func (t *translator) addStaticFilesPackage(at keyPath, dir string) string {
	shown := t.displayPath(dir)
	if t.recordPathKind(dir) != directoryPath {
		t.addError(at, "Name a directory of the project, as in files: ./public. To publish files from a volume or an image, run a service that serves them.", "%s is not a directory", shown)
		return ""
	}
	if _, hasProject := relativeInside(dir, t.project.Dir); hasProject {
		t.addError(at, "Move the website's files into a subdirectory, and name that directory in files.", "serving %s would publish the whole project", shown)
	}
	for _, volume := range t.writable {
		if _, inside := relativeInside(volume, dir); inside {
			t.addWarning(at, "To publish files that services write, run a service that serves this directory.", "the ingress serves a deployed copy of the files, so clients do not see what services write to %s", shown)
			break
		}
	}
	return t.addStorageService(shown, &storageService{at: at, name: t.sitePackageName(dir), path: dir, isSite: true}).name
}

// Site returns the directory that an ingress serves from a package, or nil.
func (m *Model) Site(service string) *ProjectFiles { return m.sites[service] }

// sitePackageName keeps a site apart from a mount of the same directory, whose package has another form.
func (t *translator) sitePackageName(dir string) string {
	shared, own := t.storageServiceName(filesPackagePrefix, dir), t.storageServiceName(sitePackagePrefix, dir)
	isMounted := slices.ContainsFunc(t.services, func(s *service) bool {
		return slices.ContainsFunc(t.mountsOf(s), func(m mount) bool { return m.ReadOnly && filepath.Clean(m.Source) == dir })
	})
	if t.isMissing(dir) { // the deployed package stays
		isMounted = t.project.deployed.service(own).child("type").hasText("package")
	}
	if isMounted {
		return own
	}
	return shared
}

// resolveForwardAuth converts a forward_auth address to the model's form. It also accepts http://SERVICE:PORT/PATH, as in Traefik's labels. An
// address that names no service is left for the model's parser to check.
func (t *translator) resolveForwardAuth(e *ingressEntry, address string) {
	authority, path, _ := strings.Cut(strings.TrimPrefix(address, "http://"), "/")
	name, digits, hasPort := strings.Cut(authority, ":")
	s := t.byName[name]
	if s == nil {
		if _, err := strconv.Atoi(digits); err == nil { // a name and a numeric port that this project does not have: assume a service of another project
			e.values["forward_auth"] = "http://" + authority + "/" + path
		}
		return
	}
	port, _ := strconv.Atoi(digits)
	if declared := declaredPorts(s.ServiceConfig); !hasPort && len(declared) == 1 {
		port = declared[0]
	}
	if port <= 0 {
		t.addError(e.at.withKeys("forward_auth"), fmt.Sprintf("Write %s:80/%s, with the port inside the container.", name, path), "forward_auth does not say which port of the service to use")
		return
	}
	e.auth, e.values["forward_auth"] = servicePort{s.name, port}, fmt.Sprintf("%s:%s/%s", s.name, label.Port(port), path)
}

func (t *translator) ingressPorts(s *service) map[int]keyPath {
	ports := map[int]keyPath{}
	for _, owner := range t.services {
		for _, e := range owner.ingressEntries {
			for _, needed := range []servicePort{{e.service, e.port}, e.auth} {
				if needed.service == s.name && needed.port != 0 && ports[needed.port] == nil {
					ports[needed.port] = e.at
				}
			}
		}
	}
	return ports
}
