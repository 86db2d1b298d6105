package pgserver

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/runner"
)

// Prepare checks the programs, the settings and the port.
func (m *Module) Prepare(ctx context.Context, in activate.Instance) error {
	if len(in.Spec.Ports) != 1 {
		return fmt.Errorf("postgresql %q: the service needs exactly one port, but has %d", in.Service, len(in.Spec.Ports))
	}
	s, err := Open(ctx, in)
	if err == nil {
		err = cmp.Or(s.checkImage(), errors.Join(s.checkSettings(ctx), s.checkUpgrade(ctx)))
	}
	if err != nil {
		return fmt.Errorf("postgresql %q: %w", in.Service, err)
	}
	return m.run.Prepare(ctx, s.Process())
}

// complaint matches a message of the server, without the place in the generated file.
var complaint = regexp.MustCompile(`(?m)(?:LOG|FATAL|DETAIL|HINT): +(.*?)(?: in file ".*)?$`)

// checkSettings has PostgreSQL read the configuration, in a temporary directory.
func (s Server) checkSettings(ctx context.Context) error {
	dir, err := os.MkdirTemp("", "isonomia-postgresql-")
	if err != nil {
		return err
	}
	defer func() { _ = os.RemoveAll(dir) }()
	data := s.Layout
	s.Layout = Layout(filepath.Join(dir, "server"))
	if err := errors.Join(s.WriteConfig(nil), s.OwnDir(s.Data())); err != nil {
		return err
	}
	c := s.Command("postgres", append([]string{"-C", s.probeSetting(data)}, s.arguments()...)...)
	c.Timeout = runner.DefaultTimeout
	err = runner.Run(ctx, c)
	var said []string
	if failed := new(runner.Error); errors.As(err, &failed) {
		for _, m := range complaint.FindAllStringSubmatch(strings.ReplaceAll(failed.Stderr, " | ", "\n"), -1) {
			if !strings.Contains(m[1], dir) {
				said = append(said, m[1])
			}
		}
	}
	if len(said) > 0 {
		return fmt.Errorf("PostgreSQL %d refuses its settings: %s", s.Major, strings.Join(said, "; "))
	}
	return err
}

// probeSetting returns the setting to ask for. To compute its shared memory, PostgreSQL 15 or newer also loads libraries and
// compares limits. That takes a control file, which s gets from the present data, if there are any.
func (s Server) probeSetting(data Layout) string {
	const control = "global/pg_control"
	if major, _ := data.DataMajor(); major != s.Major || major < 15 {
		return "port"
	}
	text, err := data.readData(control, maxNote)
	if err != nil || errors.Join(s.OwnDir(filepath.Join(s.Data(), "global")), s.WriteData(control, string(text)), s.WriteData(versionFile, fmt.Sprintln(s.Major))) != nil {
		return "port"
	}
	return "shared_memory_size"
}

// explainFull says what to do if a program has failed for lack of space.
func (l Layout) explainFull(err error) error {
	if err != nil && strings.Contains(strings.ToLower(err.Error()), syscall.ENOSPC.Error()) {
		return fmt.Errorf("the disk of %s is full: make room on that disk (%w)", l, syscall.ENOSPC)
	}
	return err
}
