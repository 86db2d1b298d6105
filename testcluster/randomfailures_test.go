//go:build linux

package testcluster

import (
	"bytes"
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"regexp"
	"strings"
	"time"

	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/testcluster/randomops"
)

// recordsBeforeFailure is how many records a new version confirms before its update fails.
const recordsBeforeFailure = 3

// runningCommand is a command of the random operations that has been started.
type runningCommand struct {
	randomops.Command
	via   *Node
	kill  context.CancelFunc
	ended context.Context // is done when the command has ended
}

// disturb makes a flawed update fail, and kills a process, while a command runs.
func (d *randomDriver) disturb(c runningCommand, kill *randomops.Kill) error {
	flawed, isFlawed := c.Flawed()
	if isFlawed {
		if err := Poll(settleTimeout, func() error { return d.newVersionsServe(c, flawed) }); err != nil {
			return err
		}
	} else if kill != nil {
		d.awaitChanges(c, kill.After)
	}
	if kill != nil {
		if err := d.kill(c, kill.Victim); err != nil {
			return err
		}
	}
	switch {
	case !isFlawed:
		return nil
	case c.File[flawed].Flaw == randomops.IsAborted:
		return d.typeAside("abort", "--system", randomops.System)
	}
	return Poll(settleTimeout, func() error { return d.crash(flawed, c.File[flawed].Version) })
}

// awaitChanges waits until the cluster has committed so many changes in this step, or the command has ended. Poll would soon ask too seldom.
func (d *randomDriver) awaitChanges(c runningCommand, count uint64) {
	for tick := time.Tick(15 * time.Millisecond); c.ended.Err() == nil; <-tick {
		if status, err := c.via.Status(); err == nil && status.Index >= d.index+count {
			return
		}
	}
}

// newVersionsServe waits for the flawed version, and for a service that has left its host path.
func (d *randomDriver) newVersionsServe(c runningCommand, flawed randomops.Service) error {
	if c.ended.Err() != nil {
		return giveUp{fmt.Errorf("the update has ended before the new version of %s served", flawed)}
	}
	status, err := d.status()
	for _, in := range status.Instances {
		if s, isService := randomops.ServiceNamed(in.Service); isService && !in.Obsolete && in.Node != "" {
			d.clients.follow(s, in)
		}
	}
	for s, def := range c.File {
		if (s == flawed || def.InVolume) && d.clients.confirmedBy(def.Version) < recordsBeforeFailure {
			return errors.Join(fmt.Errorf("the new version of %s does not serve", s), err)
		}
	}
	return nil
}

// crash tells a version to fail. It returns an error until the cluster has given up the update.
func (d *randomDriver) crash(s randomops.Service, v randomops.Version) error {
	history, err := d.c.Up()[0].API().History(d.t.Context(), randomops.System, true)
	if err != nil {
		return err
	}
	for _, entry := range history {
		if entry.Generation > d.generation && entry.Outcome != api.OutcomeRunning && entry.Outcome != api.OutcomeSettled {
			return nil
		}
	}
	ctx, cancel := context.WithTimeout(d.t.Context(), time.Second)
	defer cancel()
	_, err = d.clients.ask(ctx, s, "exit", int(v))
	return errors.Join(fmt.Errorf("the update goes on although %s crashes", s), err)
}

// kill returns when the victim's work has ended, or can go on.
func (d *randomDriver) kill(c runningCommand, victim randomops.Victim) error {
	d.note("%s is killed", victim)
	if victim == randomops.TheCommand {
		c.kill()
		<-c.ended.Done()
		return Poll(randomCommandLimit, c.via.servesNoCommand)
	}
	n := c.via
	if victim == randomops.AgentOfData {
		n = d.nodeOf(randomops.DB)
	}
	n.KillAgent()
	n.Start()
	return Poll(ReadyTimeout, func() error {
		members, err := d.c.WaitLeader().Members()
		for _, m := range members {
			if m.Status != "alive" && m.Status != "draining" { // the command may be a drain
				return fmt.Errorf("%s stays %s", m.Name, m.Status)
			}
		}
		return err
	})
}

// servesNoCommand fails while the agent works on a request of a command, even of a dead one. The kernel lists the agent's end of a connection in the
// network of the client, so those of the test itself do not count. A sequence goes on even when its connection is closed.
func (n *Node) servesNoCommand() error {
	h, err := n.machine.running()
	if err != nil {
		return err
	}
	sockets, err := os.ReadFile(fmt.Sprintf("/proc/%d/net/unix", h.pid))
	if err != nil || strings.Count(string(sockets), "api.sock\n") > 1 { // one listens
		return errors.Join(fmt.Errorf("the agent of %s still works on a request", n.Name), err)
	}
	profile, err := n.API().Profile(n.c.t.Context(), "", "goroutine", 1)
	if err != nil {
		return err
	}
	unzipped, err := gzip.NewReader(bytes.NewReader(profile))
	if err != nil {
		return err
	}
	functions, err := io.ReadAll(unzipped)
	if bytes.Contains(functions, []byte(".postSequence")) {
		return fmt.Errorf("the agent of %s still works on a sequence", n.Name)
	}
	return err
}

var wayBack = regexp.MustCompile(`rollback .*--with-state( --to \d+)?`)

// takeWayBack types the command that the failed update and status must both name, since no earlier version starts on the data.
func (d *randomDriver) takeWayBack(update Result) error {
	if !wayBack.MatchString(update.Stdout + update.Stderr) {
		return errors.New("the old version cannot run, and the update does not name rollback --with-state")
	}
	status := d.run(d.c.Up()[0], d.home, "status", "--system", randomops.System)
	command := wayBack.FindStringSubmatch(status.Stdout + status.Stderr)
	if command == nil {
		return errors.New("the old version cannot run, and status does not name rollback --with-state")
	}
	return d.typeAside(strings.Fields("rollback --with-state --yes --system " + randomops.System + command[1])...)
}

// typeAside types a command that must succeed, and that the model counts as part of the step's command.
func (d *randomDriver) typeAside(words ...string) error {
	began := time.Now()
	r := d.run(d.c.Up()[0], d.home, words...)
	d.note("%s: exit %d after %.1f s", strings.Join(words, " "), r.Code, time.Since(began).Seconds())
	return r.Failure()
}
