package verify

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/confine"
	"github.com/isonomia-mesh/isonomia/activate/image/rootfs"
	"github.com/isonomia-mesh/isonomia/activate/programs"
	"github.com/isonomia-mesh/isonomia/activate/runner"
	"github.com/isonomia-mesh/isonomia/model/drills"
	"github.com/isonomia-mesh/isonomia/model/health"
	"github.com/isonomia-mesh/isonomia/model/rights"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
	"github.com/isonomia-mesh/isonomia/node/agent/data"
	"github.com/isonomia-mesh/isonomia/node/data/drill"
	"github.com/isonomia-mesh/isonomia/node/data/drill/inside"
	"github.com/isonomia-mesh/isonomia/node/data/drill/sandbox"
	"github.com/isonomia-mesh/isonomia/node/monitor/disk"
	"github.com/isonomia-mesh/isonomia/snapshotstore"
)

const reasonHashesOnly = "there was not enough disk space for a second copy, so the files were only read, and compared with their hashes"

const (
	concurrentFetches = 3 // concurrent requests to the backup remote
	progressInterval  = time.Second
)

type drillRun struct {
	cfg    Config
	input  inside.Input
	shared []sandbox.Shared
	report drill.Report
	began  time.Time
	send   func(drill.Message)

	borrowed []string // the images that are unpacked in layers
	layers   string   // the node's directory of layers, if the sandbox uses it
}

// Drill runs the restore drill that the leader has ordered, and passes its progress to tell.
func (v *Verifier) Drill(ctx context.Context, o drill.Order, from drill.Sources, tell func(drill.Message)) drill.Report {
	ctx, cancel := context.WithTimeoutCause(runner.InBackground(ctx), o.Timeout, fmt.Errorf("the restore drill did not finish within %v", o.Timeout))
	defer cancel()
	d := &drillRun{cfg: v.cfg, send: tell,
		input: inside.Input{Order: o, Allowed: v.cfg.Allowed.Now(), Dir: cmp.Or(o.Subject().Places[0].DataDir, v.cfg.Dir), StandIns: map[string]map[string]string{}}}
	if o.Survey {
		return d.reportCapacity(ctx)
	}
	d.sendProgress(drill.Message{Stage: drill.Preparing, What: "a scratch instance"})
	err := activate.Untried(errors.New("the node was busy verifying a snapshot"))
	v.cfg.Scratch.Use(ctx, func() { err = d.runAsBackgroundTask(ctx, health.DrillWork, from) })
	d.report.Verdict, d.report.Reason = inside.Judge(err)
	if d.report.NoRoom = disk.IsFull(err); o.AsStream && err == nil {
		d.report.Reason = reasonHashesOnly + "; the service was not started"
	}
	texts := []*string{&d.report.Reason, &d.report.Unread, &d.report.Outside}
	for i := range d.report.Faults {
		texts = append(texts, &d.report.Faults[i].Reason)
	}
	for _, m := range o.Members {
		for _, text := range texts {
			*text = d.cfg.Redact(*text, m.Secrets)
		}
	}
	return d.report
}

// reportCapacity tells the leader how much disk and memory this node can spare for a drill without evicting anything, and which services it cannot
// run.
func (d *drillRun) reportCapacity(ctx context.Context) drill.Report {
	space, err := disk.SpaceAt(d.cfg.Dir)
	if err != nil {
		return drill.Report{Verdict: state.DrillUntried, Reason: err.Error()}
	}
	report := drill.Report{Verdict: state.DrillPassed, Refused: map[string]string{},
		Room: drills.DrillRoom{Disk: space.Budget(), Memory: confine.AvailableMemory(), Data: map[string]int64{}}}
	for _, m := range d.input.Members {
		report.Room.Data[m.Spec.Service] = d.cfg.States.RoomForDrill(ctx, m.Snapshot)
		err := d.checkCanRunService(ctx, m)
		for _, mount := range rights.Mounts(m.Spec.Spec.Launch) {
			isRestored := slices.ContainsFunc(d.input.Members, func(v drill.Member) bool { return v.Spec.Spec.HostPath != "" && mount.Within(v.Spec.Spec.HostPath) })
			if err == nil && !isRestored {
				_, err = os.Stat(mount.From)
			}
		}
		if err != nil {
			report.Refused[m.Spec.Service] = d.cfg.Redact(err.Error(), m.Secrets)
		}
	}
	return report
}

func (d *drillRun) sendProgress(m drill.Message) {
	if d.report.Stage = m.Stage; m.Stage == drill.Verifying && d.report.Restore == 0 {
		d.report.Restore = time.Since(d.began)
	}
	d.send(m)
}

// runAsBackgroundTask runs the drill with the limits of a background task. If memory runs out, it drops the drill's faults as unreliable.
func (d *drillRun) runAsBackgroundTask(ctx context.Context, work health.Work, from drill.Sources) (err error) {
	subject := d.input.Subject().Spec
	lack := d.cfg.Chores.Run(ctx, health.Consumer{Work: work, System: subject.System, Service: subject.Service}, func(ctx context.Context) bool {
		err = d.run(ctx, from)
		return err == nil && len(d.report.Faults) == 0
	})
	if lack != nil {
		d.report.Faults = nil
		return activate.Untried(lack)
	}
	return err
}

func (d *drillRun) run(ctx context.Context, from drill.Sources) error {
	d.began = time.Now()
	if err := cmp.Or(sandbox.Available(), d.checkCanRunServices(ctx)); err != nil {
		return activate.Untried(err)
	}
	if err := cmp.Or(d.cfg.Scratch.Reset(), os.Mkdir(d.cfg.Scratch.drillDataDir(), 0o700), os.Chmod(d.cfg.Scratch.drillDataDir(), 0o755)); err != nil {
		return activate.Untried(err)
	}
	if d.input.AsStream {
		return d.checkHashesOnly(ctx, from)
	}
	var need int64
	for _, m := range d.input.Members {
		need += d.cfg.States.RoomForDrill(ctx, m.Snapshot)
	}
	d.cfg.States.MakeRoomForTest(ctx, data.Stage(d.cfg.Scratch.dir), need)
	return data.Stage(d.cfg.Scratch.dir).Try(ctx, need, func(ctx context.Context) error {
		return d.withTemporaryServers(ctx, d.input.Members, func(ctx context.Context) error {
			if err := d.fetchSnapshotsAndPackages(ctx, from); err != nil {
				return err
			}
			return d.runSandbox(ctx)
		})
	})
}

// checkCanRunServices returns an error if this node lacks the rights, programs or memory for the drill's services. It runs before anything is fetched.
func (d *drillRun) checkCanRunServices(ctx context.Context) error {
	var memory int64
	for _, m := range d.input.Members {
		memory += m.Spec.Needs[state.AttrMemory] / 1000
		if err := d.checkCanRunService(ctx, m); err != nil {
			return fmt.Errorf("%s: %w", m.Spec.Service, err)
		}
	}
	if available := confine.AvailableMemory(); memory > available {
		return fmt.Errorf("the services need %d MiB of memory, and %d are available", memory>>20, available>>20)
	}
	return nil
}

func (d *drillRun) checkCanRunService(ctx context.Context, m drill.Member) error {
	spec := m.Spec.Spec
	spec.Settings = inside.Settings(m)
	err := d.cfg.CheckRights(spec)
	for _, text := range m.Spec.Requires {
		if required, bad := types.ParseRequirement(text); err == nil && bad == nil {
			err = programs.Check(ctx, required)
		}
	}
	return err
}

// withTemporaryServers calls use while a temporary database server stands in for each of the machine's own servers that the drill's services need. A
// server that is itself part of the drill starts in the sandbox, as it would on a new machine.
func (d *drillRun) withTemporaryServers(ctx context.Context, members []drill.Member, use func(context.Context) error) error {
	if len(members) == 0 {
		return use(ctx)
	}
	m := members[0]
	module, err := d.cfg.Module(m.Spec.Spec.Type)
	if err != nil {
		return activate.Untried(err)
	}
	server, onServer := module.(activate.StandIn)
	hosted := slices.ContainsFunc(d.input.Members, func(host drill.Member) bool { return host.Spec.Service == m.Spec.Guest })
	if !onServer || hosted || d.input.StandIns[inside.ServerKey(m.Spec)] != nil {
		return d.withTemporaryServers(ctx, members[1:], use)
	}
	name := "db" + strconv.Itoa(len(d.shared))
	dir := filepath.Join(d.cfg.Scratch.dir, name)
	if err := os.Mkdir(dir, 0o700); err != nil {
		return activate.Untried(err)
	}
	in, served := activate.Instance{Service: m.Spec.Service, Type: m.Spec.Spec.Type, Settings: inside.Settings(m)}, false
	var result error
	err = server.ServeScratch(ctx, in, m.Snapshot.Server, dir, func(ctx context.Context, settings map[string]string) error {
		sockets := sandbox.Shared{From: filepath.Dir(server.ServerFile(settings)), At: filepath.Join(sandbox.Own, name)}
		d.shared, served = append(d.shared, sockets), true
		d.input.StandIns[inside.ServerKey(m.Spec)] = temporaryServerSettings(in.Settings, settings, sockets)
		if result = d.withTemporaryServers(ctx, members[1:], use); d.report.Stage == drill.Restoring {
			return result
		}
		return nil
	})
	if !served {
		return activate.Untried(err)
	}
	return cmp.Or(err, result)
}

// temporaryServerSettings returns the settings that differ for a temporary database server, with socket paths as seen from the sandbox.
func temporaryServerSettings(live, scratch map[string]string, sockets sandbox.Shared) map[string]string {
	changed := maps.Clone(scratch)
	maps.DeleteFunc(changed, func(name, value string) bool { return live[name] == value })
	for name, value := range changed {
		changed[name] = strings.Replace(value, sockets.From, sockets.At, 1)
	}
	return changed
}

// fetchSnapshotsAndPackages copies the snapshots and packages of the drill's services into an empty store. Using the node's own store would prove nothing about the
// remote.
func (d *drillRun) fetchSnapshotsAndPackages(ctx context.Context, from drill.Sources) (err error) {
	store, err := inside.OpenStore(d.cfg.Scratch.drillDataDir(), d.input.Order)
	if err != nil {
		return err
	}
	defer func() { err = cmp.Or(err, activate.Untried(store.Close())) }()
	for _, m := range d.input.Members {
		what := fmt.Sprintf("snapshot %d of %s", m.Snapshot.Generation, m.Spec.Service)
		if err := d.fetchTrees(ctx, store, from(m.Spec.CustodyKey()), what, m.Snapshot.Facts, m.Snapshot.ID); err != nil {
			return err
		}
		packages := slices.DeleteFunc(m.Spec.Spec.Packages(), func(pkg string) bool { return slices.Contains(d.borrowed, pkg) })
		if err := d.fetchTrees(ctx, store, from(""), "the package of "+m.Spec.Service, packages...); err != nil {
			return err
		}
	}
	return nil
}

func (d *drillRun) fetchTrees(ctx context.Context, store *snapshotstore.Store, from snapshotstore.Source, what string, trees ...string) error {
	progress := d.newProgressReporter(what)
	for _, tree := range slices.DeleteFunc(trees, func(tree string) bool { return tree == "" }) {
		root, err := snapshotstore.ParseID(tree)
		if progress(0, 0); err == nil {
			err = store.Fetch(ctx, root, slices.Repeat([]snapshotstore.Source{from}, concurrentFetches), snapshotstore.FetchOptions{Patient: true, Progress: progress})
		}
		if err != nil {
			return fmt.Errorf("%s: %w", what, markUntriedIfUnreachable(err))
		}
	}
	return nil
}

// markUntriedIfUnreachable marks the error of an unreachable source as activate.ErrUntried. The leader then decides whether the remote is to blame.
func markUntriedIfUnreachable(err error) error {
	if errors.As(err, new(*snapshotstore.SourceError)) && !errors.As(err, new(*snapshotstore.CorruptError)) && !errors.Is(err, snapshotstore.ErrNoKey) {
		return activate.Untried(err)
	}
	return err
}

// checkHashesOnly reads the tested service's files from the remote and checks their hashes, without storing them.
func (d *drillRun) checkHashesOnly(ctx context.Context, from drill.Sources) (err error) {
	m := d.input.Subject()
	root, err := snapshotstore.ParseID(m.Snapshot.ID)
	if err != nil {
		return err
	}
	store, err := inside.OpenStore(d.cfg.Scratch.drillDataDir(), d.input.Order)
	if err != nil {
		return err
	}
	defer func() { err = cmp.Or(err, activate.Untried(store.Close())) }()
	files, err := store.Streaming(ctx, root, []snapshotstore.Source{from(m.Spec.CustodyKey())}, m.Keys...)
	if err == nil {
		progress := d.newProgressReporter(fmt.Sprintf("snapshot %d of %s", m.Snapshot.Generation, m.Spec.Service))
		err = files.ReadThrough(ctx, root, func(done int64) { progress(done, m.Snapshot.Size) })
	}
	if err == nil {
		d.report.Amounts = drills.AmountsOf(m.Snapshot, nil)
	}
	return markUntriedIfUnreachable(err)
}

func (d *drillRun) newProgressReporter(what string) func(done, total int64) {
	var told time.Time
	return func(done, total int64) {
		if time.Since(told) >= progressInterval {
			told = time.Now()
			d.sendProgress(drill.Message{Stage: drill.Fetching, What: what, Done: done, Total: total})
		}
	}
}

// sandboxSpec describes a sandbox that has the drill's data directory at every node's data path, and every node's address on its loopback interface.
func (d *drillRun) sandboxSpec() sandbox.Spec {
	spec := sandbox.Spec{Work: inside.Work, Timeout: d.input.Timeout, Dir: d.cfg.Scratch.rootDir(), Shared: slices.Clone(d.shared)}
	dirs, hosts := map[string]bool{d.cfg.Dir: true}, map[string]bool{}
	for _, m := range d.input.Members {
		dirs[cmp.Or(m.Places[0].DataDir, d.cfg.Dir)] = true
		for _, p := range m.Places {
			for _, host := range p.Hosts {
				hosts[host] = true
			}
		}
	}
	for _, dir := range state.SortedKeys(dirs) {
		spec.Shared = append(spec.Shared, sandbox.Shared{From: d.cfg.Scratch.drillDataDir(), At: dir})
	}
	if d.layers != "" {
		spec.Shared = append(spec.Shared, sandbox.Shared{From: d.layers, At: rootfs.LayersIn(inside.PackagesIn(d.input.Dir)), ReadOnly: true})
	}
	spec.Hosts = state.SortedKeys(hosts)
	return spec
}

func (d *drillRun) runSandbox(ctx context.Context) error {
	d.report.Stage = drill.Preparing
	spec := d.sandboxSpec()
	input, err := json.Marshal(d.input)
	if err = cmp.Or(err, os.Mkdir(spec.Dir, 0o700)); err != nil {
		return activate.Untried(err)
	}
	messages, out := io.Pipe()
	go func() { out.CloseWithError(sandbox.Run(ctx, spec, bytes.NewReader(input), out)) }()
	report, err := drill.Follow(messages, d.sendProgress)
	_, _ = io.Copy(io.Discard, messages) // wait until the sandbox has ended
	report.Stage = d.report.Stage
	report.Restore = d.report.Restore
	d.report = report
	switch {
	case err != nil || ctx.Err() != nil:
		return activate.Untried(cmp.Or(context.Cause(ctx), err))
	case report.Verdict == state.DrillUntried:
		return activate.Untried(errors.New(report.Reason))
	case report.Verdict == state.DrillFailed:
		return errors.New(report.Reason)
	}
	return nil
}
