//go:build linux

package installer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/isonomia-mesh/isonomia/cli/internal/provision"
	"github.com/isonomia-mesh/isonomia/cli/words"
	"github.com/isonomia-mesh/isonomia/internal/durable"
	"github.com/isonomia-mesh/isonomia/internal/locate"
	"github.com/isonomia-mesh/isonomia/internal/text/textfile"
	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/node"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// change takes all steps, or undoes them.
func (i *installer) change(ctx context.Context, req provision.Request) (provision.Facts, error) {
	if i.echo != nil {
		i.echo.Close()
	}
	if i.isMember() != (i.facts.Cluster != "") {
		return i.facts, provision.Failf("repeat the command", "somebody else changed this machine while this command was running")
	}
	apply := i.setUp
	if req.Op == provision.OpUpgrade {
		apply = i.upgrade
	}
	if err := apply(ctx, req); err != nil {
		return i.facts, err
	}
	return i.inspect(ctx)
}

func (i *installer) take(ctx context.Context, req provision.Request) (err error) {
	for _, step := range req.Steps {
		switch step {
		case provision.StepInstall:
			err = i.install(ctx)
		case provision.StepConfigure:
			err = i.configure(ctx)
		case provision.StepCloseNodePorts:
			err = i.closeNodePorts()
		case provision.StepBootstrap, provision.StepJoin:
			err = i.prepare(ctx, step, req)
		case provision.StepStart:
			err = i.start(ctx)
		case provision.StepRestart:
			err = i.restart(ctx)
		default:
			err = fmt.Errorf("Isonomia %s does not know this installation step", node.Version)
		}
		if err != nil {
			return fmt.Errorf("%s: %w", step, err)
		}
	}
	return nil
}

const journalHint = "see journalctl -u isonomia on that machine"

// setUp leaves the node's key even after a failure: the cluster may have admitted it, and would refuse another under its name.
func (i *installer) setUp(ctx context.Context, req provision.Request) error {
	err := i.take(ctx, req)
	if err == nil {
		return nil
	}
	if i.isMember() {
		return provision.Failf(journalHint, "%v\nThe machine is already a member of the cluster, so the installation is kept.", err)
	}
	var left error
	for _, undo := range slices.Backward(i.undo) {
		left = errors.Join(left, undo())
	}
	if left = errors.Join(left, run(ctx, "systemctl", "daemon-reload")); left != nil {
		return fmt.Errorf("%w\nThe installation could not be undone completely: %w", err, left)
	}
	return provision.Failf("", "%v\nThe installation was undone.", err)
}

// upgrade puts the former program back if the new one does not come up.
func (i *installer) upgrade(ctx context.Context, req provision.Request) error {
	i.pid = node.FindAgent(i.cfg.Dir).PID
	former, err := os.Open(programOf(i.pid))
	if err != nil {
		return i.take(ctx, req) // no agent runs
	}
	defer former.Close()
	if err = i.take(ctx, req); err == nil {
		return nil
	}
	var back error
	hint := journalHint
	if identify(ctx, i.Installed) != i.facts.Running {
		if back = replace(i.Installed, former, 0o755); i.Format != provision.Plain {
			hint += "; the machine's package manager may list the new version until an upgrade succeeds"
		}
	}
	if back == nil && node.FindAgent(i.cfg.Dir).PID != i.pid {
		back = i.launch(ctx, "restart")
	}
	if back != nil {
		return provision.Failf(hint, "%v\nRolling back to version %s failed too: %v", err, i.facts.Running.Version, back)
	}
	return provision.Failf(hint, "%v\nThe node runs version %s, as before.", err, i.facts.Running.Version)
}

func (i *installer) install(ctx context.Context) (err error) {
	if i.Format == provision.Plain {
		program, err := os.Open(i.Offered)
		if err != nil {
			return err
		}
		defer program.Close()
		i.Installed = cmp.Or(i.Installed, localPath)
		return i.write(i.Installed, program, 0o755)
	}
	add, remove := []string{"dpkg", "--install", "--force-confold", "--force-confmiss"}, "--purge"
	if exists(configFile) {
		remove = "--remove"
	}
	if i.Format == provision.RPM {
		add, remove = []string{"rpm", "--upgrade", "--oldpackage", "--replacepkgs"}, "--erase"
	}
	i.Installed = packagePath
	wait.Retry(ctx, commandTimeout, time.Second, func() bool { // a new machine often installs its updates at this time
		err = run(ctx, add[0], append(add[1:], i.Package)...)
		return err == nil || !strings.Contains(err.Error(), "locked by another process") && !strings.Contains(err.Error(), "temporarily unavailable")
	})
	if exists(packagePath) {
		i.undo = append(i.undo, func() error { return run(ctx, add[0], remove, "isonomia") })
	}
	return err
}

func (i *installer) configure(ctx context.Context) error {
	text, err := textfile.ReadFile(configFile, textfile.MaxSetting)
	missing := errors.Is(err, fs.ErrNotExist)
	if missing {
		text, err = []byte("# Settings of this node: see isonomia agent --help. They apply after systemctl restart isonomia.\n"), nil
	}
	if err == nil && (missing && !i.facts.HasUnit || i.addition != "") {
		err = i.write(configFile, strings.NewReader(string(text)+"\n"+i.addition), 0o644)
	}
	if err != nil || i.facts.HasUnit || i.Format != provision.Plain {
		return err
	}
	printed, err := output(ctx, "", i.Installed, "agent", "--config", configFile, "--print-unit")
	if err != nil {
		return err
	}
	return i.write(unitFile, strings.NewReader(printed), 0o644)
}

func (i *installer) closeNodePorts() error {
	text, err := textfile.ReadFile(configFile, textfile.MaxSetting)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return i.write(configFile, strings.NewReader(string(text)+"\nclose_node_ports = true\n"), 0o644)
}

// prepare tells the next agent to bootstrap or to join.
func (i *installer) prepare(ctx context.Context, step provision.Step, req provision.Request) error {
	args := []string{"agent", "--prepare", "--data=" + i.cfg.Dir}
	if file := cmp.Or(i.file, configFile); exists(file) {
		args = append(args, "--config="+file)
	}
	if step == provision.StepBootstrap {
		args = append(args, "--bootstrap")
	} else {
		args = append(args, "--token-file=/dev/stdin")
	}
	for _, peer := range req.Peers {
		args = append(args, "--join="+peer)
	}
	if i.facts.HasUnit { // its agent may be trying with an old token
		if err := run(ctx, "systemctl", "stop", unit); err != nil {
			return err
		}
	}
	i.undo = append(i.undo, func() error { return os.RemoveAll(i.inDir("next-start.json")) })
	_, err := output(ctx, req.Token, i.Installed, args...)
	return err
}

func (i *installer) start(ctx context.Context) error {
	if err := run(ctx, "systemctl", "enable", unit); err != nil { // that reloads the units, too
		return err
	}
	i.undo = append(i.undo, func() error { return run(ctx, "systemctl", "disable", "--now", unit) })
	return i.launch(ctx, "start")
}

func (i *installer) restart(ctx context.Context) error {
	u, err := unitState(ctx)
	if err != nil {
		return err
	}
	if u["MainPID"] != strconv.Itoa(i.pid) { // the package has restarted it
		return i.launch(ctx, "start")
	}
	return i.launch(ctx, "restart")
}

// launch starts or restarts the unit, and waits until its agent answers or has ended.
func (i *installer) launch(ctx context.Context, verb string) error {
	_ = run(ctx, "systemctl", "reset-failed", unit) // fails for a unit that never ran
	if err := run(ctx, "systemctl", verb, unit); err != nil {
		return err
	}
	u, err := unitState(ctx)
	if err != nil {
		return err
	}
	client := api.NewClient(i.inDir(locate.SocketName))
	defer client.Close()
	wait.Retry(ctx, startWithin, pollEvery, func() bool {
		_, err = client.Version(ctx)
		return err == nil || !exists("/proc/"+u["MainPID"])
	})
	if err == nil {
		return nil
	}
	_ = run(ctx, "journalctl", "--sync") // without a journal, the message is shorter
	log, _ := output(ctx, "", "journalctl", "--unit="+unit, "--lines=6", "--output=cat", "--quiet")
	return fmt.Errorf("the Isonomia agent did not start\n%s", strings.TrimSpace(words.Indent(log, "| ")))
}

// write replaces a file, and notes how to undo that. A file that exists keeps its mode.
func (i *installer) write(path string, content io.Reader, mode fs.FileMode) error {
	if dir := filepath.Dir(path); !exists(dir) {
		if err := os.MkdirAll(dir, 0o755); err != nil {
			return err
		}
		i.undo = append(i.undo, func() error { return os.Remove(dir) })
	}
	undo := func() error { return os.Remove(path) }
	if info, err := os.Stat(path); err == nil {
		former, err := os.Open(path) // it stays open, for that keeps its content
		if err != nil {
			return err
		}
		mode = info.Mode().Perm() | mode&0o111
		undo = func() error { return replace(path, former, info.Mode().Perm()) }
	}
	if err := replace(path, content, mode); err != nil {
		return err
	}
	i.undo = append(i.undo, undo)
	return nil
}

func replace(path string, content io.Reader, mode fs.FileMode) error {
	durable.Sweep(path)
	return durable.Replace(path, mode, func(f *os.File) error {
		_, err := io.Copy(f, content)
		return err
	})
}
