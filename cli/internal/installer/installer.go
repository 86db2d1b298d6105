//go:build linux

// Package installer is the end of package provision that runs on a machine, as root, in a temporary directory.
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

	"github.com/isonomia-mesh/isonomia/cli/internal/provision"
	"github.com/isonomia-mesh/isonomia/internal/doctor"
	"github.com/isonomia-mesh/isonomia/internal/durable"
	"github.com/isonomia-mesh/isonomia/internal/locate"
	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node"
	"github.com/isonomia-mesh/isonomia/node/api"
)

const (
	unit        = "isonomia.service"
	unitFile    = "/etc/systemd/system/" + unit
	configFile  = "/etc/isonomia/agent.hcl"
	localPath   = "/usr/local/bin/isonomia"
	packagePath = "/usr/bin/isonomia"
	lockFile    = "/run/isonomia-installer.lock"

	commandTimeout = 5 * time.Minute
	startWithin    = 90 * time.Second
	pollEvery      = 200 * time.Millisecond
)

// ParseAgent returns the configuration of an agent with that command line, and the path of its file.
type ParseAgent func(doctor.Process) (cfg node.Config, file string, err error)

type installer struct {
	provision.Settings
	parse ParseAgent

	// From the last call of inspect.
	facts    provision.Facts
	cfg      node.Config
	file     string // the configuration file that the agent reads; "" if none
	addition string // the settings that it lacks
	pid      int    // of the agent

	echo net.PacketConn
	undo []func() error
}

// Serve answers requests until in ends. Each line of out begins with mark.
func Serve(ctx context.Context, in io.Reader, out io.Writer, mark string, parse ParseAgent) error {
	ctx = context.WithoutCancel(ctx) // a change is finished or undone, also if the session ends
	signal.Notify(make(chan os.Signal, 1), syscall.SIGHUP)
	i := &installer{parse: parse}
	fmt.Fprintf(out, "\n%s%s\n", mark, provision.Greeting)
	lines := bufio.NewScanner(in)
	for lines.Scan() {
		var req provision.Request
		if err := json.Unmarshal(lines.Bytes(), &req); err != nil {
			return fmt.Errorf("read a request: %w", err)
		}
		reply, err := i.answer(ctx, req)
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

func (i *installer) answer(ctx context.Context, req provision.Request) (reply provision.Reply, err error) {
	unlock, err := lock()
	if err != nil {
		return reply, err
	}
	defer unlock()
	switch req.Op {
	case provision.OpFacts:
		i.Settings = req.Settings
		reply.Facts, err = i.inspect(ctx)
	case provision.OpDoctor:
		reply.Findings, err = i.doctor(ctx, req.Peers)
	case provision.OpEcho:
		err = i.startEcho()
	case provision.OpPing:
		reply.Silent = provision.Ping(ctx, req.Peers)
	case provision.OpSetUp, provision.OpUpgrade:
		reply.Facts, err = i.change(ctx, req)
	case provision.OpPackages:
		err = installPackages(ctx, req.Packages)
	case provision.OpUninstall:
		err = i.uninstall(ctx, req.Steps)
	case provision.OpInvite:
		reply.Secret, err = i.invite(ctx, req.Person)
	case provision.OpReadKey:
		if key := i.inDir("recovery.key"); exists(key) {
			text, err := os.ReadFile(key)
			return provision.Reply{Secret: string(text)}, err
		}
	case provision.OpRemoveKey:
		err = cmp.Or(os.Remove(i.inDir("recovery.key")), durable.SyncDir(i.cfg.Dir))
	default:
		err = fmt.Errorf("Isonomia %s does not know the installer request %q", node.Version, req.Op)
	}
	return reply, err
}

// lock waits for an installer that has lost its connection, and still makes its change.
func lock() (unlock func(), err error) {
	f, err := os.OpenFile(lockFile, os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return nil, err
	}
	if err := syscall.Flock(int(f.Fd()), syscall.LOCK_EX); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return func() { f.Close() }, nil
}

// startEcho frees the port after a while in any case: sshd may take hours to notice that a connection is lost.
func (i *installer) startEcho() error {
	conn, err := net.ListenPacket("udp", i.cfg.Bind)
	if err != nil {
		return err
	}
	i.echo = conn
	time.AfterFunc(startWithin, func() { conn.Close() })
	go provision.Echo(conn)
	return nil
}

func (i *installer) doctor(ctx context.Context, peers []string) ([]doctor.Finding, error) {
	args := []string{"doctor", "--json", "--data=" + i.cfg.Dir, "--bind=" + i.cfg.Bind, "--name=" + i.facts.Name}
	if i.file != "" {
		args = append(args, "--config="+i.file)
	}
	for _, peer := range peers {
		args = append(args, "--peer="+peer)
	}
	out, err := output(ctx, "", i.Offered, args...)
	var report doctor.Report
	if json.Unmarshal([]byte(out), &report) == nil && report.Findings != nil {
		return report.Findings, nil
	}
	return nil, cmp.Or(err, errors.New("the doctor command returned no report"))
}

func (i *installer) invite(ctx context.Context, person string) (token string, err error) {
	client := api.NewClient(i.inDir(locate.SocketName))
	defer client.Close()
	var created api.TokenCreated
	wait.Retry(ctx, startWithin, pollEvery, func() bool { // a new cluster has no leader yet
		created, err = client.Invite(ctx, api.Invitation{Name: person, Role: state.RoleAdmin, TTL: commandTimeout})
		return err == nil
	})
	return created.Token, err
}

func (i *installer) inDir(name string) string { return filepath.Join(i.cfg.Dir, name) }

func exists(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
}

// output runs a program, and returns its stdout also if it fails.
func output(ctx context.Context, stdin, program string, args ...string) (string, error) {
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

func run(ctx context.Context, program string, args ...string) error {
	_, err := output(ctx, "", program, args...)
	return err
}
