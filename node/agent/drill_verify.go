package agent

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/confine"
	"github.com/isonomia-mesh/isonomia/activate/runner"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
	"github.com/isonomia-mesh/isonomia/node/internal/data/drill"
)

const (
	verifyTimeout = 30 * time.Minute
	databaseURL   = "DATABASE_URL"
	redisPort     = 6379
)

// verify runs the model's command on the subject of a drill.
func (c *scratchSite) verify(ctx context.Context, m drill.Member) error {
	r, in := c.instance(m)
	switch {
	case in.Type == types.Process && !r.IsJob(), r.IsImageServer():
		err := c.verifyBeside(ctx, m, in)
		_, ended := c.running(ctx, m, in)
		return cmp.Or(ended, err)
	case len(c.Verify) == 0:
		return nil
	case !types.Runs(in.Type):
		var err error
		if in, err = c.asClient(ctx, r, in); err != nil {
			return activate.Untried(err)
		}
	}
	in.Spec.Command, in.Spec.Launch.Bare, in.Spec.StartDeadline = c.Verify, true, verifyTimeout
	if err := c.agent.modules.of(types.Job).Start(ctx, in); err != nil {
		return fmt.Errorf("verify: %w", err)
	}
	return nil
}

// verifyBeside runs the command as a program's health command is run.
func (c *scratchSite) verifyBeside(ctx context.Context, m drill.Member, in activate.Instance) error {
	if len(c.Verify) == 0 {
		return nil
	}
	addresses := map[string]string{}
	for name, port := range in.Spec.Ports {
		addresses["ISONOMIA_ADDRESS_"+strings.ToUpper(strings.ReplaceAll(name, "-", "_"))] = cmp.Or(in.Spec.Sockets[name], hostPort(in.Spec.Host, port))
	}
	in.Spec.Env, in.Spec.Health = overlaid(in.Spec.Env, addresses), &activate.Health{Command: c.Verify, Timeout: verifyTimeout}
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
func (c *scratchSite) asClient(ctx context.Context, r state.Instance, of activate.Instance) (activate.Instance, error) {
	shell, err := Shell(c.agent, r, true)
	if err == nil && of.Package != "" && os.Geteuid() == 0 {
		err = confine.Readers(of.Package, nil, nil, true)
	}
	dir := c.agent.instances.dir
	job := activate.Instance{ID: drillLogin, System: of.System, Service: of.Service, Node: of.Node, Type: types.Job, Attempt: 1,
		Package: of.Package, StateDir: dir.state(of.System, drillLogin), RunDir: dir.run(drillLogin), LogDir: filepath.Join(of.LogDir, drillLogin),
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
			forward(ctx, hostPort(localHost, redisPort), address)
		}
	}
	return job, err
}
