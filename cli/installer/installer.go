//go:build linux

// Package installer installs, upgrades and removes Isonomia on one machine. Package provision starts it there over ssh, as root, from a temporary
// directory, and sends it requests.
package installer

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/isonomia-mesh/isonomia/cli/provision"
	"github.com/isonomia-mesh/isonomia/internal/durable"
	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/locate"
	"github.com/isonomia-mesh/isonomia/node/monitor/doctor"
	"github.com/isonomia-mesh/isonomia/node/permissions"
)

const (
	unitName           = "isonomia.service"
	unitFile           = "/etc/systemd/system/" + unitName
	configFile         = "/etc/isonomia/agent.hcl"
	localBinaryPath    = "/usr/local/bin/isonomia"
	packagedBinaryPath = "/usr/bin/isonomia"
	lockFile           = "/run/isonomia-installer.lock"

	commandTimeout    = 5 * time.Minute
	agentStartTimeout = 90 * time.Second
	pollInterval      = 200 * time.Millisecond
)

// ParseAgent returns the configuration that an agent with the given command line would have, and the path of its configuration file.
type ParseAgent func(doctor.Process) (cfg node.Config, file string, err error)

type installer struct {
	provision.Settings
	parse ParseAgent

	// facts, cfg, file, configAddition and pid are set by the last call of inspectMachine.
	facts          provision.Facts
	cfg            node.Config
	file           string // the configuration file that the agent reads, or "" if there is none
	configAddition string // lines to append to the configuration file
	pid            int

	echo net.PacketConn
	undo []func() error
}

// Serve answers JSON requests from in until it ends. Each line that it writes begins with mark, to set it apart from other output.
func Serve(ctx context.Context, in io.Reader, out io.Writer, mark string, parse ParseAgent) error {
	ctx = context.WithoutCancel(ctx) // ignore cancellation and SIGHUP, so that an installation is finished or undone even if the ssh session ends
	signal.Notify(make(chan os.Signal, 1), syscall.SIGHUP)
	i := &installer{parse: parse}
	fmt.Fprintf(out, "\n%s%s\n", mark, provision.Greeting)
	lines := bufio.NewScanner(in)
	for lines.Scan() {
		var req provision.Request
		if err := json.Unmarshal(lines.Bytes(), &req); err != nil {
			return fmt.Errorf("read a request: %w", err)
		}
		reply, err := i.handleRequest(ctx, req)
		if err != nil {
			reply.Error = provision.Explain(err)
		}
		line, err := json.Marshal(reply)
		if err != nil {
			return err
		}
		fmt.Fprintf(out, "\n%s%s\n", mark, line)
	}
	return lines.Err()
}

func (i *installer) handleRequest(ctx context.Context, req provision.Request) (reply provision.Reply, err error) {
	unlock, err := lockInstaller()
	if err != nil {
		return reply, err
	}
	defer unlock()
	switch req.Op {
	case provision.OpFacts:
		i.Settings = req.Settings
		reply.Facts, err = i.inspectMachine(ctx)
	case provision.OpDoctor:
		reply.Findings, err = i.runDoctor(ctx, req.Peers)
	case provision.OpEcho:
		err = i.startUDPEchoServer()
	case provision.OpPing:
		reply.Silent = provision.Ping(ctx, req.Peers)
	case provision.OpSetUp, provision.OpUpgrade:
		reply.Facts, err = i.applyInstallOrUpgrade(ctx, req)
	case provision.OpPackages:
		err = installPackages(ctx, req.Packages)
	case provision.OpUninstall:
		err = i.uninstall(ctx, req.Steps)
	case provision.OpAllow:
		var after api.Permissions
		after, reply.Warnings, err = permissions.Change(ctx, i.cfg.Dir, req.Permissions, req.Remove)
		reply.Allowed = after.Allowed
	case provision.OpInvite:
		reply.Secret, err = i.inviteAdmin(ctx, req.Person)
	case provision.OpReadKey:
		if key := i.pathInDataDir("recovery.key"); exists(key) {
			text, err := os.ReadFile(key)
			return provision.Reply{Secret: string(text)}, err
		}
	case provision.OpRemoveKey:
		err = cmp.Or(os.Remove(i.pathInDataDir("recovery.key")), durable.SyncDir(i.cfg.Dir))
	default:
		err = fmt.Errorf("Isonomia %s does not know the installer request %q", node.Version, req.Op)
	}
	return reply, err
}

// lockInstaller takes the machine's installer lock. It waits for an earlier installer that has lost its connection but is still working.
func lockInstaller() (unlock func(), err error) {
	f, err := os.OpenFile(lockFile, os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return nil, err
	}
	if err := syscall.Flock(int(f.Fd()), syscall.LOCK_EX); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return func() { f.Close() }, nil
}

// startUDPEchoServer answers UDP probes on the agent's port. It frees the port after a timeout, because sshd may take hours to notice a lost connection.
func (i *installer) startUDPEchoServer() error {
	conn, err := net.ListenPacket("udp", i.cfg.Bind)
	if err != nil {
		return err
	}
	i.echo = conn
	time.AfterFunc(agentStartTimeout, func() { conn.Close() })
	go provision.Echo(conn)
	return nil
}

func (i *installer) runDoctor(ctx context.Context, peers []string) ([]doctor.Finding, error) {
	args := []string{"doctor", "--json", "--data=" + i.cfg.Dir, "--bind=" + i.cfg.Bind, "--name=" + i.facts.Name}
	if i.file != "" {
		args = append(args, "--config="+i.file)
	}
	for _, peer := range peers {
		args = append(args, "--peer="+peer)
	}
	out, err := commandOutput(ctx, "", i.Offered, args...)
	var report doctor.Report
	if json.Unmarshal([]byte(out), &report) == nil && report.Findings != nil {
		return report.Findings, nil
	}
	return nil, cmp.Or(err, errors.New("the doctor command returned no report"))
}

func (i *installer) inviteAdmin(ctx context.Context, person string) (token string, err error) {
	client := api.NewClient(i.pathInDataDir(locate.SocketName))
	defer client.Close()
	var created api.TokenCreated
	wait.Retry(ctx, agentStartTimeout, pollInterval, func() bool { // retry, because a new cluster may have no leader yet
		created, err = client.Invite(ctx, api.Invitation{Name: person, Role: state.RoleAdmin, TTL: commandTimeout})
		return err == nil
	})
	return created.Token, err
}

func (i *installer) pathInDataDir(name string) string { return filepath.Join(i.cfg.Dir, name) }

func exists(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
}

func commandOutput(ctx context.Context, stdin, program string, args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, commandTimeout)
	defer cancel()
	var stderr strings.Builder
	cmd := exec.CommandContext(ctx, program, args...)
	cmd.Stdin, cmd.Stderr, cmd.WaitDelay = strings.NewReader(stdin), &stderr, time.Second
	out, err := cmd.Output()
	if err != nil {
		err = fmt.Errorf("%s %s: %w: %s", filepath.Base(program), args[0], err, strings.TrimSpace(cmp.Or(stderr.String(), string(out))))
	}
	return string(out), err
}

func runCommand(ctx context.Context, program string, args ...string) error {
	_, err := commandOutput(ctx, "", program, args...)
	return err
}
