package inside

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/keeper/logs"
	"github.com/isonomia-mesh/isonomia/activate/modules/statedir"
	"github.com/isonomia-mesh/isonomia/internal/startup"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
	"github.com/isonomia-mesh/isonomia/node/data/drill"
)

// This file is the sandbox's part in copying a system: it anonymises the data, and leaves it where a later sandbox or the agent finds it.

// HandoverDir is the directory, in a sandbox's data directory, whose files outlast the sandbox.
const HandoverDir = "handover"

// shutdownGrace lets a database write all that it has loaded.
const shutdownGrace = 30 * time.Minute

// FilesOf returns where the files of a member with drill.Member.Yields are, below a data directory.
func FilesOf(dir, name string) string { return filepath.Join(dir, HandoverDir, name+".files") }

func (c *sandboxDrill) handOver(ctx context.Context) error {
	if err := c.checkAllStarted(); err != nil {
		return err
	}
	untouched, err := c.anonymiseAll(ctx)
	if err != nil {
		return err
	}
	var withheld []storedPlace
	for _, m := range c.members {
		places, err := c.passOnDatabase(ctx, m.Member)
		if err != nil {
			return fmt.Errorf("%s: %w", m.Spec.Service, err)
		}
		withheld = append(withheld, places...)
	}
	if err := c.stopAll(ctx, func(m *drilledService) bool { return m.Spec.Spec.Type != types.Volume }); err != nil {
		return err
	}
	for _, m := range c.members {
		if err := c.yieldFiles(ctx, m.Member, withheld, untouched); err != nil {
			return fmt.Errorf("%s: %w", m.Spec.Service, err)
		}
	}
	return nil
}

// anonymiseAll runs the anonymisers, and then stops all programs, so that nothing writes any more. It returns the SQLite databases that none has opened.
func (c *sandboxDrill) anonymiseAll(ctx context.Context) (untouched map[fileID]bool, _ error) {
	watch, err := c.watchSQLite()
	if err != nil {
		return nil, err
	}
	for _, m := range c.members {
		if len(m.Anonymise) == 0 {
			continue
		}
		c.sendProgress(drill.Anonymising, m.Member)
		if err := c.anonymise(ctx, m); err != nil {
			return nil, fmt.Errorf("the command that anonymises the data failed in %s: %w", m.Spec.Service, err)
		}
	}
	if err := c.stopAll(ctx, func(m *drilledService) bool { return m.isProgram }); err != nil || watch == nil {
		return nil, err
	}
	return watch.end()
}

func (c *sandboxDrill) checkAllStarted() error {
	if len(c.report.Faults) > 0 {
		return errors.New(c.report.Faults[0].Reason)
	}
	if waiting := c.servicesInPhase(serviceWaiting); len(waiting) > 0 {
		return fmt.Errorf("%s needs %s, which has not started", waiting[0].Spec.Service, c.missingDependency(waiting[0]))
	}
	return nil
}

// runsOnlyItsCommand reports whether a service's own program is not started, because its container is only needed to anonymise.
func (m *drilledService) runsOnlyItsCommand() bool {
	return len(m.Anonymise) > 0 && (m.isProgram || m.Spec.IsJob())
}

// psqlErrorPattern finds the errors of a script, after which psql exits with 0 unless it is told otherwise.
var psqlErrorPattern = startup.LazyRegexp(`(?m)^(psql:\S+ )?ERROR:  .*`)

func (c *sandboxDrill) anonymise(ctx context.Context, m *drilledService) error {
	output, err := c.runAnonymiser(ctx, m)
	if failure := psqlErrorPattern().FindString(output); err == nil && failure != "" {
		return errors.New(failure)
	}
	return err
}

// runAnonymiser bypasses the image's entry point, which may ignore its arguments and succeed.
func (c *sandboxDrill) runAnonymiser(ctx context.Context, m *drilledService) (output string, err error) {
	if !m.runsOnlyItsCommand() {
		session, err := c.sessionWith(ctx, m.Member)
		if err != nil {
			return "", err
		}
		res, err := session.Run(ctx, m.Anonymise)
		return res.Stderr, err
	}
	_, in := c.instanceOf(m.Member)
	in.Type, in.Spec.Command, in.Spec.Args, in.Spec.Launch.Bare, in.Spec.StartDeadline = types.Job, m.Anonymise, nil, true, c.Timeout
	in.Spec.Ports, in.Spec.Closed, in.Spec.Floating, in.Spec.Launch.Own, in.Spec.Health = nil, nil, false, "", nil
	in.Spec.Launch.Logging = state.Logging{} // the driver none would hide its errors
	if err := c.agent.Module(types.Job).Start(ctx, in); err != nil {
		return "", err
	}
	return c.findPSQLError(ctx, in)
}

// findPSQLError returns the first line of a job's log that matches psqlErrorPattern, or "".
func (c *sandboxDrill) findPSQLError(ctx context.Context, in activate.Instance) (string, error) {
	for line, err := range logs.Read(ctx, in.LogDir, in.LogName(), 0) {
		if err != nil || psqlErrorPattern().MatchString(line.Text) {
			return line.Text, err
		}
	}
	return "", nil
}

// stopAll stops the services that are up and selected. Only those whose files are wanted get time to shut down.
func (c *sandboxDrill) stopAll(ctx context.Context, selects func(*drilledService) bool) error {
	for _, m := range slices.Backward(c.servicesInPhase(serviceUp)) {
		if !selects(m) {
			continue
		}
		_, in := c.instanceOf(m.Member)
		if slices.Contains([]drill.Stage{drill.Loading, drill.SettingLogins, drill.Detaching}, m.Database.Step) {
			in.Spec.Grace = shutdownGrace
		} else if !m.isProgram || !c.writesAnonymisedFiles(m.Member) {
			in.Spec.Grace = time.Millisecond
		}
		if err := c.moduleOf(m.Member).Stop(ctx, in); err != nil {
			return fmt.Errorf("stop %s: %w", m.Spec.Service, err)
		}
		m.phase = serviceDown
	}
	return nil
}

// writesAnonymisedFiles reports whether a program may still have changes of the anonymiser in its memory, which belong in files that are handed over.
func (c *sandboxDrill) writesAnonymisedFiles(m drill.Member) bool {
	return slices.ContainsFunc(c.Members, func(store drill.Member) bool {
		return store.Selection == drill.WithSQLiteRewritten && (store.Spec.Service == m.Spec.Service || m.Spec.WritesTo(store.Spec))
	})
}

// filesOf returns the directory with the data of a volume, or with the own volumes of a container.
func (c *sandboxDrill) filesOf(m drill.Member) string {
	r, in := c.instanceOf(m)
	if r.Spec.Type == types.Volume {
		return statedir.Place(in.StateDir).Live()
	}
	return in.StateDir
}

func (c *sandboxDrill) yieldFiles(ctx context.Context, m drill.Member, withheld []storedPlace, untouched map[fileID]bool) error {
	if m.Yields == "" {
		return nil
	}
	from, to := c.filesOf(m), FilesOf(c.Dir, m.Yields)
	if server, ok := c.moduleOf(m).(activate.VolumeServer); ok {
		if err := os.Mkdir(to, 0o700); err != nil {
			return err
		}
		return server.FillVolume(from, to)
	}
	if err := os.Rename(from, to); err != nil {
		return err
	}
	root, err := os.OpenRoot(to)
	if err != nil {
		return err
	}
	defer func() { _ = root.Close() }()
	for _, p := range withheld {
		if p.service == m.Spec.Service {
			err = errors.Join(err, p.removeFrom(root))
		}
	}
	if err != nil || m.Selection == drill.AllFiles {
		return err
	}
	return c.rewriteSQLite(ctx, m, root, untouched)
}
