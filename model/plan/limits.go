package plan

import (
	"fmt"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// A plan refuses what the log, a keeper or the kernel could never take.
const (
	maxWord      = 128<<10 - 1 // bytes of an argument or of NAME=VALUE: Linux's MAX_ARG_STRLEN, less the zero
	maxWords     = 100_000     // of a command: the log bounds its arrays
	maxInstance  = 1000 << 10  // bytes as JSON: a log entry and a request to the keeper have 1 MiB, with some additions
	maxManifest  = 256 << 20   // bytes of all instances as JSON: every node has them in memory
	maxProcesses = 16384       // that a keeper holds
	maxResources = 1000        // different ones: placement has a number for each service and each resource
	maxProblems  = 100         // that are reported at once
)

const largeHint = "Put large data into a file in a package, and pass the path of that file to the program."

// usage is what the instances of a composition take so far.
type usage struct {
	steps     config.Budget
	bytes     int
	processes map[string]int // by node id
}

// hopeless reports whether the composition has failed so badly that further work is wasted.
func (c *composer) hopeless() bool {
	return len(c.diags) > maxProblems || c.used.bytes > maxManifest || c.used.steps.Err() != nil
}

// problems returns the diagnostics, at most maxProblems and a note.
func (c *composer) problems() config.Diagnostics {
	if err := c.used.steps.Err(); err != nil { // other problems may only follow from it
		return config.Diagnostics{config.Problem(config.NoRange, err.Error(), "Simplify the expressions that are evaluated for each instance, or split the model into several systems.")}
	}
	if len(c.diags) <= maxProblems {
		return c.diags
	}
	return append(c.diags[:maxProblems], config.Problem(config.NoRange, "there are more problems, which are not shown", "Correct the problems above first, because they may be the cause of the others."))
}

// checkLimits refuses an instance that could never be stored or started. An adaptation is not refused: that would keep
// all other services from failing over.
func (c *composer) checkLimits(s *config.Service, r state.InstanceSpec) {
	if c.in.Adapt {
		return
	}
	size := encodedSize(r)
	if problem := unstartable(r); problem != "" {
		c.fail(s.Range, fmt.Sprintf("service %q cannot be started: %s", s.Name, problem), largeHint)
	} else if size > maxInstance {
		c.fail(s.Range, fmt.Sprintf("the configuration of service %q takes %d bytes as JSON; the limit is %d", s.Name, size, maxInstance), largeHint)
	}
	if c.used.bytes += size; c.used.bytes > maxManifest {
		c.fail(s.Range, fmt.Sprintf("the configuration of all instances together takes more than %d MiB", maxManifest>>20), largeHint)
	}
	if s.Type != types.Process || r.OnDemand != nil {
		return
	}
	if c.used.processes[r.Node]++; c.used.processes[r.Node] == maxProcesses+1 {
		c.fail(s.Range, fmt.Sprintf("node %s would run more than %d processes", c.in.State.NodeName(r.Node), maxProcesses), "Spread the services over more nodes.")
	}
}

// unstartable returns why the kernel would refuse one of the instance's commands, or "".
func unstartable(r state.InstanceSpec) string {
	commands, env := [][]string{r.Spec.Command}, r.Spec.Env
	if h := r.Spec.Health; h != nil {
		commands = append(commands, h.Command)
	}
	if u := r.Update; u != nil {
		commands = append(commands, u.Lock, u.Unlock)
	}
	for _, command := range commands {
		if len(command) > maxWords {
			return fmt.Sprintf("a command has %d arguments; the limit is %d", len(command), maxWords)
		}
		for i, word := range command {
			if len(word) > maxWord {
				return fmt.Sprintf("argument %d of %.40q has %d bytes; Linux accepts at most %d", i, command[0], len(word), maxWord)
			}
		}
	}
	if r.Spec.Type == types.Dysnomia {
		env = r.Spec.Settings
	}
	for _, name := range state.SortedKeys(env) {
		if size := len(name) + len("=") + len(env[name]); size > maxWord {
			return fmt.Sprintf("the environment variable %.40q has %d bytes including its name; Linux accepts at most %d", name, size, maxWord)
		}
	}
	return ""
}
