//go:build linux

package testcluster

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
	"github.com/isonomia-mesh/isonomia/internal/testkit/soak"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/testcluster/randomops"
)

const (
	randomCommandLimit = 2 * time.Minute // a command that takes longer counts as one that never ends
	deadNodeTimeout    = "3s"            // for commands that may wait for a dead node
	fullDiskTimeout    = "30s"           // for those whose rollback may wait for space
)

// recordImages adds the program $1 to isolationImage, and makes randomops.Images, which differ only in a variable.
const recordImages = isolationImage + `
install "$1" files/bin/recordservice; tar -C files --numeric-owner -cf layer.tar .; shift
for image; do
  echo '{"config": {"Entrypoint": ["sh", "-ec"], "Volumes": {"/data": {}}, "Env": ["IMAGE='$image'"]}}' > config.json
  tar -cf $image config.json manifest.json layer.tar
done`

var recordServiceOnce = sync.OnceValues(func() (string, error) {
	return build("recordservice", "./testcluster/recordservice", false, "-ldflags=-s -w")
})

// TestRandomOperations_Long types the commands that a seed draws, while services write records. See package randomops.
//
//ci:core
//soak:operations
func TestRandomOperations_Long(t *testing.T) {
	Require(t)
	needs(t, "/usr/*bin/runc", "/bin/busybox", "/usr/*bin/mkfs.xfs")
	t.Parallel()
	images, first := t.TempDir(), testkit.Seed(t)
	makeImage(t, recordImages, images, append([]string{must(t, recordServiceOnce)}, randomops.Images...)...)
	for i := range soak.Count(t, 2, 4, 100) {
		seed := first + uint64(i)
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			t.Parallel()
			soak.SkipIfLate(t)
			site, steps := randomops.Draw(seed)
			d := newRandomDriver(t, site, images)
			defer func() { t.Logf("seed %d, %+v:\n%s", seed, site, strings.Join(d.typed, "\n")) }()
			for i, step := range steps {
				if err := d.play(step); err != nil {
					t.Fatalf("seed %d, step %d: %v\n%s", seed, i+1, err, d.describe())
				}
			}
			d.searchWorkers()
		})
	}
}

// randomDriver types commands on a cluster, and tells the model what came of them.
type randomDriver struct {
	t       *testing.T
	c       *Cluster
	site    randomops.Site
	images  string // a directory
	program string // of the services, on the nodes
	home    string // an empty directory for the command line's cache and PATH
	model   randomops.Model
	clients *recordClients
	ledger  *runLedger

	steps      int
	generation uint64 // after the last step
	index      uint64 // of the cluster's log at that time
	dead       *Node
	diskIsFull bool
	lastNode   map[string]string // where each service and data set was last seen, by its internal name
	snapshots  map[string]bool   // those that have been listed
	workDir    string            // the checkout of the second system
	typed      []string
	said       []string // the output of the last step's commands
}

func newRandomDriver(t *testing.T, site randomops.Site, images string) *randomDriver {
	c := New(t, site.Nodes+site.Strangers, WithOvertaking(), WithSystems(randomops.System, randomops.WorkSystem), WithHostPaths(), WithSmallDisk(string(site.FileSystem)))
	c.Node(0).Start()
	succeeded(t, os.WriteFile(c.Node(0).HostPath(filepath.Join(hostPathsDir, string(randomops.Diary))), nil, 0o644))
	succeeded(t, c.each(c.nodes[1:site.Nodes], func(n *Node) error { return n.startAgent() }))
	for _, worker := range c.nodes[site.Nodes:] {
		joinDedicatedWorker(t, worker, "other")
	}
	c.AwaitMembers(len(c.nodes))
	c.AwaitVoters(wantedVoters(site.Nodes))
	addSiteRemote(t, c.Node(0))
	if site.ShortHistory {
		deployed(t, cli(t, c.Node(0), "cluster", "set", "generations=2"))
	}
	return &randomDriver{t: t, c: c, site: site, images: images, program: c.AddProgram(must(t, recordServiceOnce), "recordservice"), home: t.TempDir(),
		model: randomops.NewModel(site), clients: newRecordClients(c), ledger: newRunLedger(t, c), lastNode: map[string]string{}, snapshots: map[string]bool{}}
}

// play carries out one step. Services write a record before it, and more until the moment at which they are read.
func (d *randomDriver) play(step randomops.Step) (err error) {
	d.steps++
	d.said = nil
	if err := d.doWork(step); err != nil {
		return err
	}
	r := randomops.Report{Before: d.clients.beginStep(d.t.Context()), Killed: step.Kill != nil}
	d.clients.keepWriting(d.t.Context())
	defer func() { d.clients.pause() }()
	switch {
	case step.Fill != nil:
		r.DiskFull = true
		r.Outcomes, err = d.playFullDisk(step)
	case step.Commands[0].Verb == randomops.PowerOff:
		err = d.powerOff(d.nodeOf(step.Commands[0].Service), r.Before)
	case step.Commands[0].Verb == randomops.PowerOn:
		d.powerOn()
	case slices.Contains([]randomops.Verb{randomops.KillKeeper, randomops.Blip, randomops.Partition}, step.Commands[0].Verb):
		err = d.disturbWork(step.Commands[0].Verb)
	default:
		if step.Commands[0].WithoutDisk {
			d.note("%s is not mounted during this step", removableDisk)
			defer d.c.Node(0).UnmountDisk()()
		}
		r.Outcomes, err = d.typeCommands(step, !r.Killed && d.model.MustSucceed(step.Commands, d.outage()))
	}
	if err != nil {
		return err
	}
	r.Outage = d.outage()
	return errors.Join(d.judge(r), d.ledger.check())
}

func (d *randomDriver) status() (Status, error) {
	return d.c.Up()[0].API().Status(d.t.Context(), randomops.System, true)
}

// judge waits until the services have settled, and compares them with the model.
func (d *randomDriver) judge(r randomops.Report) error {
	r.Snapshotted = map[randomops.Data]randomops.Cause{}
	return Poll(settleTimeout, func() (err error) {
		status, err := d.status()
		if err != nil {
			return err
		}
		if !status.Settled && d.dead == nil {
			return fmt.Errorf("generation %d does not settle: %s", status.Generation, phases(status))
		}
		d.clients.pause()
		defer func() {
			if err != nil {
				d.clients.keepWriting(d.t.Context())
			}
		}()
		if r.Seen, err = d.clients.read(d.t.Context(), status); err != nil {
			return err
		}
		r.During, r.Lasting = d.clients.written(r.Seen)
		if err := d.noteNewSnapshots(r.Snapshotted); err != nil {
			return err
		}
		switch d.model, err = d.model.After(r); {
		case errors.Is(err, randomops.ErrNotRunning):
			return err
		case err != nil:
			return giveUp{err}
		}
		d.generation, d.index = status.Generation, status.Index
		for _, in := range status.Instances {
			if in.Phase == phaseActive && !in.Obsolete {
				s, _ := randomops.ServiceNamed(in.Service)
				d.lastNode[string(s)] = in.Node
			}
		}
		return nil
	})
}

func (d *randomDriver) noteNewSnapshots(causes map[randomops.Data]randomops.Cause) error {
	list, err := d.c.Up()[0].API().Snapshots(d.t.Context(), randomops.System, "")
	for _, s := range list {
		key := fmt.Sprint(s.Service, s.Generation, s.At.UnixNano())
		if s.Stray || d.snapshots[key] {
			continue
		}
		d.snapshots[key] = true
		cause := randomops.ByOther
		if strings.Contains(s.Why, "restore") || strings.Contains(s.Why, "backup ") {
			cause = randomops.ByRestore
		}
		for _, set := range randomops.DataSets {
			if set.Internal() == s.Service {
				causes[set.Name] = max(causes[set.Name], cause)
			}
		}
	}
	return err
}

// typeCommands runs the commands of a step, each through another node if there are several.
func (d *randomDriver) typeCommands(step randomops.Step, mustSucceed bool) (outcomes []randomops.Outcome, err error) {
	results, took := make([]Result, len(step.Commands)), make([]time.Duration, len(step.Commands))
	var wg sync.WaitGroup
	var last runningCommand
	for i, c := range step.Commands {
		via, dir, words := d.c.Up()[(d.steps+i)%(len(d.c.Up())-d.site.Strangers)], d.checkout(c.File), d.words(c, mustSucceed)
		ctx, kill := context.WithTimeout(d.t.Context(), randomCommandLimit)
		ended, end := context.WithCancel(context.Background())
		last = runningCommand{c, via, kill, ended}
		wg.Go(func() {
			defer end()
			defer kill()
			time.Sleep(time.Duration(i) * step.Delay) // the delay is part of the case, and awaits nothing
			began := time.Now()
			results[i] = d.runUntil(ctx, via, dir, words...)
			took[i] = time.Since(began)
		})
	}
	disturbance := d.disturb(last, step.Kill)
	if disturbance != nil {
		last.kill()
	}
	wg.Wait()
	for i, c := range step.Commands {
		r, line := results[i], strings.Join(results[i].args, " ")
		if c.Verb.ReadsFile() {
			line += fmt.Sprintf(" (%v)", c.File)
		}
		d.note("%s: exit %d after %.1f s", line, r.Code, took[i].Seconds())
		d.said = append(d.said, "$ isonomia "+line+"\n"+r.Stdout+r.Stderr)
		outcomes = append(outcomes, randomops.Outcome{Command: c, Failed: r.Code != 0})
		flawed, isFlawed := c.Flawed()
		switch {
		case disturbance != nil:
			err = disturbance
		case r.Err != nil && (step.Kill == nil || step.Kill.Victim != randomops.TheCommand):
			err = fmt.Errorf("%s did not end by itself: %w", line, r.Err)
		case r.Code != 0 && mustSucceed && !d.lacksRoomToCopyAPack(c, r) && !wasOvertaken(i, results):
			err = fmt.Errorf("%s failed, and had no reason to", line)
		case r.Code == 0 && d.model.MustFail(c):
			err = fmt.Errorf("%s succeeded without the disk", line)
		case r.Code == 0 && isFlawed:
			err = fmt.Errorf("%s succeeded, although %s %s", line, flawed, c.File[flawed].Flaw)
		case isFlawed && c.File[flawed].Flaw == randomops.Migrates:
			err = d.takeWayBack(r)
		case r.Code != 0:
			d.note("    %s", strings.Join(strings.Fields(tail([]byte(r.Stderr), 3)), " "))
		}
		if c.Verb == randomops.Drain && strings.Contains(r.Stdout+r.Stderr, randomops.Mail+" is still running, and starts again") {
			d.ledger.allowAnotherStart()
		}
		if c.Verb == randomops.Drain && err == nil && r.Code == 0 && len(step.Commands) == 1 && !d.diskIsFull {
			err = d.rebootDrained(d.nodeOf(c.Service), r)
		}
		if c.Verb == randomops.Drain && err == nil {
			err = d.run(d.c.Up()[0], d.home, "drain", "--undo", d.nodeOf(c.Service).Name).Failure()
		}
	}
	return outcomes, err
}

// lacksRoomToCopyAPack reports the one refusal of gc that a full disk excuses: the unused objects share a pack file with used ones.
func (d *randomDriver) lacksRoomToCopyAPack(c randomops.Command, r Result) bool {
	return d.diskIsFull && c.Verb == randomops.GC && strings.Contains(r.Stderr, "the store needs a little space to shrink")
}

func (d *randomDriver) words(c randomops.Command, mustSucceed bool) []string {
	words := c.Words(d.site.Language)
	switch {
	case c.Verb == randomops.Drain:
		words = append(words, d.nodeOf(c.Service).Name)
	case d.dead != nil && c.Verb.Deploys() && !mustSucceed:
		words = append(words, "--timeout", deadNodeTimeout)
	case d.diskIsFull && c.Verb.Deploys() && !mustSucceed:
		words = append(words, "--timeout", fullDiskTimeout)
	}
	for _, set := range randomops.DataSets {
		if set.Imported && d.steps == 1 && d.site.Language == randomops.Compose {
			words = append(words, "--import", set.Source()+"="+d.t.TempDir())
		}
	}
	return words
}

// checkout returns a new directory with the project.
func (d *randomDriver) checkout(p randomops.Project) string {
	return d.checkoutOf(p.Checkout(d.site, d.program))
}

func (d *randomDriver) checkoutOf(files map[string]string) string {
	dir := d.t.TempDir()
	for name, content := range files {
		parent, file := filepath.Split(dir + "/" + name)
		if succeeded(d.t, os.MkdirAll(parent, 0o755)); file != "" {
			succeeded(d.t, os.WriteFile(parent+file, []byte(content), 0o644))
		}
	}
	for _, image := range randomops.Images {
		succeeded(d.t, os.Link(filepath.Join(d.images, image), filepath.Join(dir, image)))
	}
	return dir
}

// run types a command in a checkout. Its PATH is empty, so that it does not ask the machine's Docker for volumes.
func (d *randomDriver) run(via *Node, dir string, words ...string) Result {
	ctx, cancel := context.WithTimeout(d.t.Context(), randomCommandLimit)
	defer cancel()
	return d.runUntil(ctx, via, dir, words...)
}

func (d *randomDriver) runUntil(ctx context.Context, via *Node, dir string, words ...string) Result {
	env := []string{"ISONOMIA_NODE=" + via.Socket(), "XDG_CACHE_HOME=" + d.home, "PATH=" + d.home}
	r := via.machine.run(ctx, []space{spaceNet, spaceUTS}, "/usr/bin/env", append([]string{"-C", dir, via.program}, words...), env)
	r.args = words
	return r
}

func (d *randomDriver) nodeOf(s randomops.Service) *Node { return d.c.NodeNamed(d.lastNode[string(s)]) }

// powerOff first lets the snapshots of the node's data reach another node, so that the model knows what a take-over must find. It also lets the
// nodes notice the first records in the project's files. Records of the last second would be found only when the node returns.
func (d *randomDriver) powerOff(n *Node, written recordsByData) error {
	if err := Poll(settleTimeout, func() error { return errors.Join(d.snapshotsHaveLeft(n), d.countsAsData(written)) }); err != nil {
		return err
	}
	d.note("%s loses power", n.Name)
	n.PowerOff()
	d.dead = n
	d.c.AwaitMembers(len(d.c.nodes) - 1)
	d.c.WaitLeader()
	return nil
}

func (d *randomDriver) countsAsData(written recordsByData) error {
	for _, set := range randomops.DataSets {
		if !set.IsInCheckout() || len(written[set.Name]) == 0 {
			continue
		}
		if m, err := d.c.Up()[0].API().Mount(d.t.Context(), api.MountRequest{System: randomops.System, Service: set.Internal()}); err != nil || !m.Changed {
			return errors.Join(fmt.Errorf("%s does not count as data", set.Source()), err)
		}
	}
	return nil
}

func (d *randomDriver) snapshotsHaveLeft(n *Node) error {
	list, err := n.API().Snapshots(d.t.Context(), randomops.System, "")
	newest := map[string]uint64{}
	for _, s := range list {
		if !s.Stray {
			newest[s.Service] = max(newest[s.Service], s.Generation)
		}
	}
	status, statusErr := n.API().Status(d.t.Context(), randomops.System, true)
	for _, s := range list {
		livesThere := slices.ContainsFunc(status.Instances, func(in Instance) bool { return in.Service == s.Service && in.Node == n.Name })
		if livesThere && s.Generation == newest[s.Service] && slices.Equal(s.Holders, []string{n.Name}) {
			return fmt.Errorf("snapshot %d of %s (%s) gets no second copy", s.Generation, s.Service, s.Why)
		}
	}
	return errors.Join(err, statusErr)
}

func (d *randomDriver) powerOn() {
	d.note("%s is switched on", d.dead.Name)
	d.dead.PowerOn()
	d.dead = nil
	d.c.AwaitMembers(len(d.c.nodes))
	d.c.AwaitVoters(wantedVoters(d.site.Nodes))
}

// searchWorkers looks for the project's values on the disks of workers that never ran it. The node of a service shows that the search can find them.
func (d *randomDriver) searchWorkers() {
	for _, s := range randomops.Services {
		for _, worker := range d.c.nodes[d.site.Nodes:] {
			for _, value := range s.Values() {
				if found, err := holding(worker.DataDir(), []byte(value)); len(found) > 0 || err != nil {
					d.t.Errorf("the worker %s has a value of %s in %q (%v)", worker.Name, s, found, err)
				}
			}
		}
	}
	if found, err := holding(d.nodeOf(randomops.Web).DataDir(), []byte(randomops.Web.Values()[2])); d.site.Strangers > 0 && len(found) == 0 {
		d.t.Errorf("the search does not find the mounted file on the node of web (%v)", err)
	}
}

func (d *randomDriver) outage() (o randomops.Outage) {
	o.NodeDead = d.dead != nil
	for _, set := range randomops.DataSets {
		if o.NodeDead && set.Language() == d.site.Language && d.lastNode[set.Internal()] == d.dead.Name {
			o.Stranded = append(o.Stranded, set.Name)
		}
	}
	return o
}

func (d *randomDriver) note(format string, args ...any) {
	d.typed = append(d.typed, fmt.Sprintf("%2d %s ", d.steps, time.Now().Format(time.TimeOnly))+fmt.Sprintf(format, args...))
}

// describe returns what a person would look at after a failure.
func (d *randomDriver) describe() string {
	said := d.said
	for _, command := range []string{"status", "history", "snapshots"} {
		r := d.run(d.c.Up()[0], d.home, command, "--system", randomops.System)
		said = append(said, "$ isonomia "+command+"\n"+r.Stdout+r.Stderr)
	}
	return strings.Join(said, "\n")
}
