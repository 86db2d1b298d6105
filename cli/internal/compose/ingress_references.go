package compose

import (
	"fmt"
	"maps"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/isonomia-mesh/isonomia/internal/text/textfile"
)

// servicePort is a port inside the container of a service, which has its name in the model.
type servicePort struct {
	service string
	port    int
}

// resolveEntry rewrites what names files or services of the project in the terms of the model.
func (t *translator) resolveEntry(e *entry) {
	e.values = maps.Clone(e.values)
	if dir, ok := e.values["files"].(string); ok {
		e.values["files"] = t.servedPackage(e.at.in("files"), filepath.Clean(joined(t.project.Dir, dir)))
	}
	if file, ok := e.values["upstream_ca"].(string); ok && !strings.Contains(file, "-----BEGIN") {
		path := joined(t.project.Dir, file)
		text, err := t.readSmallFile(e.at.in("upstream_ca"), path, func(path string) ([]byte, error) { return textfile.ReadFile(path, textfile.MaxSetting) })
		if err != nil {
			t.fail(e.at.in("upstream_ca"), "Set upstream_ca to a file that contains certificates in PEM format.", "%v", err)
		}
		e.values["upstream_ca"] = t.remember(path, text)
	}
	if address, ok := e.values["forward_auth"].(string); ok {
		t.resolveAuth(e, address)
	}
}

// servedPackage returns the name of the package with a directory's files.
func (t *translator) servedPackage(at place, dir string) string {
	shown := t.relative(dir)
	if t.kindOf(dir) != directoryPath {
		t.fail(at, "Name a directory of the project, as in files: ./public. To publish files from a volume or an image, run a service that serves them.", "%s is not a directory", shown)
		return ""
	}
	if _, hasProject := below(dir, t.project.Dir); hasProject {
		t.fail(at, "Move the website's files into a subdirectory, and name that directory in files.", "serving %s would publish the whole project", shown)
	}
	for _, volume := range t.writable {
		if _, inside := below(volume, dir); inside {
			t.warn(at, "To publish files that services write, run a service that serves this directory.", "the ingress serves a deployed copy of the files, so clients do not see what services write to %s", shown)
			break
		}
	}
	return t.addStore(shown, &store{at: at, name: t.storeName(filesPackage, dir), path: dir}).name
}

// resolveAuth also takes http://SERVICE:PORT/PATH, as Traefik's labels have it. It leaves what names no service to the parser.
func (t *translator) resolveAuth(e *entry, address string) {
	authority, path, _ := strings.Cut(strings.TrimPrefix(address, "http://"), "/")
	name, digits, hasPort := strings.Cut(authority, ":")
	s := t.byName[name]
	if s == nil {
		if _, err := strconv.Atoi(digits); err == nil { // the service of another project
			e.values["forward_auth"] = "http://" + authority + "/" + path
		}
		return
	}
	port, _ := strconv.Atoi(digits)
	if declared := declaredPorts(s.ServiceConfig); !hasPort && len(declared) == 1 {
		port = declared[0]
	}
	if port <= 0 {
		t.fail(e.at.in("forward_auth"), fmt.Sprintf("Write %s:80/%s, with the port inside the container.", name, path), "forward_auth does not say which port of the service to use")
		return
	}
	e.auth, e.values["forward_auth"] = servicePort{s.name, port}, fmt.Sprintf("%s:%s/%s", s.name, portName(port), path)
}

// ingressPorts returns the ports of a service that any ingress needs, each with the first place that says so.
func (t *translator) ingressPorts(s *service) map[int]place {
	ports := map[int]place{}
	for _, owner := range t.services {
		for _, e := range owner.entries {
			for _, needed := range []servicePort{{e.service, e.port}, e.auth} {
				if needed.service == s.name && needed.port != 0 && ports[needed.port] == nil {
					ports[needed.port] = e.at
				}
			}
		}
	}
	return ports
}
