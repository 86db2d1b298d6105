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

	"github.com/isonomia-mesh/isonomia/cli/login"
	"github.com/isonomia-mesh/isonomia/cli/words"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// Options are common to Add and Upgrade.
type Options struct {
	Targets []Target
	Source  *Source
	Client  *api.Client  // nil if this machine knows no cluster
	Login   *login.Login // that Client uses, if any
	Dir     string       // of the logins
	Context string       // for the login to a new cluster; may be ""
	DryRun  bool

	Password func(destination string, again bool) (string, error) // for sudo; nil without a terminal
	Progress func(destination, text string)
}

// Report says what a command did. It is valid also after an error.
type Report struct {
	Cluster     string          `json:"cluster,omitempty"`
	Login       string          `json:"login,omitempty"`        // the person, if the command logged in
	RecoveryKey string          `json:"recovery_key,omitempty"` // the file, if the command wrote it
	Machines    []MachineReport `json:"machines"`
	Switched    string          `json:"-"` // see login.Login.Switched
}

// MachineReport is the part of a Report on one machine.
type MachineReport struct {
	Destination string     `json:"destination"`
	Node        string     `json:"node,omitempty"`
	Address     string     `json:"address,omitempty"`
	Version     string     `json:"version,omitempty"`  // of its running agent
	Steps       []Step     `json:"steps"`              // that it needed
	Packages    []string   `json:"packages,omitempty"` // of the step "packages"
	Done        bool       `json:"done"`
	Warnings    []string   `json:"warnings,omitempty"`
	Error       *api.Error `json:"error,omitempty"`
}

const (
	atOnce    = 8 // machines
	pollEvery = 200 * time.Millisecond
	unchanged = "no machine was changed"
)

// run is one command.
type run struct {
	Options
	notes    notes
	machines []*machine
	report   Report
	saying   sync.Mutex // guards Progress
}

func (r *run) sayf(m *machine, format string, args ...any) {
	r.saying.Lock()
	defer r.saying.Unlock()
	r.Progress(m.Destination, fmt.Sprintf(format, args...))
}

func (r *run) warn(m *machine, text string) {
	m.warnings = append(m.warnings, text)
	r.sayf(m, "warning: %s", text)
}

// inspect connects to the targets and reads their facts. With keepPackages, a machine that has the package is sent nothing.
func (r *run) inspect(ctx context.Context, keepPackages bool) error {
	for _, t := range r.Targets { // one after the other, for ssh and sudo may ask questions
		m := &machine{Target: t}
		r.sayf(m, "connecting")
		if m.err = m.connect(ctx, r.Password); m.err == nil {
			m.err = suitable(m, r.machines)
		}
		if m.err == nil && !(keepPackages && m.survey.packaged) {
			_, m.err = r.Source.choose(m.survey)
		}
		if r.machines = append(r.machines, m); ctx.Err() != nil {
			return ctx.Err()
		}
	}
	if err := r.failure(unchanged); err != nil {
		return err
	}
	return r.each(r.machines, unchanged, func(m *machine) error {
		if keepPackages && m.survey.packaged {
			r.sayf(m, "using the installed package")
			return m.stage(nil)
		}
		file, _ := r.Source.choose(m.survey) // it has succeeded above
		p, err := file.load()
		if err != nil {
			return err
		}
		if p.format == Plain && p.sha256 == m.survey.sha256 {
			return m.stage(nil)
		}
		r.sayf(m, "sending %s (%s)", p.name, words.ByteSize(int64(len(p.data()))))
		return m.stage(p)
	})
}

// each calls f for several machines at once, and returns their failure.
func (r *run) each(machines []*machine, outcome string, f func(*machine) error) error {
	var g errgroup.Group
	g.SetLimit(atOnce)
	for _, m := range machines {
		g.Go(func() error {
			m.err = f(m)
			return m.err
		})
	}
	if g.Wait() == nil {
		return nil
	}
	return r.failure(outcome)
}

// failure makes one error of those of all machines. outcome says how things stand.
func (r *run) failure(outcome string) error {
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

// remember notes the way to each machine that has a node.
func (r *run) remember() error {
	for _, m := range r.machines {
		if m.facts.NodeID != "" {
			r.notes.Nodes[m.facts.NodeID] = m.Target
		}
	}
	return r.notes.write(r.Dir)
}

// finish closes the connections, and completes the report.
func (r *run) finish(ctx context.Context, err error) (Report, error) {
	var closing sync.WaitGroup
	defer closing.Wait()
	r.report.Machines = []MachineReport{}
	for _, m := range r.machines {
		if m.shell != nil {
			closing.Go(m.shell.close)
		}
		line := MachineReport{Destination: m.Destination, Node: m.facts.Name, Address: m.facts.Address, Version: m.facts.Running.Version,
			Steps: m.allSteps(), Packages: m.packages, Done: m.done, Warnings: m.warnings}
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

func describe(steps []Step) string {
	names := make([]string, len(steps))
	for i, s := range steps {
		names[i] = string(s)
	}
	return cmp.Or(strings.Join(names, ", "), "nothing to do")
}
