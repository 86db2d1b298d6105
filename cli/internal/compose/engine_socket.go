package compose

import (
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"
)

const noDockerHint = "No Docker runs these services, so a program cannot list or manage containers. To replace a reverse proxy, use ingress in x-isonomia. To replace a dashboard, use isonomia ui."

// engineSocket matches the paths of the sockets of container engines, and of Docker's pipes on Windows.
var engineSocket = pattern(`(?i)(^|/)(docker|dockerd|dockershim|cri-dockerd|podman|containerd|crio|balena|balena-engine)(\.raw)?\.sock(\.raw)?$|/pipe/docker\w+$`)

// socketName returns the last name of a path if that is the socket of a container engine, and otherwise "".
func socketName(file string) string {
	if file = path.Clean(strings.ReplaceAll(file, `\`, "/")); engineSocket().MatchString(file) {
		return path.Base(file)
	}
	return ""
}

// leavesOutEngineSocket warns of a mount of Docker's socket, and reports whether m is one. Most programs with such a mount only
// display containers, and work without it.
func (t *translator) leavesOutEngineSocket(s *service, m mount) bool {
	name := socketName(m.Source)
	wasRefused := slices.Contains([]string{"docker.sock", "podman.sock", "containerd.sock"}, name) && !t.inProject(m)
	if name == "" {
		name = socketName(m.Target) // the source may be a variable with any path
	}
	if name == "" || m.Type != types.VolumeTypeBind && m.Type != types.VolumeTypeNamedPipe {
		return false
	}
	if !wasRefused && t.project.deployed.mountsAt(s.name, m.Target) { // an earlier release took it for an ordinary path
		return false
	}
	t.warn(m.at, noDockerHint, "%s is not mounted into %s, so whatever the service does with that socket will not work", name, s.Name)
	return true
}

// mountsAt reports whether a deployed service has a volume, files or a path of the node at a target.
func (d *deployment) mountsAt(service, target string) bool {
	_, block, _ := strings.Cut(d.Model, "\nservice \""+service+"\" {\n")
	block, _, _ = strings.Cut(block, "\n}\n")
	return regexp.MustCompile(`(?m)^ *(mounts?|path) .*[":]` + regexp.QuoteMeta(target) + `(:ro)?"`).MatchString(block)
}
