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
	"github.com/isonomia-mesh/isonomia/activate/image/database"
	"github.com/isonomia-mesh/isonomia/activate/keeper/logs"
	"github.com/isonomia-mesh/isonomia/activate/modules/statedir"
	"github.com/isonomia-mesh/isonomia/activate/process"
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
	for _, m := range c.members {
		if len(m.Anonymise) == 0 {
			continue
		}
		c.sendProgress(drill.Anonymising, m.Member)
		if err := c.anonymise(ctx, m); err != nil {
			return fmt.Errorf("the command that anonymises the data failed in %s: %w", m.Spec.Service, err)
		}
	}
	if err := c.stopAll(ctx, func(m *drilledService) bool { return m.isProgram }); err != nil { // so that nothing writes any more
		return err
	}
	for _, m := range c.members {
		if err := c.passOnDatabase(ctx, m.Member); err != nil {
			return fmt.Errorf("%s: %w", m.Spec.Service, err)
		}
	}
	if err := c.stopAll(ctx, func(m *drilledService) bool { return m.Spec.Spec.Type != types.Volume }); err != nil {
		return err
	}
	for _, m := range c.members {
		if err := c.yieldFiles(ctx, m.Member); err != nil {
			return fmt.Errorf("%s: %w", m.Spec.Service, err)
		}
	}
	return nil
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

func (c *sandboxDrill) sessionWith(ctx context.Context, m drill.Member) (database.Session, error) {
	r, in := c.instanceOf(m)
	db, ok := c.databaseServerOf(m)
	if r.IsImageServer() {
		opened, err := process.OpenImage(in)
		if err != nil {
			return database.Session{}, err
		}
		db, ok = opened.Server, true
	}
	if !ok {
		return database.Session{}, errors.New("the service is no database that keeps its data in a volume")
	}
	p, err := c.findProcess(ctx, m, in)
	return process.SessionWith(in, db, p.PID), err
}

func (c *sandboxDrill) passOnDatabase(ctx context.Context, m drill.Member) error {
	if m.Database.Step == "" {
		return nil
	}
	session, err := c.sessionWith(ctx, m)
	if err != nil {
		return err
	}
	if session.Engine != m.Database.Engine {
		return fmt.Errorf("the service runs %s, but the source has %s", session.Engine, m.Database.Engine)
	}
	exchange := filepath.Join(c.Dir, HandoverDir, m.Database.Name)
	if err := os.MkdirAll(exchange, 0o700); err != nil {
		return err
	}
	c.sendProgress(m.Database.Step, m)
	steps := map[drill.Stage]func(context.Context, database.Exchange) error{
		drill.Dumping: session.Dump, drill.Loading: session.Load, drill.SavingLogins: session.SaveLogins, drill.SettingLogins: session.ReplaceLogins}
	return steps[m.Database.Step](ctx, database.Exchange(exchange))
}

// stopAll stops the services that are up and selected. Only those whose files are wanted get time to shut down.
func (c *sandboxDrill) stopAll(ctx context.Context, selects func(*drilledService) bool) error {
	for _, m := range slices.Backward(c.servicesInPhase(serviceUp)) {
		if !selects(m) {
			continue
		}
		_, in := c.instanceOf(m.Member)
		if in.Spec.Grace = time.Millisecond; m.Database.Step == drill.Loading || m.Database.Step == drill.SettingLogins {
			in.Spec.Grace = shutdownGrace
		}
		if err := c.moduleOf(m.Member).Stop(ctx, in); err != nil {
			return fmt.Errorf("stop %s: %w", m.Spec.Service, err)
		}
		m.phase = serviceDown
	}
	return nil
}

func (c *sandboxDrill) yieldFiles(ctx context.Context, m drill.Member) error {
	if m.Yields == "" {
		return nil
	}
	r, in := c.instanceOf(m)
	from, to := in.StateDir, FilesOf(c.Dir, m.Yields)
	if server, ok := c.moduleOf(m).(activate.VolumeServer); ok {
		if err := os.Mkdir(to, 0o700); err != nil {
			return err
		}
		return server.FillVolume(from, to)
	}
	if r.Spec.Type == types.Volume {
		from = statedir.Place(from).Live()
	}
	if err := os.Rename(from, to); err != nil || !c.isAnonymising() {
		return err
	}
	return c.agent.RewriteSQLite(ctx, to, filepath.Join(c.Dir, types.StatePath("", ""), "_sqlite"))
}

func (c *sandboxDrill) isAnonymising() bool {
	return slices.ContainsFunc(c.Members, func(m drill.Member) bool { return len(m.Anonymise) > 0 })
}
