package compose

import (
	"cmp"
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

// Data says where this machine may have existing data of a volume.
type Data struct {
	Docker   string // Docker's name for the volume, if it is a named volume
	External bool
	ForUser  bool // a service that writes to the volume starts as a non-root user

	// Dir, Shown and Omissions are set only if the volume is a non-empty directory of the project.
	Dir, Shown string
	Omissions  func() (Omissions, error)
}

func (s *service) startsAsRoot() bool {
	user, _, _ := strings.Cut(cmp.Or(s.User, s.image.RunAs), ":")
	return slices.Contains([]string{"", "0", "root"}, user)
}

// recordExistingData records where a volume's initial data may be. It does not read the directory, which may be unreadable after the first deploy.
func (t *translator) recordExistingData(s *storageService, hasFiles bool) {
	if hasFiles {
		s.data.Dir, s.data.Shown = s.path, t.displayPath(s.path)
		s.data.Omissions = func() (Omissions, error) { return t.findOmittedFiles(s.path) }
	}
	t.Data[s.name] = s.data
}

const (
	dockerCommandTimeout = 5 * time.Second
	dockerVolumesDir     = "/var/lib/docker/volumes"
)

// dockerOutput runs a docker command and returns its output, or "" if Docker is missing, fails or times out.
func dockerOutput(ctx context.Context, args ...string) string {
	ctx, cancel := context.WithTimeout(ctx, dockerCommandTimeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, "docker", args...)
	cmd.WaitDelay = time.Second
	out, err := cmd.Output()
	if err != nil {
		return ""
	}
	return strings.TrimSpace(string(out))
}

// DockerVolume returns the directory of a Docker volume, or "" if there is no such volume. It also works if Docker is stopped.
func DockerVolume(ctx context.Context, name string) string {
	if !volumeLabelPattern().MatchString(name) {
		return ""
	}
	if dir := dockerOutput(ctx, "volume", "inspect", "--format", "{{.Mountpoint}}", name); dir != "" {
		return dir
	}
	dir := filepath.Join(dockerVolumesDir, name, "_data")
	if _, err := os.Stat(dir); err != nil {
		return ""
	}
	return dir
}

// DockerUsers returns the running Docker containers that mount source, which is a volume name or an absolute path.
func DockerUsers(ctx context.Context, source string) []string {
	return strings.Fields(dockerOutput(ctx, "ps", "--filter", "volume="+source, "--format", "{{.Names}}"))
}
