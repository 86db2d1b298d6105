// Package systemd is the module for services that are units of the machine's systemd. The unit files are in the
// package's root, in etc/systemd/system or in lib/systemd/system. systemd runs the units, with all rights that they ask
// for; this module only installs, starts, watches and removes them.
//
// The files are written to /run/systemd/system, so that no unit starts at boot without the agent. In them, @NAME@ stands for a setting of
// the service, and @package@ for the directory of the package. A comment in the first line names the service that owns the file.
package systemd

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/keeper"
	"github.com/isonomia-mesh/isonomia/activate/registry"
	"github.com/isonomia-mesh/isonomia/activate/runner"
	"github.com/isonomia-mesh/isonomia/internal/durable"
	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// Type is the module's name in models.
const Type = types.SystemdUnit

const (
	unitDir    = "/run/systemd/system"
	jobTimeout = 15 * time.Minute // of a start or stop: each unit has a shorter deadline of its own
	settled    = time.Second      // how long a unit must stay up after its start
	maxUnit    = 1 << 20          // bytes
)

// kinds are the suffixes of the units that a service may have, in the order in which they stop.
var kinds = []string{".socket", ".timer", ".path", ".service", ".target"}

// Module looks after units.
type Module struct{ *registry.Registry }

var _ interface {
	activate.Module
	activate.Lister
	activate.SettingsFiller
} = (*Module)(nil)

// New makes the module. Its records are in dir.
func New(dir string) *Module { return &Module{registry.Open(dir)} }

// Available returns an error if this machine cannot run units for services.
func Available() error {
	if _, err := os.Stat(unitDir); err != nil { // as sd_booted(3)
		return errors.New("systemd is not running on this node")
	}
	if os.Geteuid() != 0 {
		return errors.New("the agent is not root")
	}
	_, err := runner.Find("systemctl")
	return err
}

// unit is a file of a package, filled in.
type unit struct{ name, text string }

// firstLine returns the comment that names the owner of a unit file.
func firstLine(in activate.Instance) string {
	return "# Installed by Isonomia for " + in.System + "/" + in.Service
}

// unitsOf reads the units of the instance's package.
func unitsOf(in activate.Instance) ([]unit, error) {
	places := []string{"@package@", in.Package}
	for name, value := range in.Settings {
		if strings.ContainsAny(value, "\n\x00") {
			return nil, fmt.Errorf("setting %s: a value in a unit cannot contain a newline or a zero byte", name)
		}
		places = append(places, "@"+name+"@", value)
	}
	fill := strings.NewReplacer(places...)
	for _, dir := range []string{".", "etc/systemd/system", "lib/systemd/system"} {
		entries, err := os.ReadDir(filepath.Join(in.Package, dir))
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil, err
		}
		var all []unit
		for _, e := range entries {
			if !slices.Contains(kinds, filepath.Ext(e.Name())) {
				continue
			}
			path := filepath.Join(in.Package, dir, e.Name())
			if fi, err := os.Stat(path); err != nil || !fi.Mode().IsRegular() || fi.Size() > maxUnit {
				return nil, fmt.Errorf("unit %s is not a regular file of at most %d bytes", e.Name(), maxUnit)
			}
			text, err := os.ReadFile(path)
			if err != nil {
				return nil, err
			}
			all = append(all, unit{e.Name(), firstLine(in) + "\n" + fill.Replace(string(text))})
		}
		if len(all) > 0 {
			return all, nil
		}
	}
	return nil, errors.New("the service's package has no systemd units: add files such as web.service in the package's root or in etc/systemd/system")
}

// installed returns the names of the instance's units that are there, in the order in which they stop.
func installed(in activate.Instance) ([]string, error) {
	entries, err := os.ReadDir(unitDir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	var names []string
	for _, e := range entries {
		if owner(e.Name()) == firstLine(in) {
			names = append(names, e.Name())
		}
	}
	slices.SortStableFunc(names, func(a, b string) int {
		return slices.Index(kinds, filepath.Ext(a)) - slices.Index(kinds, filepath.Ext(b))
	})
	return names, err
}

func owner(unit string) string {
	f, err := os.Open(filepath.Join(unitDir, unit))
	if err != nil {
		return ""
	}
	defer f.Close()
	line, _ := bufio.NewReader(f).ReadString('\n')
	return strings.TrimSpace(line)
}

// leading returns the units to start. It omits a service that a socket, timer or path unit of the same name activates.
func leading(names []string) []string {
	return slices.DeleteFunc(slices.Clone(names), func(name string) bool {
		base, service := strings.CutSuffix(name, ".service")
		return service && slices.ContainsFunc([]string{".socket", ".timer", ".path"}, func(kind string) bool { return slices.Contains(names, base+kind) })
	})
}

func systemctl(ctx context.Context, args ...string) (string, error) {
	out := &strings.Builder{}
	err := runner.Run(ctx, runner.Command{Program: "systemctl", Args: append([]string{"--no-pager", "--no-ask-password"}, args...), Timeout: jobTimeout, Stdout: out})
	return out.String(), err
}

// show returns properties of units, by name.
func show(ctx context.Context, names []string) (map[string]map[string]string, error) {
	out, err := systemctl(ctx, append([]string{"show", "--property=Id,LoadState,ActiveState,MainPID,Type,Result,ExecMainStatus,FragmentPath", "--"}, names...)...)
	if err != nil {
		return nil, err
	}
	all := map[string]map[string]string{}
	for block := range strings.SplitSeq(out, "\n\n") {
		has := map[string]string{}
		for line := range strings.Lines(block) {
			name, value, _ := strings.Cut(strings.TrimSpace(line), "=")
			has[name] = value
		}
		all[has["Id"]] = has
	}
	return all, nil
}

// Prepare checks the units, and that the machine has none of these names.
func (m *Module) Prepare(ctx context.Context, in activate.Instance) error {
	if err := Available(); err != nil {
		return err
	}
	if !in.Spec.MayBeRoot {
		return errors.New("systemd units can get root privileges, and this node lets no service run as root: run isonomia node allow --allow-root on it")
	}
	if len(in.Secrets) > 0 {
		return errors.New("every user on the node can read systemd units, so they cannot contain secrets: make the program read the secret from a file")
	}
	units, err := unitsOf(in)
	if err != nil {
		return err
	}
	var names []string
	for _, u := range units {
		names = append(names, u.name)
	}
	there, err := show(ctx, names)
	if err != nil {
		return err
	}
	for _, name := range names {
		has := there[name]
		if has["LoadState"] != "" && has["LoadState"] != "not-found" && owner(name) != firstLine(in) {
			return fmt.Errorf("systemd unit %s already exists, in %s: give the service's unit another name", name, has["FragmentPath"])
		}
	}
	return nil
}

// Start installs the units and starts them.
func (m *Module) Start(ctx context.Context, in activate.Instance) error {
	if err := m.Prepare(ctx, in); err != nil {
		return err
	}
	if err := m.Activate(in); err != nil {
		return err
	}
	err := m.start(ctx, in)
	if err != nil && ctx.Err() == nil {
		err = errors.Join(err, m.Stop(ctx, in))
	}
	return err
}

func (m *Module) start(ctx context.Context, in activate.Instance) error {
	units, err := unitsOf(in)
	if err != nil {
		return err
	}
	var names []string
	for _, u := range units {
		if err := durable.WriteFile(filepath.Join(unitDir, u.name), []byte(u.text), 0o644); err != nil {
			return err
		}
		names = append(names, u.name)
	}
	if _, err := systemctl(ctx, "daemon-reload"); err != nil {
		return err
	}
	_, _ = systemctl(ctx, append([]string{"reset-failed", "--"}, names...)...) // most have not failed before
	lead := leading(names)
	_, err = systemctl(ctx, append([]string{"start", "--"}, lead...)...)
	if err == nil {
		wait.For(ctx, settled)
		err = ended(ctx, lead)
	}
	_ = keeper.AppendLog(in.LogDir, in.LogName(), "The output is in the journal of this node: journalctl -u "+strings.Join(names, " -u "))
	if err != nil && ctx.Err() == nil {
		said, _ := systemctl(ctx, append([]string{"status", "--lines=10", "--"}, names...)...) // it fails for a stopped unit
		_ = keeper.AppendLog(in.LogDir, in.LogName(), said)
	}
	return err
}

// ended returns an error if a unit does not run.
func ended(ctx context.Context, names []string) error {
	all, err := show(ctx, names)
	if err != nil {
		return err
	}
	for _, name := range names {
		if has := all[name]; !runs(has) {
			return fmt.Errorf("systemd unit %s has stopped: %s, exit status %s", name, has["Result"], has["ExecMainStatus"])
		}
	}
	return nil
}

// runs reports whether a unit is active, or is a oneshot unit that has succeeded.
func runs(has map[string]string) bool {
	switch has["ActiveState"] {
	case "active", "activating", "reloading":
		return true
	}
	return has["Type"] == "oneshot" && has["Result"] == "success" && has["LoadState"] == "loaded"
}

// Stop stops the units and removes them.
func (m *Module) Stop(ctx context.Context, in activate.Instance) error {
	if own, err := m.Owns(in); err != nil || !own {
		return err
	}
	names, err := installed(in)
	if err != nil {
		return err
	}
	if len(names) > 0 {
		if _, err := systemctl(ctx, append([]string{"stop", "--"}, names...)...); err != nil {
			return err
		}
		for _, name := range names {
			if err := os.Remove(filepath.Join(unitDir, name)); err != nil && !errors.Is(err, fs.ErrNotExist) {
				return err
			}
		}
		_, _ = systemctl(ctx, append([]string{"reset-failed", "--"}, names...)...)
		if _, err := systemctl(ctx, "daemon-reload"); err != nil {
			return err
		}
	}
	if err := m.Deactivate(in); err != nil {
		return err
	}
	return m.Deleted(in)
}

// Observe asks systemd. After a reboot there are no units any more, and their instances are to be started.
func (m *Module) Observe(ctx context.Context) ([]activate.Running, error) {
	marks, err := m.Active()
	if err != nil {
		return nil, err
	}
	var all []activate.Running
	for _, e := range marks {
		names, err := installed(e.Instance())
		if err != nil {
			return nil, err
		}
		if len(names) == 0 {
			continue
		}
		has, err := show(ctx, names)
		if err != nil {
			return nil, err
		}
		r := e.Running()
		for _, name := range names {
			if pid, _ := strconv.Atoi(has[name]["MainPID"]); r.PID == 0 {
				r.PID = pid
			}
		}
		for _, name := range leading(names) {
			if !runs(has[name]) && r.Exit == nil {
				code, _ := strconv.Atoi(has[name]["ExecMainStatus"])
				r.Exit = &activate.Exit{Code: code, At: time.Now(), After: r.Age}
			}
		}
		all = append(all, r)
	}
	return all, nil
}
