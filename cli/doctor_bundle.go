package cli

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/isonomia-mesh/isonomia/internal/durable"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/monitor/doctor"
)

const maxLogTailBytes = 1 << 20 // how many bytes from the end of each log go into a diagnostic report

func (f *doctorFlags) writeSupportBundle(ctx context.Context, c *console, o doctor.Observed) (err error) {
	var h doctor.History
	if n := o.Node; n != nil {
		h.AgentLog, h.Events = agentLogTail(ctx, n), readEventsFromDisk(n.Dir)
		h.KeeperLog, _ = fileTail(filepath.Join(n.Dir, "keeper.log")) // ignore errors: the bundle lists the logs that are missing
		h.ProxyLog, _ = fileTail(filepath.Join(n.Dir, "proxy.log"))
	}
	if f.log != "" {
		if h.AgentLog, err = fileTail(f.log); err != nil {
			return usagef("", "read --log: %v", err)
		}
	}
	if events := clusterEvents(ctx, c, o); events != nil {
		h.Events = events
	}
	bundle := doctor.NewBundle(o, h)
	text, err := json.MarshalIndent(bundle, "", "  ")
	if err == nil {
		err = durable.WriteFile(f.bundle, append(text, '\n'), 0o600)
	}
	if err != nil {
		return fmt.Errorf("write the bundle %s: %w", f.bundle, err)
	}
	c.sayf("Wrote %s. The report contains names, addresses and paths, but no secrets.", f.bundle)
	if len(bundle.Missing) > 0 {
		c.sayf("Not available here, and so missing from the report: %s.", strings.Join(bundle.Missing, ", "))
	}
	return nil
}

// agentLogTail returns the end of the agent's log, if its standard error goes to a file or to systemd's journal.
func agentLogTail(ctx context.Context, n *doctor.Node) string {
	if text, err := fileTail(fmt.Sprintf("/proc/%d/fd/2", n.Agent.PID)); err == nil || !n.Unit {
		return text
	}
	ctx, cancel := context.WithTimeout(ctx, doctor.Timeout)
	defer cancel()
	out, _ := exec.CommandContext(ctx, "journalctl", "--unit=isonomia", "--output=cat", "--quiet", "--lines="+strconv.Itoa(doctor.MaxRecords)).Output()
	return string(out)
}

// fileTail returns the last whole lines of a regular file. It refuses pipes and terminals, because reading would steal their reader's input.
func fileTail(path string) (string, error) {
	info, err := os.Stat(path)
	if err != nil {
		return "", err
	}
	if !info.Mode().IsRegular() {
		return "", fmt.Errorf("%s is not a regular file", path)
	}
	file, err := os.Open(path)
	if err != nil {
		return "", err
	}
	defer file.Close()
	b, err := io.ReadAll(io.NewSectionReader(file, max(0, info.Size()-maxLogTailBytes), maxLogTailBytes))
	text := string(b)
	if info.Size() > maxLogTailBytes {
		_, text, _ = strings.Cut(text, "\n")
	}
	return text, err
}

func readEventsFromDisk(dir string) (events []api.Event) {
	for _, name := range []string{"events.1", "events"} {
		text, _ := fileTail(filepath.Join(dir, name))
		for line := range strings.Lines(text) {
			if e := (api.Event{}); json.Unmarshal([]byte(line), &e) == nil {
				events = append(events, e)
			}
		}
	}
	return events
}

// clusterEvents returns the recent events of all nodes that arrive within doctor.Timeout.
func clusterEvents(ctx context.Context, c *console, o doctor.Observed) (events []api.Event) {
	client, err := c.client()
	if o.Node != nil {
		client, err = api.NewClient(filepath.Join(o.Node.Dir, socketName)), nil
	}
	if err != nil || o.Cluster.Err != nil {
		return nil
	}
	defer client.Close()
	ctx, cancel := context.WithTimeout(ctx, doctor.Timeout)
	defer cancel()
	for e, err := range client.Events(ctx, api.EventQuery{Tail: doctor.MaxRecords}) {
		if err != nil {
			break
		}
		events = append(events, e)
	}
	return events
}
