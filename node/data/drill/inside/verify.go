package inside

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/confine"
	"github.com/isonomia-mesh/isonomia/activate/image/database"
	"github.com/isonomia-mesh/isonomia/activate/process"
	"github.com/isonomia-mesh/isonomia/activate/runner"
	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/drills"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
	"github.com/isonomia-mesh/isonomia/node/agent/data"
	"github.com/isonomia-mesh/isonomia/node/data/drill"
)

const (
	verifyTimeout       = 30 * time.Minute
	databaseURLVariable = "DATABASE_URL"
	redisPort           = 6379
)

// verifyAllData tests the volumes and databases that are up. A verify command may write, so all reading is done first, and the databases' commands run
// before those of their clients.
func (c *sandboxDrill) verifyAllData(ctx context.Context) error {
	stores := slices.DeleteFunc(c.servicesInPhase(serviceUp), func(m *drilledService) bool { return !m.IsTested() || c.serviceByName(m.Verifier).phase != serviceUp })
	var databases, clients []*drilledService
	for _, store := range stores {
		c.sendProgress(drill.Verifying, store.Member)
		for _, m := range c.servicesInPhase(serviceUp) {
			if err := c.recordFault(store.Spec.Service, m, drills.DrillNotVerified, c.readDatabase(ctx, m.Member, store.Spec.Service)); err != nil {
				return err
			}
		}
		if c.serviceByName(store.Verifier).isProgram {
			clients = append(clients, store)
		} else {
			databases = append(databases, store)
		}
	}
	for _, store := range slices.Concat(databases, clients) {
		if err := c.verifyVolumeOrDatabase(ctx, store); err != nil {
			return err
		}
	}
	return nil
}

func (c *sandboxDrill) verifyVolumeOrDatabase(ctx context.Context, store *drilledService) error {
	m := c.serviceByName(store.Verifier)
	var err error
	for {
		mayBeEarly := c.mayFindPortClosed(m)
		if err = c.runVerifyCommand(ctx, m.Member, store.Verify); err == nil || !mayBeEarly {
			break
		}
		wait.For(ctx, drillRestartPause)
	}
	if ended := c.exitError(ctx, m); ended != nil {
		m.phase = serviceDown
		return c.recordFault(m.Spec.Service, m, drills.DrillNotStarted, ended)
	}
	if err != nil && c.Whole {
		err = fmt.Errorf("%s: %w", store.Spec.Service, err)
	}
	return c.recordFault(store.Spec.Service, m, drills.DrillNotVerified, err)
}

// mayFindPortClosed reports whether m's connections may be refused by another program that has just started and cannot show that it is ready.
func (c *sandboxDrill) mayFindPortClosed(m *drilledService) bool {
	return c.Whole && m.isProgram && slices.ContainsFunc(c.members, func(other *drilledService) bool {
		spec := other.Spec.Spec
		isUnchecked := other.isProgram && spec.Launch.Container.Enabled && spec.Health == nil && len(spec.Ports) == 0
		return other != m && isUnchecked && time.Since(other.firstUp) < warmUpPeriod
	})
}

func (c *sandboxDrill) runVerifyCommand(ctx context.Context, m drill.Member, command []string) error {
	r, in := c.instanceOf(m)
	switch {
	case len(command) == 0:
		return nil
	case in.Type == types.Process && !r.IsJob(), r.IsImageServer():
		return c.verifyAsHealthCheck(ctx, m, in, command)
	case !types.Runs(in.Type):
		if l := forwardDefaultRedisPort(ctx, in); l != nil {
			defer l.Close()
		}
		var err error
		if in, err = c.newVerifyCommandJob(r, in); err != nil {
			return activate.Untried(err)
		}
	}
	in.Spec.Command, in.Spec.Launch.Bare, in.Spec.StartDeadline = command, true, verifyTimeout
	if err := c.agent.Module(types.Job).Start(ctx, in); err != nil {
		return fmt.Errorf("verify: %w", err)
	}
	return nil
}

func (c *sandboxDrill) verifyAsHealthCheck(ctx context.Context, m drill.Member, in activate.Instance, command []string) error {
	addresses := map[string]string{}
	for name, port := range in.Spec.Ports {
		addresses["ISONOMIA_ADDRESS_"+strings.ToUpper(strings.ReplaceAll(name, "-", "_"))] = cmp.Or(in.Spec.Sockets[name], hostPort(in.Spec.Host, port))
	}
	in.Spec.Env, in.Spec.Health = mergeMaps(in.Spec.Env, addresses), &activate.Health{Command: command, Timeout: verifyTimeout}
	err := c.moduleOf(m).(activate.HealthChecker).Check(ctx, in)
	if missing := new(activate.CommandError); errors.As(err, &missing) {
		err = missing
	}
	if err != nil {
		return errors.New("verify: " + strings.TrimPrefix(err.Error(), "health "))
	}
	return nil
}

// newVerifyCommandJob returns a job that runs a verify command for a service without a program. It has the user, directory and environment that "isonomia
// exec" would have, plus the database URL that dependent services get.
func (c *sandboxDrill) newVerifyCommandJob(r state.Instance, of activate.Instance) (activate.Instance, error) {
	shell, err := c.agent.Shell(r)
	if err == nil && of.Package != "" && os.Geteuid() == 0 {
		err = confine.Readers(of.Package, nil, nil, true)
	}
	id := drillLogin + strconv.Itoa(c.serviceIndexOf(of.Service))
	stateDir, runDir := c.agent.Dirs(of.System, id)
	job := activate.Instance{ID: id, System: of.System, Service: of.Service, Node: of.Node, Type: types.Job, Attempt: 1,
		Package: of.Package, StateDir: stateDir, RunDir: runDir, LogDir: filepath.Join(of.LogDir, drillLogin),
		Spec: activate.Spec{Dir: cmp.Or(shell.Dir, of.Package, "/"), Env: mergeMaps(of.Spec.Env, nil), Launch: state.Launch{Tmp: state.TmpShared}}}
	if user := cmp.Or(shell.User, runner.Nobody()); user != nil {
		job.Spec.UID, job.Spec.GID = int(user.UID), int(user.GID)
	}
	env, typ := job.Spec.Env, types.Of(of.Type)
	env["PATH"] = strings.Join(append(slices.DeleteFunc(slices.Clone(shell.Dirs), func(dir string) bool { return dir == "" }), runner.Path), ":")
	for _, pair := range shell.Env {
		name, value, _ := strings.Cut(pair, "=")
		env[name] = value
	}
	if typ.HasLogin() {
		env[databaseURLVariable] = typ.URL(of.Service, drillLogin, of.Spec.Host, c.password, of.Settings)
	}
	switch of.Type {
	case types.MySQL: // MySQL's clients take neither a user nor a database from the environment
		database := typ.Database(of.Service, of.Settings)
		env["MYSQL_HOME"], env["MYSQL_PWD"] = job.FilesDir(), c.password
		job.Spec.Files = map[string]string{"my.cnf": fmt.Sprintf("[client]\nuser=%q\nsocket=%q\n[mysql]\ndatabase=%q\n",
			types.Login(database, drillLogin), types.MySQLSocket.In(of.Settings), database)}
	case types.SQLite:
		env[databaseURLVariable] = "sqlite://" + typ.Values(of.Service, of.StateDir, nil)["path"]
	case types.Redis:
		for _, port := range of.Spec.Ports { // Redis has exactly one port
			address := hostPort(of.Spec.Host, port)
			env[databaseURLVariable] = (&url.URL{Scheme: "redis", User: url.UserPassword("default", env["REDISCLI_AUTH"]), Host: address, Path: "/0"}).String()
		}
	}
	return job, err
}

// forwardDefaultRedisPort forwards port 6379 to a Redis service, so that redis-cli needs no arguments. It returns nil for other types.
func forwardDefaultRedisPort(ctx context.Context, in activate.Instance) net.Listener {
	ports := state.SortedKeys(in.Spec.Ports)
	if in.Type != types.Redis || len(ports) == 0 {
		return nil
	}
	return forwardConnections(ctx, hostPort(localHost, redisPort), hostPort(in.Spec.Host, in.Spec.Ports[ports[0]]))
}

// measureHostedDatabase dumps a database that was restored as part of its server. That proves that it exists and is readable, and counts its rows.
func (c *sandboxDrill) measureHostedDatabase(ctx context.Context, m drill.Member) error {
	r, in := c.instanceOf(m)
	t, err := c.agent.Target(r.InstanceSpec, in)
	if err != nil {
		return activate.Untried(err)
	}
	c.sendProgress(drill.Restoring, m)
	d, err := c.node.States.Dump(ctx, c.state, t, data.Running)
	if err != nil {
		return fmt.Errorf("%s cannot be read from its recovered server: %w", m.Spec.Service, err)
	}
	facts, err := c.node.States.Facts(ctx, t.Stage, d.Snapshot)
	if err == nil {
		c.recordDataAmounts(m, drills.AmountsOf(d.Snapshot, facts))
	}
	return err
}

// readDatabase makes m read all its data, if m is a database server whose files belong to the volume or service named by store.
func (c *sandboxDrill) readDatabase(ctx context.Context, m drill.Member, store string) error {
	r, in := c.instanceOf(m)
	db, dataService, ok := c.agent.Database(c.state, r.InstanceSpec)
	if !ok || dataService != store {
		return nil
	}
	p, err := c.findProcess(ctx, m, in)
	if err != nil {
		return err
	}
	if err = process.SessionWith(in, db, p.PID).ReadAll(ctx); err == nil {
		return nil
	}
	if errors.Is(err, database.ErrNoAccess) {
		c.report.Unread = fmt.Sprintf("%s did not read all its data: %v", r.Service, err)
		return nil
	}
	if log := c.agent.LastOutput(ctx, in); !db.ShowsDamage(err.Error()) { // a server that crashes explains why only in its log
		err = fmt.Errorf("%w; its last output: %s", err, log)
	}
	return fmt.Errorf("%s cannot read its data: %w", r.Service, err)
}
