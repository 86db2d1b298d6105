package pgserver

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"maps"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/isonomia-mesh/isonomia/activate/confine"
	"github.com/isonomia-mesh/isonomia/activate/process"
	"github.com/isonomia-mesh/isonomia/activate/runner"
	"github.com/isonomia-mesh/isonomia/activate/statedir"
)

// image has the programs of a server. They run as the service's user in the node's network, like the node's own.
type image struct {
	*process.Image
	settings Settings // of the service's command
	port     string
	place    string // of PGDATA in the volume
}

const (
	usualPort = "5432"
	// usualSockets is where the clients in an image look for the server.
	usualSockets = "/var/run/postgresql"
	// toolSockets is a short path for Layout.Sockets in an image.
	toolSockets = "/run/isonomia-postgresql"
)

// imagePrograms are those that an image must have. Without pg_rewind, a former primary is cloned.
var imagePrograms = []string{"pg_basebackup", "pg_checksums", "pg_controldata", "sh", "cat", "stat"}

// imageReleases has the Programs of images, by package and path. A package never changes.
var imageReleases sync.Map

func (s Server) withImage(ctx context.Context) (Server, error) {
	opened, err := process.OpenImage(s.In)
	if err != nil {
		return s, err
	}
	settings, err := opened.PostgreSQLSettings()
	if err != nil {
		return s, err
	}
	s.image = &image{Image: opened, settings: settings, port: cmp.Or(settings["port"], opened.Env()["PGPORT"], usualPort)}
	s.image.place, _ = opened.PlaceInVolume()
	program, err := opened.Find(opened.Arguments()[0])
	if err != nil {
		return s, err
	}
	known, _ := imageReleases.Load(s.In.Package + program)
	if s.Programs, _ = known.(Programs); s.Major != 0 {
		return s, nil
	}
	s.Bin = filepath.Dir(program)
	said, err := runner.Output(ctx, s.inImage(runner.Command{Program: program, Args: []string{"--version"}, User: s.Owner.User()}))
	if err == nil {
		s.Programs, err = parseRelease(s.Bin, said)
	}
	if err == nil {
		imageReleases.Store(s.In.Package+program, s.Programs)
	}
	return s, err
}

// inImage has a command run in the image, where it sees only the server's directory.
func (s Server) inImage(c runner.Command) runner.Command {
	var env []string
	for name, value := range withoutClientVariables(s.image.Env()) {
		env = append(env, name+"="+value)
	}
	c.View, c.Env = nil, slices.Concat(env, c.Env, []string{"LC_ALL=C", "PGHOST=" + toolSockets, "PGPORT=" + s.image.port})
	c.Stdin, c.Stdout = strings.NewReader(""), io.Discard // or root would open /dev/null where the image decides what that is
	c.System = s.In.System
	c.Enter = s.image.Enter(confine.Bind{From: statedir.RealPath(string(s.Layout)), At: string(s.Layout)},
		confine.Bind{From: s.Data(), At: s.image.DataDir}, confine.Bind{From: s.Sockets(), At: toolSockets})
	return c
}

// withoutClientVariables drops those of libpq. PGPASSWORD, for one, would take the place of a replica's password.
func withoutClientVariables(env map[string]string) map[string]string {
	env = maps.Clone(env)
	maps.DeleteFunc(env, func(name, _ string) bool {
		return strings.HasPrefix(name, "PG") && !strings.HasPrefix(name, "PG_") && name != "PGDATA" && name != "PGPORT"
	})
	return env
}

// checkImage refuses an image or a command with which the server could not work. Without an image it returns nil.
func (s Server) checkImage() error {
	if s.image == nil {
		return nil
	}
	for _, name := range imagePrograms {
		if _, err := s.image.Find(s.program(name)); err != nil {
			return fmt.Errorf("the service's image lacks the program %s, which replicas need", name)
		}
	}
	if shared := s.In.Spec.Launch.Binds.FirstShared(); shared != s.image.Volume.Shared {
		return fmt.Errorf("PostgreSQL's data directory %s is not in the service's volume %s: mount the volume at the data directory", s.image.DataDir, shared)
	}
	for _, declared := range s.In.Spec.Launch.OwnPorts() {
		if strconv.Itoa(declared) != s.image.port {
			return fmt.Errorf("PostgreSQL listens on port %s, not on %d: list PostgreSQL's port in expose, or, in an HCL model, set the port's attribute \"to\"", s.image.port, declared)
		}
	}
	for _, name := range []string{"archive_command", "archive_library", "primary_conninfo", "synchronous_standby_names"} {
		if s.image.settings[name] != "" {
			return fmt.Errorf("with replicas, Isonomia sets %s: remove it from the command", name)
		}
	}
	if major, _ := s.DataMajor(); s.In.Known && major != 0 { // Start reports missing data
		return s.checkImageOpens(major)
	}
	return nil
}

func (s Server) checkImageOpens(major int) error {
	if major == s.Major {
		return nil
	}
	return fmt.Errorf("the service's image cannot open its data: the image has PostgreSQL %d, but the data is from version %d. Keep the image that wrote the data, or load a dump into a new service", s.Major, major)
}
