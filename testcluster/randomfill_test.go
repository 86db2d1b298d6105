//go:build linux

package testcluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/isonomia-mesh/isonomia/model/health"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/monitor/disk"
	"github.com/isonomia-mesh/isonomia/testcluster/randomops"
)

// playFullDisk has a container fill its disk, types the step's commands one after the other, and then does only what status suggests.
func (d *randomDriver) playFullDisk(step randomops.Step) (outcomes []randomops.Outcome, err error) {
	f, n := *step.Fill, d.nodeOf(step.Fill.Service)
	d.diskIsFull = true
	defer func() { d.diskIsFull = false }()
	filling, stopFilling := context.WithCancel(d.t.Context())
	var filler sync.WaitGroup
	defer filler.Wait()
	defer stopFilling()
	d.note("%s fills the disk of %s: %+v", f.Service, n.Name, f)
	filler.Go(func() {
		d.runUntil(filling, n, d.home, "exec", "--system", randomops.System, string(f.Service), "sh", "-c", f.Script())
	})
	if err := Poll(settleTimeout, func() error { return d.isNamedAsFiller(n, f) }); err != nil {
		return nil, err
	}
	for i, c := range step.Commands {
		if c.Verb == randomops.Reboot {
			d.note("%s is rebooted", n.Name)
			n.PowerOff()
			n.PowerOn()
			d.c.AwaitMembers(len(d.c.nodes))
			d.c.WaitLeader()
			continue
		}
		one, err := d.typeCommands(randomops.Step{Commands: []randomops.Command{c}}, i == 0 && f.MustSucceed(c))
		if outcomes = append(outcomes, one...); err == nil && i == 0 {
			err = Poll(settleTimeout, d.leavesNothingDown)
		}
		if err != nil {
			return nil, err
		}
	}
	err = Poll(settleTimeout, func() error {
		followed, err := d.followStatus(f)
		outcomes = append(outcomes, followed...)
		return err
	})
	for _, n := range d.c.Up() { // a command may have freed just enough that status says nothing
		if err == nil && f.Data != "" {
			err = deleteJunk(n, dataDir+"/state")
		}
	}
	return outcomes, err
}

// leavesNothingDown checks that a command on the full disk has stopped only what it was meant to stop.
func (d *randomDriver) leavesNothingDown() error {
	status, err := d.status()
	for _, in := range status.Instances {
		runs := func(other Instance) bool { return other.Service == in.Service && other.PID != 0 }
		if slices.Contains(randomops.Services, randomops.Service(in.Service)) && !in.Obsolete && in.StoppedBy == "" && !slices.ContainsFunc(status.Instances, runs) {
			return fmt.Errorf("%s stays down on the full disk: %s %s", in.Service, in.Phase, in.Reason)
		}
	}
	return err
}

func (d *randomDriver) isNamedAsFiller(n *Node, f randomops.Fill) error {
	if space, err := disk.SpaceAt(n.DataDir()); err != nil || !space.FileSystem().IsExhausted() {
		return errors.Join(fmt.Errorf("the disk of %s does not fill: %+v", n.Name, space), err)
	}
	name := string(f.Service)
	for _, set := range randomops.DataSets {
		if set.Name == f.Data {
			name = set.Internal()
		}
	}
	status, err := d.status()
	if err == nil && !slices.ContainsFunc(status.Problems, func(p api.Problem) bool { return health.Code(p.Code) == health.ServiceFillsDisk && p.Service == name }) {
		err = fmt.Errorf("status does not say that %s fills the disk: %+v", name, status.Problems)
	}
	return err
}

// followStatus does what status suggests for a full disk. It returns an error for as long as a disk is full.
func (d *randomDriver) followStatus(f randomops.Fill) (outcomes []randomops.Outcome, err error) {
	status, err := d.status()
	for _, p := range status.Problems {
		switch health.Code(p.Code) {
		case health.NodeSick:
			err = errors.New(p.Message)
		case health.ServiceFillsDisk:
			return d.followHint(p, f)
		}
	}
	return nil, err
}

// followHint types the command that a problem suggests, outside of any checkout. Where the owner must choose what to delete, the choice is the junk.
func (d *randomDriver) followHint(p api.Problem, f randomops.Fill) (outcomes []randomops.Outcome, again error) {
	words, began := strings.Fields(p.Hint)[1:], time.Now()
	_, dir, namesDir := strings.Cut(p.Message, " do not need from ")
	switch {
	case words[0] == "exec":
		words = append(words, "-c", f.CleanUp())
	case namesDir:
		d.note("the junk in %s is deleted on the node", dir)
		return nil, errors.Join(errors.New(p.Message), deleteJunk(d.c.NodeNamed(p.Node), dir))
	case words[0] == "gc":
		words = append(words, "--yes")
	case words[0] == "up":
		outcomes = []randomops.Outcome{{Verb: randomops.Restart, Service: randomops.Service(p.Service)}}
	}
	r := d.run(d.c.Up()[0], d.home, words...)
	d.note("status suggests %s: exit %d after %.1f s", p.Hint, r.Code, time.Since(began).Seconds())
	if d.said = append(d.said, "$ "+p.Hint+"\n"+r.Stdout+r.Stderr); r.Failure() != nil {
		return nil, giveUp{fmt.Errorf("%s, which status suggests, fails: %w", p.Hint, r.Failure())}
	}
	return outcomes, errors.New(p.Message)
}

// deleteJunk looks for the junk below a directory of a node.
func deleteJunk(n *Node, dir string) error {
	return filepath.WalkDir(n.HostPath(strings.TrimPrefix(dir, dataDir)), func(path string, e os.DirEntry, err error) error {
		if err == nil && e.Name() == randomops.Junk {
			return cmp.Or(os.RemoveAll(path), filepath.SkipAll)
		}
		if errors.Is(err, os.ErrNotExist) { // the node has no data, or has just deleted some
			return nil
		}
		return err
	})
}
