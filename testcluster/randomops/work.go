package randomops

import (
	"fmt"
	"math/rand/v2"
	"slices"
)

// A second system does work that must run only once, while the project goes through its commands and faults. Each run tells a ledger outside of the
// cluster that it has begun, and goes on until the test lets it end.

// WorkSystem is the name of that system, and Mail its only service.
const (
	WorkSystem = "random-work"
	Mail       = "mail"
)

// Work is what happens to that system just before a step.
type Work string

// Kinds of work.
const (
	DeploysOneShot Work = "deploy a service with the restart policy no"
	RunsDetached   Work = "run --detach"
	EndsRuns       Work = "let all runs end"
	EndsWork       Work = "check the runs, and remove the system"
)

// These faults hit the node of the one-shot service.
const (
	KillKeeper Verb = "(kill the keeper)"
	// Blip is a partition that ends as soon as the node is marked down, and Partition one that ends when the one-shot service counts as failed.
	Blip      Verb = "(blip)"
	Partition Verb = "(partition)"
)

// addWork adds work and faults to the drawn steps. It has random numbers of its own, so that it changes no command.
func (o *owner) addWork(seed uint64) {
	w := &owner{Rand: rand.New(rand.NewPCG(seed, 1))}
	faults := []Verb{KillKeeper}
	if o.site.Nodes > 1 {
		faults = append(faults, Blip, Partition)
	}
	var steps []Step
	isDead, isOver := false, false
	for i, step := range o.steps {
		switch {
		case isDead || isOver || i == 0:
		case i >= drawnSteps:
			step.Work, isOver = []Work{EndsWork}, true
		case i == 1:
			step.Work = []Work{DeploysOneShot, RunsDetached}
		case w.oneIn(7):
			steps = append(steps, Step{Commands: []Command{{Verb: pick(w, faults...)}}, Work: []Work{DeploysOneShot, RunsDetached}[:w.IntN(3)]})
		case w.oneIn(3):
			step.Work = []Work{pick(w, DeploysOneShot, RunsDetached, EndsRuns)}
		}
		steps = append(steps, step)
		has := func(v Verb) bool {
			return slices.ContainsFunc(step.Commands, func(c Command) bool { return c.Verb == v })
		}
		isDead = has(PowerOff) || isDead && !has(PowerOn)
	}
	o.steps = steps
}

// WorkCheckout returns the files of the second system. run is what the service tells the ledger.
func WorkCheckout(site Site, program, ledger, run string) map[string]string {
	if site.Language == HCL {
		return map[string]string{"services.hcl": fmt.Sprintf(`system = %q
service %q {
  type = "process"
  run {
    command = [%q]
    restart = "no"
    env = { LEDGER = %q, RUN = %q }
  }
  update { steady = "1ms" }
}
`, WorkSystem, Mail, program, ledger, run)}
	}
	return map[string]string{"compose.yaml": fmt.Sprintf(`name: %s
services:
  %s:
    image: ./%s
    command: [exec recordservice]
    stop_signal: SIGKILL
    tmpfs: /data
    deploy: {update_config: {monitor: 1ms}}
    environment: {LEDGER: '%s', RUN: %s}
`, WorkSystem, Mail, Images[0], ledger, run)}
}
