package provision

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/isonomia-mesh/isonomia/internal/text/units"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/client/login"
)

// Options are the arguments common to Add, Upgrade and Uninstall.
type Options struct {
	Targets []Target
	Source  *Source
	Client  *api.Client  // nil if this computer is not connected to any cluster
	Login   *login.Login // the login that Client uses, if any
	Dir     string       // the directory in which logins are stored
	Context string       // the context name for a new cluster's login; may be empty
	DryRun  bool

	Password func(destination string, again bool) (string, error) // asks for a sudo password; nil without a terminal
	Progress func(destination, text string)
}

// Report says what a command did on each machine. It is valid even if the command returned an error.
type Report struct {
	Cluster     string          `json:"cluster,omitempty"`
	Login       string          `json:"login,omitempty"`        // the user's name, if the command logged in to a new cluster
	RecoveryKey string          `json:"recovery_key,omitempty"` // the path of the recovery key's file, if the command wrote one
	Machines    []MachineReport `json:"machines"`
	Switched    string          `json:"-"` // a note for the user if the new login changed the current context; see login.Login.Switched
}

// MachineReport is the part of a Report that concerns one machine.
type MachineReport struct {
	Destination string           `json:"destination"`
	Node        string           `json:"node,omitempty"`
	Address     string           `json:"address,omitempty"`
	Version     string           `json:"version,omitempty"`  // the version of the running agent
	Steps       []Step           `json:"steps"`              // the steps that the machine needed
	Packages    []string         `json:"packages,omitempty"` // the packages for StepPackages
	Allowed     []api.Permission `json:"allowed,omitzero"`   // what the node allows, if the command set or listed that
	Done        bool             `json:"done"`
	Warnings    []string         `json:"warnings,omitempty"`
	Error       *api.Error       `json:"error,omitempty"`
}

const (
	maxParallelMachines = 8
	pollInterval        = 200 * time.Millisecond
	unchangedOutcome    = "no machine was changed"
)

// commandRun holds the state of one Add, Upgrade or Uninstall across all its machines.
type commandRun struct {
	Options
	known      knownMachines
	machines   []*machine
	report     Report
	progressMu sync.Mutex // serializes calls to Progress
}

func (r *commandRun) printProgressf(m *machine, format string, args ...any) {
	r.progressMu.Lock()
	defer r.progressMu.Unlock()
	r.Progress(m.Destination, fmt.Sprintf(format, args...))
}

func (r *commandRun) addMachineWarning(m *machine, text string) {
	m.warnings = append(m.warnings, text)
	r.printProgressf(m, "warning: %s", text)
}

// connectAndInspectMachines connects to the targets and reads their facts. With keepPackages, it uploads nothing to machines that have the deb or rpm.
func (r *commandRun) connectAndInspectMachines(ctx context.Context, keepPackages bool) error {
	for _, t := range r.Targets { // connect one at a time, because ssh and sudo may prompt the user
		m := &machine{Target: t}
		r.printProgressf(m, "connecting")
		if m.err = m.connectOverSSH(ctx, r.Password); m.err == nil {
			m.err = checkMachineCanBeNode(m, r.machines)
		}
		if m.err == nil && !(keepPackages && m.survey.packaged) {
			_, m.err = r.Source.chooseReleaseFile(m.survey)
		}
		if r.machines = append(r.machines, m); ctx.Err() != nil {
			return ctx.Err()
		}
	}
	if err := r.combinedError(unchangedOutcome); err != nil {
		return err
	}
	return r.forEachMachine(r.machines, unchangedOutcome, func(m *machine) error {
		if keepPackages && m.survey.packaged {
			r.printProgressf(m, "using the installed package")
			return m.startInstaller(nil)
		}
		file, _ := r.Source.chooseReleaseFile(m.survey) // the error is ignored, because the same call already succeeded above
		p, err := file.load()
		if err != nil {
			return err
		}
		if p.format == Plain && p.sha256 == m.survey.sha256 {
			return m.startInstaller(nil)
		}
		r.printProgressf(m, "sending %s (%s)", p.name, units.Bytes(int64(len(p.data()))))
		return m.startInstaller(p)
	})
}

// forEachMachine calls f for the machines concurrently, and returns their combined error.
func (r *commandRun) forEachMachine(machines []*machine, outcome string, f func(*machine) error) error {
	var g errgroup.Group
	g.SetLimit(maxParallelMachines)
	for _, m := range machines {
		g.Go(func() error {
			m.err = f(m)
			return m.err
		})
	}
	if g.Wait() == nil {
		return nil
	}
	return r.combinedError(outcome)
}

// combinedError merges the errors of all machines into one, or returns nil. outcome, its first line, says what state things were left in.
func (r *commandRun) combinedError(outcome string) error {
	all := &api.Error{Message: outcome}
	var hints []string
	for _, m := range r.machines {
		if m.err == nil {
			continue
		}
		e := Explain(m.err)
		all.Code = cmp.Or(all.Code, e.Code)
		all.Message += "\n  " + m.Destination + ": " + strings.ReplaceAll(e.Message, "\n", "\n    ")
		if e.Hint != "" && !slices.Contains(hints, e.Hint) {
			hints = append(hints, e.Hint)
		}
	}
	if all.Hint = strings.Join(hints, "\n      "); all.Code == "" {
		return nil
	}
	return all
}

func (r *commandRun) saveKnownMachines() error {
	for _, m := range r.machines {
		if m.facts.NodeID != "" {
			r.known.Nodes[m.facts.NodeID] = m.Target
		}
	}
	return r.known.write(r.Dir)
}

func (r *commandRun) closeAndBuildReport(ctx context.Context, err error) (Report, error) {
	var closing sync.WaitGroup
	defer closing.Wait()
	r.report.Machines = []MachineReport{}
	for _, m := range r.machines {
		if m.shell != nil {
			closing.Go(m.shell.close)
		}
		line := MachineReport{Destination: m.Destination, Node: m.facts.Name, Address: m.facts.Address, Version: m.facts.Running.Version,
			Steps: m.allSteps(), Packages: m.packages, Allowed: m.allowed, Done: m.done, Warnings: m.warnings}
		if m.err != nil {
			line.Error = Explain(m.err)
		}
		r.report.Machines = append(r.report.Machines, line)
	}
	if err != nil && ctx.Err() != nil {
		err = Failf("each machine finishes the change that it has begun; repeat the command for the remaining changes", "interrupted")
	}
	return r.report, err
}

func describeSteps(steps []Step) string {
	names := make([]string, len(steps))
	for i, s := range steps {
		names[i] = string(s)
	}
	return cmp.Or(strings.Join(names, ", "), "nothing to do")
}
