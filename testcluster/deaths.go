//go:build linux

package testcluster

import (
	"errors"
	"fmt"
	"syscall"
	"time"
)

// StopTimeout is how long an agent may take to end when it was told to.
const StopTimeout = 30 * time.Second

// AwaitExit waits until the agent has ended by itself and returns its exit code, -1 for a signal. That end does not
// count as a violation.
func (n *Node) AwaitExit(timeout time.Duration) int {
	n.c.t.Helper()
	a := n.lastAgent()
	if a == nil {
		n.c.t.Fatalf("await exit of %s: no agent was started", n.Name)
		return -1
	}
	a.expected()
	select {
	case <-a.exited:
	case <-time.After(timeout):
		n.c.t.Fatalf("await exit of %s: not within %v\n%s", n.Name, timeout, n.LogTail(20))
	}
	return a.cmd.ProcessState.ExitCode()
}

// KillAgent ends the agent with SIGKILL. Its keeper and services go on.
func (n *Node) KillAgent() {
	n.c.t.Helper()
	a := n.lastAgent()
	if a == nil || !a.alive() {
		n.c.t.Fatalf("kill agent of %s: it is not running", n.Name)
	}
	a.expected()
	n.c.observer.Fault(n.Name, faultAgentKilled)
	if err := n.machine.signalAgent(syscall.SIGKILL); err != nil {
		n.c.t.Fatalf("kill agent of %s: %v", n.Name, err)
	}
	<-a.exited
}

// KillAgentAndKeeper ends the agent with SIGKILL, and then the keeper, with which the services end.
func (n *Node) KillAgentAndKeeper() {
	n.c.t.Helper()
	n.KillAgent()
	n.c.observer.Fault(n.Name, faultKeeperKilled)
	if err := n.machine.signalKeepers(syscall.SIGKILL); err != nil {
		n.c.t.Fatalf("kill keeper of %s: %v", n.Name, err)
	}
}

// StopGracefully ends the agent as a service manager does, with TERM to the agent alone. Its keeper and services go on.
func (n *Node) StopGracefully() {
	n.c.t.Helper()
	if err := n.stopAgent(); err != nil {
		n.c.t.Fatalf("stop %s: %v", n.Name, err)
	}
}

// PowerFails tells the agent, as init would, that its machine is about to end, and waits until it has stopped everything.
func (n *Node) PowerFails() {
	n.c.t.Helper()
	if err := n.endAgent(syscall.SIGPWR, faultPowerFails); err != nil {
		n.c.t.Fatalf("switch off %s: %v", n.Name, err)
	}
}

func (n *Node) stopAgent() error { return n.endAgent(syscall.SIGTERM, faultAgentStopped) }

func (n *Node) endAgent(sig syscall.Signal, fault string) error {
	a := n.lastAgent()
	if a == nil || !a.alive() {
		return errors.New("its agent is not running")
	}
	a.expected()
	a.mu.Lock()
	a.asked = true
	a.mu.Unlock()
	n.c.observer.Fault(n.Name, fault)
	if err := n.machine.signalAgent(sig); err != nil {
		return err
	}
	select {
	case <-a.exited:
		return nil
	case <-time.After(StopTimeout):
		return fmt.Errorf("agent did not end within %v\n%s", StopTimeout, n.LogTail(20))
	}
}

// Revive switches the machine on, or starts the agent, if it is not running.
func (n *Node) Revive() {
	n.c.t.Helper()
	if _, err := n.machine.running(); err != nil {
		n.PowerOn()
	} else if !n.agentAlive() {
		n.Start()
	}
}

// Restart stops the agent and starts it again.
func (n *Node) Restart(options ...StartOption) {
	n.c.t.Helper()
	n.StopGracefully()
	n.Start(options...)
}

// FreezeAgent stops the agent with SIGSTOP; keeper and services go on.
func (n *Node) FreezeAgent() {
	n.c.t.Helper()
	n.freeze(n.machine.signalAgent, Process.isAgent, faultAgentFrozen)
}

// Freeze stops everything on the node, each process at about the same instant.
func (n *Node) Freeze() {
	n.c.t.Helper()
	n.freeze(n.machine.signalAll, func(Process) bool { return true }, faultFrozen)
}

// freeze returns when all processes that it stops have really stopped: SIGSTOP itself does not wait for that.
func (n *Node) freeze(signal func(syscall.Signal) error, meant func(Process) bool, what string) {
	n.c.t.Helper()
	n.c.observer.Fault(n.Name, what)
	err := Poll(StopTimeout, func() error {
		if err := signal(syscall.SIGSTOP); err != nil {
			return giveUp{err}
		}
		err := Poll(2*time.Second, func() error { return n.machine.stopped(meant) })
		if err != nil { // a parent in vfork cannot stop until its child has gone on
			err = errors.Join(err, signal(syscall.SIGCONT))
		}
		return err
	})
	if err != nil {
		n.c.t.Fatalf("freeze %s: %v", n.Name, err)
	}
	n.machine.setFrozen(true)
}

// Thaw lets everything on the node go on.
func (n *Node) Thaw() {
	n.c.t.Helper()
	n.c.observer.Fault(n.Name, faultThawed)
	if err := n.machine.signalAll(syscall.SIGCONT); err != nil {
		n.c.t.Fatalf("thaw %s: %v", n.Name, err)
	}
	n.machine.setFrozen(false)
}
