//go:build linux

package testcluster

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
)

// Observation is the input of the checkers: reality, as the kernel, the file system and the observer show it, and the
// cluster's State.
type Observation struct {
	Nodes   []NodeWorld
	Events  []Event
	Holds   []Hold
	Dropped int // events that the observer had no room for

	// State, as a node reports it. Status is nil if no node answers.
	Status *Status
	Ports  []Port
	// Settling is why reality need not agree with State yet; empty if it must.
	Settling string
	// Updating is true if State was not settled when the nodes were looked at: an instance may run beside the one that it replaces.
	Updating bool
	// Overtaking is true in a cluster that was started WithOvertaking.
	Overtaking bool
}

// NodeWorld is one node of an Observation.
type NodeWorld struct {
	Name      string
	On        bool   // switched on; if not, nothing below is filled
	Agent     bool   // its agent runs
	Died      string // how its agent ended though nobody ended it
	Polite    bool   // its last agent ended because it was asked to
	Processes []Process
	Listeners []Listener
	Files     []File
}

// File is one file of a node that could be litter: a socket, or temporary by name.
type File struct {
	Path   string // as the node sees it
	Socket bool
}

// Observe looks at everything. Nodes are looked at in parallel, each at one
// moment of its own.
func (c *Cluster) Observe() (Observation, error) {
	o := Observation{Nodes: make([]NodeWorld, len(c.nodes)), Overtaking: c.config.overtaking}
	before := c.ask(&Observation{})
	var mu sync.Mutex
	err := c.each(c.nodes, func(n *Node) error {
		w, err := n.World()
		mu.Lock()
		defer mu.Unlock()
		o.Nodes[n.index] = w
		return err
	})
	if err != nil {
		return o, fmt.Errorf("observe: %w", err)
	}
	o.Events, o.Holds, o.Dropped = c.observer.Events(), c.observer.Holds(), c.observer.Dropped()
	o.Settling = c.ask(&o)
	o.Updating = before != "" || o.Settling != ""
	return o, nil
}

// ask fills in the status of the first node that answers, as new as the leader's. It returns why reality need not agree
// with it yet.
func (c *Cluster) ask(o *Observation) string {
	ctx, cancel := context.WithTimeout(context.Background(), queryTimeout)
	defer cancel()
	var refused error
	for _, n := range c.Up() {
		s, err := c.all(ctx, n)
		ports, portsErr := n.api.Ports(ctx)
		if err := errors.Join(err, portsErr); err != nil {
			refused = errors.Join(refused, fmt.Errorf("%s: %w", n.Name, err))
			continue
		}
		o.Status, o.Ports = &s, ports
		if !s.Settled {
			return fmt.Sprintf("generation %d is not settled: %s", s.Generation, phases(s))
		}
		return ""
	}
	return fmt.Sprintf("no agent answers: %v", refused)
}

// all returns a node's status of all systems, as if they were one.
func (c *Cluster) all(ctx context.Context, n *Node) (all Status, err error) {
	names := slices.Clone(c.config.systems)
	for i := 0; i < len(names); i++ {
		s, err := n.api.Status(ctx, names[i], true)
		if err != nil {
			return all, err
		}
		for _, other := range slices.Concat(s.Systems, s.Others) {
			if !slices.Contains(names, other) {
				names = append(names, other)
			}
		}
		if i > 0 {
			s.Instances = append(all.Instances, s.Instances...)
			s.Replicas = append(all.Replicas, s.Replicas...)
			s.Settled = s.Settled && all.Settled
		}
		all = s
	}
	return all, nil
}

// World looks at this node.
func (n *Node) World() (NodeWorld, error) {
	w := NodeWorld{Name: n.Name, Agent: n.agentAlive()}
	if a := n.lastAgent(); a != nil {
		w.Died = a.died()
		w.Polite = a.polite()
	}
	h, err := n.machine.running()
	if err != nil {
		return w, nil
	}
	w.On = true
	if w.Processes, err = h.processes(); err != nil {
		return w, err
	}
	if w.Listeners, err = h.listeners(w.Processes); err != nil {
		return w, err
	}
	for _, dir := range append([]string{dataDir}, privateDirs...) {
		if err := litter(h, dir, &w.Files); err != nil {
			return w, err
		}
	}
	return w, nil
}

// litter collects sockets and temporary files below dir.
func litter(h *host, dir string, files *[]File) error {
	root := h.path(dir)
	return filepath.WalkDir(root, func(path string, d fs.DirEntry, err error) error {
		if err != nil {
			if gone(err) {
				return nil
			}
			return err
		}
		inside := dir + strings.TrimPrefix(path, root)
		if d.IsDir() {
			if dir == "/run" && inside == nodeDir {
				return filepath.SkipDir // the disk is looked at by itself
			}
			if unpackedLayer.MatchString(path) {
				return filepath.SkipDir // the makers of an image choose the names of its files
			}
			return nil
		}
		socket := d.Type()&os.ModeSocket != 0
		// A promoted PostgreSQL keeps the last segment of the former timeline under such a name.
		lastSegment := filepath.Base(filepath.Dir(path)) == "pg_wal" && strings.HasSuffix(path, ".partial")
		// A mirror's helpers outlive the keeper, and end only by a signal. Their successors replace the sockets.
		ofAMirror := filepath.Ext(path) == ".relay" || filepath.Ext(path) == ".syncer"
		if socket && !ofAMirror || isTemporary(d.Name()) && !lastSegment {
			*files = append(*files, File{Path: inside, Socket: socket})
		}
		return nil
	})
}

// unpackedLayer matches the directory of an image's layer that is complete.
var unpackedLayer = regexp.MustCompile(`/\.layers/[0-9a-f]{64}$`)

// isTemporary reports whether a file is temporary by its name, and should be gone.
func isTemporary(name string) bool {
	return strings.Contains(strings.TrimSuffix(name, ".tmpl"), ".tmp") || strings.HasSuffix(name, "~") || strings.HasSuffix(name, ".partial")
}

// Service lists the processes of a service, without their children. It leaves out children of the agent, which are
// health checks: services are children of the keeper. Of a container it lists only process 1, and not those of exec.
func (w NodeWorld) Service(name string) (roots []Process) {
	byPID := map[int]Process{}
	for _, p := range w.Processes {
		byPID[p.PID] = p
	}
	for _, p := range w.Processes {
		parent := byPID[p.PPID]
		if parent.Service == "" && byPID[parent.PPID].Service == name { // PostgreSQL's children overwrite their environment with a title
			continue
		}
		if p.Service == name && !p.zombie() && p.InnerPID <= 1 && parent.Service != name && !parent.isAgent() {
			roots = append(roots, p)
		}
	}
	return roots
}

// services returns the names of all services that have a process here.
func (w NodeWorld) services() map[string]bool {
	names := map[string]bool{}
	for _, p := range w.Processes {
		if p.Service != "" && !p.zombie() {
			names[p.Service] = true
		}
	}
	return names
}
