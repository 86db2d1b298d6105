//go:build linux

package testcluster

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"time"
)

// cpuUsage is the processor time of a node's agent, keeper (process supervisor) and services.
type cpuUsage struct {
	ran    time.Duration
	waited time.Duration // time in which a process was runnable but had no core; 0 on a kernel without PSI
}

func (u cpuUsage) plus(more cpuUsage) cpuUsage {
	return cpuUsage{u.ran + more.ran, u.waited + more.waited}
}

var (
	cpuUsageMicrosPattern    = regexp.MustCompile(`usage_usec (\d+)`)
	cpuPressureMicrosPattern = regexp.MustCompile(`some .* total=(\d+)`)
)

func (g *cgroup) readCPUUsage() cpuUsage {
	if g == nil {
		return cpuUsage{}
	}
	for _, h := range g.in {
		if h.Type == "cgroup2" {
			dir := filepath.Join(h.own, g.name)
			return cpuUsage{readMicroseconds(dir+"/cpu.stat", cpuUsageMicrosPattern), readMicroseconds(dir+"/cpu.pressure", cpuPressureMicrosPattern)}
		}
	}
	return cpuUsage{}
}

func readMicroseconds(file string, figure *regexp.Regexp) time.Duration {
	text, _ := os.ReadFile(file) // not every kernel has this file
	found := figure.FindSubmatch(text)
	if found == nil {
		return 0
	}
	count, _ := strconv.ParseInt(string(found[1]), 10, 64)
	return time.Duration(count) * time.Microsecond
}

// totalCPUUsage returns the machine's total processor use since it was created, across power cuts.
func (m *machine) totalCPUUsage() cpuUsage {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.host == nil {
		return m.used
	}
	return m.used.plus(m.host.group.readCPUUsage())
}

// describeCPUUsage reports CPU time and waits, which distinguish an overloaded cluster from a broken one. internal/testkit/gotest parses its beginning.
func (c *Cluster) describeCPUUsage() string {
	var ran time.Duration
	var waits []string
	for _, n := range c.nodes {
		u := n.machine.totalCPUUsage()
		ran += u.ran
		waits = append(waits, fmt.Sprintf("%s %.1f s", n.Name, u.waited.Seconds()))
	}
	return fmt.Sprintf("processor time: %.1f s in %.0f s; waited for a core: %s", ran.Seconds(), time.Since(c.started).Seconds(), strings.Join(waits, ", "))
}
