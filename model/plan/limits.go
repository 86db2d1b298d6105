package plan

import (
	"fmt"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/query"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// A plan rejects instances that exceed the limits of the Raft log, the keeper (process supervisor) or the kernel.
const (
	maxArgumentBytes    = 128<<10 - 1 // bytes of one argument or NAME=VALUE: Linux's MAX_ARG_STRLEN without the final zero byte
	maxCommandArguments = 100_000     // most arguments of one command, because the Raft log limits the length of arrays
	maxInstanceBytes    = 1000 << 10  // size of one instance as JSON; a log entry and a request to the keeper (process supervisor) are limited to 1 MiB, including overhead
	maxManifestBytes    = 256 << 20   // size of all instances as JSON; every node keeps them in memory
	maxProcessesPerNode = 16384       // the most processes that a node's keeper (process supervisor) runs
	maxResourceKinds    = 1000        // most distinct resource names; placement stores a number for each service and each resource
	maxReportedProblems = 100         // the most errors that planning one deployment reports
)

const largeDataHint = "Put large data into a file in a package, and pass the path of that file to the program."

// planLimitUsage counts how much of each limit the instances composed so far have used.
type planLimitUsage struct {
	steps     config.Budget
	bytes     int
	processes map[string]int // number of processes, by node id
}

// shouldAbort reports whether planning has exceeded a limit, or has found so many errors that continuing is pointless.
func (c *composer) shouldAbort() bool {
	return len(c.diags) > maxReportedProblems || c.used.bytes > maxManifestBytes || c.used.steps.Err() != nil
}

func (c *composer) diagnosticsToReport() config.Diagnostics {
	if err := c.used.steps.Err(); err != nil { // The other errors may only be consequences of the exceeded evaluation limit.
		return config.Diagnostics{config.Problem(config.NoRange, err.Error(), "Simplify the expressions that are evaluated for each instance, or split the model into several systems.")}
	}
	if len(c.diags) <= maxReportedProblems {
		return c.diags
	}
	return append(c.diags[:maxReportedProblems], config.Problem(config.NoRange, "there are more problems, which are not shown", "Correct the problems above first, because they may be the cause of the others."))
}

// checkLimits rejects an instance that could never be stored or started. An automatic repair is not checked, because its rejection would keep all
// other services from failing over.
func (c *composer) checkLimits(s *config.Service, r state.InstanceSpec) {
	if c.in.Adapt {
		return
	}
	size := query.EncodedSize(r)
	if problem := kernelLimitViolation(r); problem != "" {
		c.fail(s.Range, fmt.Sprintf("service %q cannot be started: %s", s.Name, problem), largeDataHint)
	} else if size > maxInstanceBytes {
		c.fail(s.Range, fmt.Sprintf("the configuration of service %q takes %d bytes as JSON; the limit is %d", s.Name, size, maxInstanceBytes), largeDataHint)
	}
	if c.used.bytes += size; c.used.bytes > maxManifestBytes {
		c.fail(s.Range, fmt.Sprintf("the configuration of all instances together takes more than %d MiB", maxManifestBytes>>20), largeDataHint)
	}
	if s.Type != types.Process || r.OnDemand != nil {
		return
	}
	if c.used.processes[r.Node]++; c.used.processes[r.Node] == maxProcessesPerNode+1 {
		c.fail(s.Range, fmt.Sprintf("node %s would run more than %d processes", c.in.State.NodeName(r.Node), maxProcessesPerNode), "Spread the services over more nodes.")
	}
}

// kernelLimitViolation returns why the kernel would refuse to run one of the instance's commands, or "".
func kernelLimitViolation(r state.InstanceSpec) string {
	commands, env := [][]string{r.Spec.Command}, r.Spec.Env
	if h := r.Spec.Health; h != nil {
		commands = append(commands, h.Command)
	}
	if u := r.Update; u != nil {
		commands = append(commands, u.Lock, u.Unlock)
	}
	for _, command := range commands {
		if len(command) > maxCommandArguments {
			return fmt.Sprintf("a command has %d arguments; the limit is %d", len(command), maxCommandArguments)
		}
		for i, word := range command {
			if len(word) > maxArgumentBytes {
				return fmt.Sprintf("argument %d of %.40q has %d bytes; Linux accepts at most %d", i, command[0], len(word), maxArgumentBytes)
			}
		}
	}
	if r.Spec.Type == types.Dysnomia {
		env = r.Spec.Settings
	}
	for _, name := range state.SortedKeys(env) {
		if size := len(name) + len("=") + len(env[name]); size > maxArgumentBytes {
			return fmt.Sprintf("the environment variable %.40q has %d bytes including its name; Linux accepts at most %d", name, size, maxArgumentBytes)
		}
	}
	return ""
}
