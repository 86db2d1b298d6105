package agent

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
	"github.com/isonomia-mesh/isonomia/activate/runner"
	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
	"github.com/isonomia-mesh/isonomia/node/internal/data/drill"
)

const (
	verifyTimeout = 30 * time.Minute
	databaseURL   = "DATABASE_URL"
	redisPort     = 6379
)

// verifyAll tests the stores that are up. A verify command may write, so all reading comes before, and those of databases
// come before those of their clients.
func (c *scratchSite) verifyAll(ctx context.Context) error {
	stores := slices.DeleteFunc(c.inPhase(memberUp), func(m *siteMember) bool { return !m.IsTested() || c.member(m.Verifier).phase != memberUp })
	var databases, clients []*siteMember
	for _, store := range stores {
		c.tell(drill.Verifying, store.Member)
		for _, m := range c.inPhase(memberUp) {
			if err := c.fault(store.Spec.Service, m, plan.DrillNotVerified, c.readDatabase(ctx, m.Member, store.Spec.Service)); err != nil {
				return err
			}
		}
		if c.member(store.Verifier).program {
			clients = append(clients, store)
		} else {
			databases = append(databases, store)
		}
	}
	for _, store := range slices.Concat(databases, clients) {
		if err := c.verifyStore(ctx, store); err != nil {
			return err
		}
	}
	return nil
}

func (c *scratchSite) verifyStore(ctx context.Context, store *siteMember) error {
	m := c.member(store.Verifier)
	var err error
	for {
		mayBeEarly := c.mayFindPortClosed(m)
		if err = c.verify(ctx, m.Member, store.Verify); err == nil || !mayBeEarly {
			break
		}
		wait.For(ctx, drillRestartPause)
	}
	if ended := c.ended(ctx, m); ended != nil {
		m.phase = memberDown
		return c.fault(m.Spec.Service, m, plan.DrillNotStarted, ended)
	}
	if err != nil && c.Whole {
		err = fmt.Errorf("%s: %w", store.Spec.Service, err)
	}
	return c.fault(store.Spec.Service, m, plan.DrillNotVerified, err)
}

// mayFindPortClosed reports whether a program has a neighbour that has just started, and has no way to show that it is ready.
func (c *scratchSite) mayFindPortClosed(m *siteMember) bool {
	return c.Whole && m.program && slices.ContainsFunc(c.members, func(other *siteMember) bool {
		spec := other.Spec.Spec
		isUnchecked := other.program && spec.Launch.Container.Enabled && spec.Health == nil && len(spec.Ports) == 0
		return other != m && isUnchecked && time.Since(other.firstUp) < warmUp
	})
}

// verify runs a command of the model on a member.
func (c *scratchSite) verify(ctx context.Context, m drill.Member, command []string) error {
	r, in := c.instance(m)
	switch {
	case len(command) == 0:
		return nil
	case in.Type == types.Process && !r.IsJob(), r.IsImageServer():
		return c.verifyBeside(ctx, m, in, command)
	case !types.Runs(in.Type):
		if l := onUsualRedisPort(ctx, in); l != nil {
			defer l.Close()
		}
		var err error
		if in, err = c.asClient(r, in); err != nil {
			return activate.Untried(err)
		}
	}
	in.Spec.Command, in.Spec.Launch.Bare, in.Spec.StartDeadline = command, true, verifyTimeout
	if err := c.agent.modules.of(types.Job).Start(ctx, in); err != nil {
		return fmt.Errorf("verify: %w", err)
	}
	return nil
}

// verifyBeside runs the command as a program's health command is run.
func (c *scratchSite) verifyBeside(ctx context.Context, m drill.Member, in activate.Instance, command []string) error {
	addresses := map[string]string{}
	for name, port := range in.Spec.Ports {
		addresses["ISONOMIA_ADDRESS_"+strings.ToUpper(strings.ReplaceAll(name, "-", "_"))] = cmp.Or(in.Spec.Sockets[name], hostPort(in.Spec.Host, port))
	}
	in.Spec.Env, in.Spec.Health = overlaid(in.Spec.Env, addresses), &activate.Health{Command: command, Timeout: verifyTimeout}
	err := c.module(m).(activate.HealthChecker).Check(ctx, in)
	if missing := new(activate.CommandError); errors.As(err, &missing) {
		err = missing
	}
	if err != nil {
		return errors.New("verify: " + strings.TrimPrefix(err.Error(), "health "))
	}
	return nil
}

// asClient returns a job with the user, the directory and the environment that isonomia exec has for a service without
// a program, and with a URL as its dependents get one.
func (c *scratchSite) asClient(r state.Instance, of activate.Instance) (activate.Instance, error) {
	shell, err := Shell(c.agent, r, true)
	if err == nil && of.Package != "" && os.Geteuid() == 0 {
		err = confine.Readers(of.Package, nil, nil, true)
	}
	dir := c.agent.instances.dir
	id := drillLogin + strconv.Itoa(c.indexOf(of.Service))
	job := activate.Instance{ID: id, System: of.System, Service: of.Service, Node: of.Node, Type: types.Job, Attempt: 1,
		Package: of.Package, StateDir: dir.state(of.System, id), RunDir: dir.run(id), LogDir: filepath.Join(of.LogDir, drillLogin),
		Spec: activate.Spec{Dir: cmp.Or(shell.Dir, of.Package, "/"), Env: overlaid(of.Spec.Env, nil), Launch: state.Launch{Tmp: state.TmpShared}}}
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
		env[databaseURL] = typ.URL(of.Service, drillLogin, of.Spec.Host, c.password, of.Settings)
	}
	switch of.Type {
	case types.MySQL: // its clients take neither a user nor a database from the environment
		database := typ.Database(of.Service, of.Settings)
		env["MYSQL_HOME"], env["MYSQL_PWD"] = job.FilesDir(), c.password
		job.Spec.Files = map[string]string{"my.cnf": fmt.Sprintf("[client]\nuser=%q\nsocket=%q\n[mysql]\ndatabase=%q\n",
			types.Login(database, drillLogin), types.MySQLSocket.In(of.Settings), database)}
	case types.SQLite:
		env[databaseURL] = "sqlite://" + typ.Values(of.Service, of.StateDir, nil)["path"]
	case types.Redis:
		for _, port := range of.Spec.Ports { // there is one
			address := hostPort(of.Spec.Host, port)
			env[databaseURL] = (&url.URL{Scheme: "redis", User: url.UserPassword("default", env["REDISCLI_AUTH"]), Host: address, Path: "/0"}).String()
		}
	}
	return job, err
}

// onUsualRedisPort lets redis-cli find a member without arguments. It returns nil for other types.
func onUsualRedisPort(ctx context.Context, in activate.Instance) net.Listener {
	ports := state.SortedKeys(in.Spec.Ports)
	if in.Type != types.Redis || len(ports) == 0 {
		return nil
	}
	return forward(ctx, hostPort(localHost, redisPort), hostPort(in.Spec.Host, in.Spec.Ports[ports[0]]))
}
