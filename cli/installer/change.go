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

	"github.com/isonomia-mesh/isonomia/cli/provision"
	"github.com/isonomia-mesh/isonomia/internal/durable"
	"github.com/isonomia-mesh/isonomia/internal/text/textfile"
	"github.com/isonomia-mesh/isonomia/internal/text/words"
	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/node"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/locate"
)

// applyInstallOrUpgrade runs the steps of an installation or upgrade, undoes them if one fails, and returns the machine's new facts.
func (i *installer) applyInstallOrUpgrade(ctx context.Context, req provision.Request) (provision.Facts, error) {
	if i.echo != nil {
		i.echo.Close()
	}
	if i.isClusterMember() != (i.facts.Cluster != "") {
		return i.facts, provision.Failf("repeat the command", "somebody else changed this machine while this command was running")
	}
	apply := i.setUpNodeOrUndo
	if req.Op == provision.OpUpgrade {
		apply = i.upgradeProgram
	}
	if err := apply(ctx, req); err != nil {
		return i.facts, err
	}
	return i.inspectMachine(ctx)
}

func (i *installer) runSteps(ctx context.Context, req provision.Request) (err error) {
	for _, step := range req.Steps {
		switch step {
		case provision.StepInstall:
			err = i.installProgram(ctx)
		case provision.StepConfigure:
			err = i.writeConfiguration(ctx)
		case provision.StepCloseNodePorts, provision.StepOpenNodePorts:
			err = i.writeCloseNodePortsSetting(step == provision.StepCloseNodePorts)
		case provision.StepBootstrap, provision.StepJoin:
			err = i.prepareFirstStart(ctx, step, req)
		case provision.StepStart:
			err = i.startAgent(ctx)
		case provision.StepRestart:
			err = i.restartAgent(ctx)
		default:
			err = fmt.Errorf("Isonomia %s does not know this installation step", node.Version)
		}
		if err != nil {
			return fmt.Errorf("%s: %w", step, err)
		}
	}
	return nil
}

const journalctlHint = "see journalctl -u isonomia on that machine"

// setUpNodeOrUndo installs a node, and undoes that on failure. It keeps the node's key, because the cluster may already have admitted it, and would reject
// another key under the same name.
func (i *installer) setUpNodeOrUndo(ctx context.Context, req provision.Request) error {
	err := i.runSteps(ctx, req)
	if err == nil {
		return nil
	}
	if i.isClusterMember() {
		return provision.Failf(journalctlHint, "%v\nThe machine is already a member of the cluster, so the installation is kept.", err)
	}
	var left error
	for _, undo := range slices.Backward(i.undo) {
		left = errors.Join(left, undo())
	}
	if left = errors.Join(left, runCommand(ctx, "systemctl", "daemon-reload")); left != nil {
		return fmt.Errorf("%w\nThe installation could not be undone completely: %w", err, left)
	}
	return provision.Failf("", "%v\nThe installation was undone.", err)
}

// upgradeProgram installs the new program, and restores the previous one if the new agent does not start.
func (i *installer) upgradeProgram(ctx context.Context, req provision.Request) error {
	i.pid = node.FindAgent(i.cfg.Dir).PID
	former, err := os.Open(executableOfProcess(i.pid))
	if err != nil {
		return i.runSteps(ctx, req) // no agent is running, so there is nothing to roll back to
	}
	defer former.Close()
	if err = i.runSteps(ctx, req); err == nil {
		return nil
	}
	var back error
	hint := journalctlHint
	if identifyProgram(ctx, i.Installed) != i.facts.Running {
		if back = replaceFile(i.Installed, former, 0o755); i.Format != provision.Plain {
			hint += "; the machine's package manager may list the new version until an upgrade succeeds"
		}
	}
	if back == nil && node.FindAgent(i.cfg.Dir).PID != i.pid {
		back = i.startUnitAndWait(ctx, "restart")
	}
	if back != nil {
		return provision.Failf(hint, "%v\nRolling back to version %s failed too: %v", err, i.facts.Running.Version, back)
	}
	return provision.Failf(hint, "%v\nThe node runs version %s, as before.", err, i.facts.Running.Version)
}

func (i *installer) installProgram(ctx context.Context) (err error) {
	if i.Format == provision.Plain {
		program, err := os.Open(i.Offered)
		if err != nil {
			return err
		}
		defer program.Close()
		i.Installed = cmp.Or(i.Installed, localBinaryPath)
		return i.writeFileWithUndo(i.Installed, program, 0o755)
	}
	add, remove := []string{"dpkg", "--install", "--force-confold", "--force-confmiss"}, "--purge"
	if exists(configFile) {
		remove = "--remove"
	}
	if i.Format == provision.RPM {
		add, remove = []string{"rpm", "--upgrade", "--oldpackage", "--replacepkgs"}, "--erase"
	}
	i.Installed = packagedBinaryPath
	wait.Retry(ctx, commandTimeout, time.Second, func() bool { // retry, because a new machine's automatic updates often hold the package manager's lock
		err = runCommand(ctx, add[0], append(add[1:], i.Package)...)
		return err == nil || !strings.Contains(err.Error(), "locked by another process") && !strings.Contains(err.Error(), "temporarily unavailable")
	})
	if exists(packagedBinaryPath) {
		i.undo = append(i.undo, func() error { return runCommand(ctx, add[0], remove, "isonomia") })
	}
	return err
}

func (i *installer) writeConfiguration(ctx context.Context) error {
	text, err := textfile.ReadFile(configFile, textfile.MaxSetting)
	missing := errors.Is(err, fs.ErrNotExist)
	if missing {
		text, err = []byte("# Settings of this node: see isonomia agent --help. They apply after systemctl restart isonomia.\n"), nil
	}
	if err == nil && (missing && !i.facts.HasUnit || i.configAddition != "") {
		err = i.writeFileWithUndo(configFile, strings.NewReader(string(text)+"\n"+i.configAddition), 0o644)
	}
	if err != nil || i.facts.HasUnit || i.Format != provision.Plain {
		return err
	}
	printed, err := commandOutput(ctx, "", i.Installed, "agent", "--config", configFile, "--print-unit")
	if err != nil {
		return err
	}
	return i.writeFileWithUndo(unitFile, strings.NewReader(printed), 0o644)
}

func (i *installer) writeCloseNodePortsSetting(closed bool) error {
	text, err := textfile.ReadFile(configFile, textfile.MaxSetting)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return i.writeFileWithUndo(configFile, strings.NewReader(fmt.Sprintf("%s\nclose_node_ports = %t\n", text, closed)), 0o644)
}

// prepareFirstStart runs "agent --prepare", so that the agent's next start creates or joins a cluster.
func (i *installer) prepareFirstStart(ctx context.Context, step provision.Step, req provision.Request) error {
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
	if i.facts.HasUnit { // stop the unit, because its agent may still be trying to join with an old token
		if err := runCommand(ctx, "systemctl", "stop", unitName); err != nil {
			return err
		}
	}
	i.undo = append(i.undo, func() error { return os.RemoveAll(i.pathInDataDir("next-start.json")) })
	_, err := commandOutput(ctx, req.Token, i.Installed, args...)
	return err
}

func (i *installer) startAgent(ctx context.Context) error {
	if err := runCommand(ctx, "systemctl", "enable", unitName); err != nil { // systemctl enable also reloads the unit files, so no daemon-reload is needed
		return err
	}
	i.undo = append(i.undo, func() error { return runCommand(ctx, "systemctl", "disable", "--now", unitName) })
	return i.startUnitAndWait(ctx, "start")
}

// liftUnitLimits amends a unit that no package manager updates, so that systemd never gives the agent up, and the journal drops no lines.
func (i *installer) liftUnitLimits(ctx context.Context) error {
	if info, err := os.Lstat(unitFile); err != nil || !info.Mode().IsRegular() { // a link leads to somebody else's file
		return nil
	}
	installed, err := textfile.ReadFile(unitFile, textfile.MaxSetting)
	if err != nil {
		return err
	}
	amended := node.WithoutJournalLimit(node.WithoutStartLimit(string(installed)))
	if amended == string(installed) {
		return nil
	}
	if err := i.writeFileWithUndo(unitFile, strings.NewReader(amended), 0o644); err != nil {
		return err
	}
	return runCommand(ctx, "systemctl", "daemon-reload")
}

func (i *installer) restartAgent(ctx context.Context) error {
	u, err := systemdUnitProperties(ctx)
	if err != nil {
		return err
	}
	if u["MainPID"] != strconv.Itoa(i.pid) { // the package's install script has already restarted the agent
		return i.startUnitAndWait(ctx, "start")
	}
	return i.startUnitAndWait(ctx, "restart")
}

// startUnitAndWait starts or restarts the systemd unit, and waits until its agent answers or exits.
func (i *installer) startUnitAndWait(ctx context.Context, verb string) error {
	if err := i.liftUnitLimits(ctx); err != nil {
		return err
	}
	_ = runCommand(ctx, "systemctl", "reset-failed", unitName) // ignore the error, which occurs if the unit has never run
	if err := runCommand(ctx, "systemctl", verb, unitName); err != nil {
		return err
	}
	u, err := systemdUnitProperties(ctx)
	if err != nil {
		return err
	}
	client := api.NewClient(i.pathInDataDir(locate.SocketName))
	defer client.Close()
	wait.Retry(ctx, agentStartTimeout, pollInterval, func() bool {
		_, err = client.Version(ctx)
		return err == nil || !exists("/proc/"+u["MainPID"])
	})
	if err == nil {
		return nil
	}
	_ = runCommand(ctx, "journalctl", "--sync") // ignore the error: without a journal, the message just has no log lines
	log, _ := commandOutput(ctx, "", "journalctl", "--unit="+unitName, "--lines=6", "--output=cat", "--quiet")
	return fmt.Errorf("the Isonomia agent did not start\n%s", strings.TrimSpace(words.Indent(log, "| ")))
}

// writeFileWithUndo replaces a file, and records how to undo that. An existing file keeps its mode.
func (i *installer) writeFileWithUndo(path string, content io.Reader, mode fs.FileMode) error {
	if dir := filepath.Dir(path); !exists(dir) {
		if err := os.MkdirAll(dir, 0o755); err != nil {
			return err
		}
		i.undo = append(i.undo, func() error { return os.Remove(dir) })
	}
	undo := func() error { return os.Remove(path) }
	if info, err := os.Stat(path); err == nil {
		former, err := os.Open(path) // keeping the old file open preserves its content for the undo
		if err != nil {
			return err
		}
		mode = info.Mode().Perm() | mode&0o111
		undo = func() error { return replaceFile(path, former, info.Mode().Perm()) }
	}
	if err := replaceFile(path, content, mode); err != nil {
		return err
	}
	i.undo = append(i.undo, undo)
	return nil
}

func replaceFile(path string, content io.Reader, mode fs.FileMode) error {
	durable.Sweep(path)
	return durable.Replace(path, mode, func(f *os.File) error {
		_, err := io.Copy(f, content)
		return err
	})
}
