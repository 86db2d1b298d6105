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
	Docker   string // the name of a named volume
	External bool
	ForUser  bool // a writer does not start as root

	// These are set for a directory of the project that is not empty.
	Dir, Shown string
	Omissions  func() (Omissions, error)
}

func (s *service) startsAsRoot() bool {
	user, _, _ := strings.Cut(cmp.Or(s.User, s.image.RunAs), ":")
	return slices.Contains([]string{"", "0", "root"}, user)
}

// noteData looks no deeper into a directory: after the first deploy, it need not even be readable.
func (t *translator) noteData(s *store, hasFiles bool) {
	if hasFiles {
		s.data.Dir, s.data.Shown = s.path, t.relative(s.path)
		s.data.Omissions = func() (Omissions, error) { return t.omissions(s.path) }
	}
	t.Data[s.name] = s.data
}

const (
	dockerPatience = 5 * time.Second
	dockerVolumes  = "/var/lib/docker/volumes"
)

// askDocker returns "" if there is no Docker, or it has no answer.
func askDocker(ctx context.Context, args ...string) string {
	ctx, cancel := context.WithTimeout(ctx, dockerPatience)
	defer cancel()
	cmd := exec.CommandContext(ctx, "docker", args...)
	cmd.WaitDelay = time.Second
	out, err := cmd.Output()
	if err != nil {
		return ""
	}
	return strings.TrimSpace(string(out))
}

// DockerVolume returns the directory of one of Docker's volumes; "" if there is none. Docker need not run any more.
func DockerVolume(ctx context.Context, name string) string {
	if !volumeLabel().MatchString(name) {
		return ""
	}
	if dir := askDocker(ctx, "volume", "inspect", "--format", "{{.Mountpoint}}", name); dir != "" {
		return dir
	}
	dir := filepath.Join(dockerVolumes, name, "_data")
	if _, err := os.Stat(dir); err != nil {
		return ""
	}
	return dir
}

// DockerUsers returns the running containers that mount a volume of that name, or a directory with that absolute path.
func DockerUsers(ctx context.Context, source string) []string {
	return strings.Fields(askDocker(ctx, "ps", "--filter", "volume="+source, "--format", "{{.Names}}"))
}
