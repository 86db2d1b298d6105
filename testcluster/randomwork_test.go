//go:build linux

package testcluster

import (
	"bufio"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/testcluster/randomops"
)

// runLedger is the server outside of the cluster at which each run of the second system announces itself. See randomops.Work.
type runLedger struct {
	address string

	mu      sync.Mutex // guards all below
	allowed map[string]int
	starts  map[string]int
	waiting map[net.Conn]string // the runs that go on
	oneShot string              // the run of the deployed service
	// mustLast has the detached runs that have met no fault but the death of an agent.
	mustLast map[string]bool
}

func newRunLedger(t *testing.T, c *Cluster) *runLedger {
	l, err := c.network.listen(0)
	succeeded(t, err)
	ledger := &runLedger{address: l.Addr().String(), allowed: map[string]int{}, starts: map[string]int{}, waiting: map[net.Conn]string{}, mustLast: map[string]bool{}}
	t.Cleanup(func() {
		l.Close()
		ledger.end("")
	})
	go func() {
		for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
			go ledger.serve(conn)
		}
	}()
	return ledger
}

func (l *runLedger) serve(conn net.Conn) {
	defer conn.Close()
	in := bufio.NewScanner(conn)
	if !in.Scan() {
		return
	}
	l.locked(func() {
		l.starts[in.Text()]++
		l.waiting[conn] = in.Text()
	})
	in.Scan() // until the program has ended
	l.locked(func() { delete(l.waiting, conn) })
}

func (l *runLedger) locked(f func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	f()
}

// newRun returns the name of a run that may start once.
func (l *runLedger) newRun(kind string) (name string) {
	l.locked(func() {
		name = fmt.Sprint(kind, len(l.allowed))
		l.allowed[name] = 1
	})
	return name
}

func (l *runLedger) allowAnotherStart() { l.locked(func() { l.allowed[l.oneShot]++ }) }

func (l *runLedger) excuseEarlyEnds() { l.locked(func() { clear(l.mustLast) }) }

// end lets the runs exit whose names have a prefix.
func (l *runLedger) end(prefix string) {
	l.locked(func() {
		for conn, name := range l.waiting {
			if strings.HasPrefix(name, prefix) {
				delete(l.mustLast, name)
				fmt.Fprintln(conn) // a node without power reads nothing
				conn.Close()
			}
		}
	})
}

func (l *runLedger) hasBegun(name string) (err error) {
	l.locked(func() {
		if l.starts[name] == 0 {
			err = fmt.Errorf("%s has not begun", name)
		}
	})
	return err
}

func (l *runLedger) check() (err error) {
	l.locked(func() {
		running := slices.Sorted(maps.Values(l.waiting))
		for name, n := range l.starts {
			if n > l.allowed[name] {
				err = fmt.Errorf("%s has started %d times", name, n)
			} else if l.mustLast[name] && !slices.Contains(running, name) {
				err = fmt.Errorf("%s has been ended", name)
			}
		}
	})
	return err
}

const (
	oneShotRun  = "service-"
	detachedRun = "command-"
)

// doWork does a step's work in the second system, and ends the commands that would keep a node from being drained.
func (d *randomDriver) doWork(step randomops.Step) error {
	for _, work := range step.Work {
		var err error
		switch d.note("%s", work); work {
		case randomops.DeploysOneShot:
			err = d.deployOneShot()
		case randomops.RunsDetached:
			err = d.runDetached()
		case randomops.EndsRuns:
			err = d.endRuns("")
		case randomops.EndsWork:
			if err = d.endRuns(""); err == nil {
				err = d.typeAside("undeploy", "--yes", "--system", randomops.WorkSystem)
			}
			d.workDir = ""
		}
		if err != nil {
			return err
		}
	}
	if i := slices.IndexFunc(step.Commands, func(c randomops.Command) bool { return c.Verb == randomops.Drain }); i >= 0 && d.workDir != "" {
		return d.endRunsForDrain(d.nodeOf(step.Commands[i].Service))
	}
	return nil
}

func (d *randomDriver) deployOneShot() error {
	run := d.ledger.newRun(oneShotRun)
	d.ledger.locked(func() { d.ledger.oneShot = run })
	d.workDir = d.checkoutOf(randomops.WorkCheckout(d.site, d.program, d.ledger.address, run))
	words := []string{"up", "--detach"}
	if d.site.Language == randomops.HCL { // a command there ends with the instance that it is a copy of
		words = []string{"deploy", "--yes"}
		d.ledger.excuseEarlyEnds()
	}
	if err := d.run(d.c.Up()[0], d.workDir, words...).Failure(); err != nil {
		return err
	}
	return Poll(settleTimeout, func() error { return d.ledger.hasBegun(run) })
}

func (d *randomDriver) runDetached() error {
	run := d.ledger.newRun(detachedRun)
	words := []string{"run", "--detach", "--system", randomops.WorkSystem, "--env", "RUN=" + run, randomops.Mail, "--", "exec recordservice"}
	if d.site.Language == randomops.HCL {
		words[len(words)-1] = d.program
	}
	if err := Poll(settleTimeout, d.workHasSettled); err != nil {
		return err
	}
	if err := d.run(d.c.Up()[d.steps%d.site.Nodes], d.workDir, words...).Failure(); err != nil {
		return err
	}
	err := Poll(settleTimeout, func() error { return d.ledger.hasBegun(run) })
	d.ledger.locked(func() { d.ledger.mustLast[run] = d.site.Nodes == 1 }) // in a cluster, a slow restart of an agent counts as the death of its node
	return err
}

func (d *randomDriver) workStatus() (Status, error) {
	return d.c.WaitLeader().API().Status(d.t.Context(), randomops.WorkSystem, true)
}

func (d *randomDriver) workHasSettled() error {
	status, err := d.workStatus()
	if err == nil && !status.Settled {
		err = fmt.Errorf("%s does not settle: %s", randomops.WorkSystem, phases(status))
	}
	return err
}

// endRuns lets runs end, and waits until every command has a recorded end.
func (d *randomDriver) endRuns(prefix string) error {
	return Poll(settleTimeout, func() error {
		d.ledger.end(prefix)
		status, err := d.workStatus()
		if slices.ContainsFunc(status.OneOffs, func(o api.OneOffStatus) bool { return o.Exit == nil || o.Exit.At.IsZero() }) {
			return fmt.Errorf("a command has no recorded end: %+v", status.OneOffs)
		}
		begun := 0
		d.ledger.locked(func() {
			begun = len(slices.DeleteFunc(slices.Collect(maps.Keys(d.ledger.allowed)), func(name string) bool { return !strings.HasPrefix(name, detachedRun) }))
		})
		if err == nil && len(status.OneOffs) != begun {
			err = fmt.Errorf("%d commands have run, and these are recorded: %+v", begun, status.OneOffs)
		}
		return err
	})
}

func (d *randomDriver) endRunsForDrain(n *Node) error {
	status, err := d.workStatus()
	if slices.ContainsFunc(status.OneOffs, func(o api.OneOffStatus) bool { return o.Exit == nil && o.Node == n.Name }) {
		if r := d.run(d.c.Up()[0], d.home, "drain", "--yes", n.Name); r.Code == 0 || !strings.Contains(r.Stderr, "isonomia kill --one-off") {
			return fmt.Errorf("a command runs on %s, and its drain is not refused: %s", n.Name, r.Stdout+r.Stderr)
		}
	}
	return errors.Join(err, d.endRuns(detachedRun))
}

// disturbWork kills the keeper on the node of the one-shot service, or cuts that node off for a while.
func (d *randomDriver) disturbWork(fault randomops.Verb) error {
	if err := Poll(settleTimeout, d.workHasSettled); err != nil {
		return err
	}
	status, err := d.workStatus()
	if err != nil {
		return err
	}
	n := d.c.NodeNamed(status.Instances[0].Node)
	d.note("%s on %s", fault, n.Name)
	d.ledger.excuseEarlyEnds()
	if fault == randomops.KillKeeper {
		d.c.observer.Fault(n.Name, faultKeeperKilled)
		return n.machine.signalKeepers(syscall.SIGKILL)
	}
	others := slices.DeleteFunc(slices.Clone(d.c.nodes), func(other *Node) bool { return other == n })
	d.c.Partition(others)
	err = Poll(settleTimeout, func() error {
		status, err := others[0].API().Status(d.t.Context(), randomops.WorkSystem, true)
		isLeft := func(in Instance) bool {
			return !in.Obsolete && in.Node == n.Name && (fault == randomops.Partition || in.Phase != api.PhaseLost)
		}
		if err == nil && slices.ContainsFunc(status.Instances, isLeft) {
			err = fmt.Errorf("%s is still waited for: %s", n.Name, phases(status))
		}
		return err
	})
	d.c.Heal()
	d.c.AwaitMembers(len(d.c.nodes))
	d.c.WaitLeader()
	return err
}

// rebootDrained cuts the power of a node that drain has called safe to reboot. Every service that is deployed must answer at once.
func (d *randomDriver) rebootDrained(n *Node, drain Result) error {
	status, err := d.status()
	if err != nil || !strings.Contains(drain.Stdout+drain.Stderr, "safe to reboot") {
		return err
	}
	d.note("%s is safe to reboot, and loses power", n.Name)
	n.PowerOff()
	for _, in := range status.Instances {
		if s, isService := randomops.ServiceNamed(in.Service); isService && !in.Obsolete && in.StoppedBy == "" && err == nil {
			d.clients.follow(s, in)
			if _, err = d.clients.ask(d.t.Context(), s, "read", 0); err != nil {
				err = fmt.Errorf("%s was safe to reboot, and %s on %s does not answer: %w", n.Name, s, in.Node, err)
			}
		}
	}
	n.PowerOn()
	err = errors.Join(err, Poll(settleTimeout, func() error { return d.run(d.c.WaitLeader(), d.home, "drain", "--undo", n.Name).Failure() }))
	d.c.AwaitMembers(len(d.c.nodes))
	d.c.WaitLeader()
	return err
}
