package agent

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
	"github.com/isonomia-mesh/isonomia/activate/programs"
	"github.com/isonomia-mesh/isonomia/activate/runner"
	"github.com/isonomia-mesh/isonomia/model/health"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/rights"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
	"github.com/isonomia-mesh/isonomia/node/agent/data"
	"github.com/isonomia-mesh/isonomia/node/disk"
	"github.com/isonomia-mesh/isonomia/node/internal/data/drill"
	"github.com/isonomia-mesh/isonomia/node/internal/data/drill/sandbox"
	"github.com/isonomia-mesh/isonomia/snapshotstore"
)

const comparedAsStream = "there was not enough disk space for a second copy, so the files were only read, and compared with their hashes"

// A drill is a verification that begins at a remote and ends with a running service. This is its part outside the sandbox:
// it fills a new data directory's store, and runs the scratch servers. drill_inside.go has the rest.

const (
	fetchRequests = 3 // to the remote at one time
	progressPause = time.Second
)

// drilled returns the data directory of a drill.
func (p paths) drilled() string { return filepath.Join(p.scratch(), "data") }

type drillRun struct {
	*instances
	input  drillInput
	shared []sandbox.Shared
	report drill.Report
	began  time.Time
	send   func(drill.Message)
}

// Drill carries out the leader's order.
func (a *Agent) Drill(ctx context.Context, o drill.Order, from drill.Sources, tell func(drill.Message)) drill.Report {
	ctx, cancel := context.WithTimeoutCause(runner.InBackground(ctx), o.Timeout, fmt.Errorf("the restore drill did not finish within %v", o.Timeout))
	defer cancel()
	d := &drillRun{instances: a.instances, send: tell,
		input: drillInput{Order: o, Allowed: a.cfg.Allowed, Dir: cmp.Or(o.Subject().Places[0].DataDir, a.cfg.Dir), StandIns: map[string]map[string]string{}}}
	if o.Survey {
		return d.offer(ctx)
	}
	d.tell(drill.Message{Stage: drill.Preparing, What: "a scratch instance"})
	err := activate.Untried(errors.New("the node was busy verifying a snapshot"))
	a.withScratch(ctx, func() { err = d.runAsChore(ctx, health.DrillWork, from) })
	d.report.Verdict, d.report.Reason = judgeDrill(err)
	if d.report.NoRoom = disk.IsFull(err); o.AsStream && err == nil {
		d.report.Reason = comparedAsStream + "; the service was not started"
	}
	texts := []*string{&d.report.Reason, &d.report.Unread, &d.report.Outside}
	for i := range d.report.Faults {
		texts = append(texts, &d.report.Faults[i].Reason)
	}
	for _, m := range o.Members {
		for _, text := range texts {
			*text = redact(*text, m.Secrets)
		}
	}
	return d.report
}

// offer answers a survey: what this node can spare without evicting anything, and which members it cannot run.
func (d *drillRun) offer(ctx context.Context) drill.Report {
	space, err := disk.SpaceAt(d.cfg.Dir)
	if err != nil {
		return drill.Report{Verdict: state.DrillUntried, Reason: err.Error()}
	}
	report := drill.Report{Verdict: state.DrillPassed, Refused: map[string]string{},
		Room: plan.DrillRoom{Disk: space.Budget(), Memory: confine.AvailableMemory(), Data: map[string]int64{}}}
	for _, m := range d.input.Members {
		report.Room.Data[m.Spec.Service] = d.cfg.States.RoomForDrill(ctx, m.Snapshot)
		err := d.checkMember(ctx, m)
		for _, mount := range rights.Mounts(m.Spec.Spec.Launch) {
			if err == nil {
				_, err = os.Stat(mount.From)
			}
		}
		if err != nil {
			report.Refused[m.Spec.Service] = redact(err.Error(), m.Secrets)
		}
	}
	return report
}

func judgeDrill(err error) (_ state.DrillVerdict, reason string) {
	switch {
	case err == nil:
		return state.DrillPassed, ""
	case data.Hindered(err):
		return state.DrillUntried, strings.ReplaceAll(err.Error(), activate.ErrUntried.Error()+": ", "")
	}
	return state.DrillFailed, err.Error()
}

func (d *drillRun) tell(m drill.Message) {
	if d.report.Stage = m.Stage; m.Stage == drill.Verifying && d.report.Restore == 0 {
		d.report.Restore = time.Since(d.began)
	}
	d.send(m)
}

// runAsChore drops the faults of a drill that has lacked memory: any of them may follow from that.
func (d *drillRun) runAsChore(ctx context.Context, work health.Work, from drill.Sources) (err error) {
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
	if err := cmp.Or(sandbox.Available(), d.checkMembers(ctx)); err != nil {
		return activate.Untried(err)
	}
	if err := cmp.Or(d.newScratch(), os.Mkdir(d.dir.drilled(), 0o700), os.Chmod(d.dir.drilled(), 0o755)); err != nil {
		return activate.Untried(err)
	}
	if d.input.AsStream {
		return d.compareAsStream(ctx, from)
	}
	var need int64
	for _, m := range d.input.Members {
		need += d.cfg.States.RoomForDrill(ctx, m.Snapshot)
	}
	d.cfg.States.MakeRoomForTest(ctx, data.Stage(d.dir.scratch()), need)
	return data.Stage(d.dir.scratch()).Try(ctx, need, func(ctx context.Context) error {
		return d.withStandIns(ctx, d.input.Members, func(ctx context.Context) error {
			if err := d.fetch(ctx, from); err != nil {
				return err
			}
			return d.runSandbox(ctx)
		})
	})
}

// checkMembers returns what this node lacks, before anything is fetched.
func (d *drillRun) checkMembers(ctx context.Context) error {
	var memory int64
	for _, m := range d.input.Members {
		memory += m.Spec.Needs[state.AttrMemory] / 1000
		if err := d.checkMember(ctx, m); err != nil {
			return fmt.Errorf("%s: %w", m.Spec.Service, err)
		}
	}
	if available := confine.AvailableMemory(); memory > available {
		return fmt.Errorf("the services need %d MiB of memory, and %d are available", memory>>20, available>>20)
	}
	return nil
}

func (d *drillRun) checkMember(ctx context.Context, m drill.Member) error {
	spec := m.Spec.Spec
	spec.Settings = settingsOf(m)
	err := cmp.Or(refusal(d.cfg.Allowed, rights.Of(spec)), checkAccounts(d.cfg.Allowed, spec))
	for _, text := range m.Spec.Requires {
		if required, bad := types.ParseRequirement(text); err == nil && bad == nil {
			err = programs.Check(ctx, required)
		}
	}
	return err
}

func settingsOf(m drill.Member) map[string]string {
	return activate.Instance{Settings: m.Spec.Spec.Settings}.WithSecrets("", m.Secrets).Settings
}

// withStandIns calls use while a scratch server runs for each server of the machine that the members need. A server
// that is a member starts in the sandbox, as it would on a new machine.
func (d *drillRun) withStandIns(ctx context.Context, members []drill.Member, use func(context.Context) error) error {
	if len(members) == 0 {
		return use(ctx)
	}
	m := members[0]
	module, err := d.modules.get(m.Spec.Spec.Type)
	if err != nil {
		return activate.Untried(err)
	}
	server, onServer := module.Module.(activate.StandIn)
	hosted := slices.ContainsFunc(d.input.Members, func(host drill.Member) bool { return host.Spec.Service == m.Spec.Guest })
	if !onServer || hosted || d.input.StandIns[serverKey(m.Spec)] != nil {
		return d.withStandIns(ctx, members[1:], use)
	}
	name := "db" + strconv.Itoa(len(d.shared))
	dir := filepath.Join(d.dir.scratch(), name)
	if err := os.Mkdir(dir, 0o700); err != nil {
		return activate.Untried(err)
	}
	in, served := activate.Instance{Service: m.Spec.Service, Type: m.Spec.Spec.Type, Settings: settingsOf(m)}, false
	var result error
	err = server.ServeScratch(ctx, in, m.Snapshot.Server, dir, func(ctx context.Context, settings map[string]string) error {
		sockets := sandbox.Shared{From: filepath.Dir(server.ServerFile(settings)), At: filepath.Join(sandbox.Own, name)}
		d.shared, served = append(d.shared, sockets), true
		d.input.StandIns[serverKey(m.Spec)] = changedSettings(in.Settings, settings, sockets)
		if result = d.withStandIns(ctx, members[1:], use); d.report.Stage == drill.Restoring {
			return result
		}
		return nil
	})
	if !served {
		return activate.Untried(err)
	}
	return cmp.Or(err, result)
}

// serverKey is equal for the databases of one server.
func serverKey(r state.InstanceSpec) string { return r.Node + " " + plan.ServerOf(r).Name() }

// changedSettings returns the settings that lead to a scratch server, as seen from the sandbox.
func changedSettings(live, scratch map[string]string, sockets sandbox.Shared) map[string]string {
	changed := maps.Clone(scratch)
	maps.DeleteFunc(changed, func(name, value string) bool { return live[name] == value })
	for name, value := range changed {
		changed[name] = strings.Replace(value, sockets.From, sockets.At, 1)
	}
	return changed
}

// openDrillStore opens the store of a drill's data directory, with the keys of the order.
func openDrillStore(dir string, o drill.Order) (*snapshotstore.Store, error) {
	store, err := snapshotstore.Open(filepath.Join(dir, "store"), snapshotstore.Options{})
	if err != nil {
		return nil, activate.Untried(err)
	}
	if key := o.Cluster.StoreKey; len(key) == 32 {
		store.UseKeys([32]byte(key))
	}
	for _, m := range o.Members {
		if err := store.UseStateKeys(m.Keys...); err != nil {
			return nil, errors.Join(err, store.Close())
		}
	}
	return store, nil
}

// fetch copies the members' snapshots and packages into an empty store. The node's own would prove nothing about the remote.
func (d *drillRun) fetch(ctx context.Context, from drill.Sources) (err error) {
	store, err := openDrillStore(d.dir.drilled(), d.input.Order)
	if err != nil {
		return err
	}
	defer func() { err = cmp.Or(err, activate.Untried(store.Close())) }()
	for _, m := range d.input.Members {
		what := fmt.Sprintf("snapshot %d of %s", m.Snapshot.Generation, m.Spec.Service)
		if err := d.fetchTrees(ctx, store, from(m.Spec.CustodyKey()), what, m.Snapshot.Facts, m.Snapshot.ID); err != nil {
			return err
		}
		if err := d.fetchTrees(ctx, store, from(""), "the package of "+m.Spec.Service, m.Spec.Spec.Packages()...); err != nil {
			return err
		}
	}
	return nil
}

func (d *drillRun) fetchTrees(ctx context.Context, store *snapshotstore.Store, from snapshotstore.Source, what string, trees ...string) error {
	progress := d.progressOf(what)
	for _, tree := range slices.DeleteFunc(trees, func(tree string) bool { return tree == "" }) {
		root, err := snapshotstore.ParseID(tree)
		if progress(0, 0); err == nil {
			err = store.Fetch(ctx, root, slices.Repeat([]snapshotstore.Source{from}, fetchRequests), snapshotstore.FetchOptions{Patient: true, Progress: progress})
		}
		if err != nil {
			return fmt.Errorf("%s: %w", what, untriedIfUnreached(err))
		}
	}
	return nil
}

// untriedIfUnreached leaves it to the leader whether the remote is to blame for a failed source.
func untriedIfUnreached(err error) error {
	if errors.As(err, new(*snapshotstore.SourceError)) && !errors.As(err, new(*snapshotstore.CorruptError)) && !errors.Is(err, snapshotstore.ErrNoKey) {
		return activate.Untried(err)
	}
	return err
}

// compareAsStream reads the subject's files from the remote, and keeps none of them.
func (d *drillRun) compareAsStream(ctx context.Context, from drill.Sources) (err error) {
	m := d.input.Subject()
	root, err := snapshotstore.ParseID(m.Snapshot.ID)
	if err != nil {
		return err
	}
	store, err := openDrillStore(d.dir.drilled(), d.input.Order)
	if err != nil {
		return err
	}
	defer func() { err = cmp.Or(err, activate.Untried(store.Close())) }()
	files, err := store.Streaming(ctx, root, []snapshotstore.Source{from(m.Spec.CustodyKey())}, m.Keys...)
	if err == nil {
		progress := d.progressOf(fmt.Sprintf("snapshot %d of %s", m.Snapshot.Generation, m.Spec.Service))
		err = files.ReadThrough(ctx, root, func(done int64) { progress(done, m.Snapshot.Size) })
	}
	if err == nil {
		d.report.Amounts = plan.AmountsOf(m.Snapshot, nil)
	}
	return untriedIfUnreached(err)
}

func (d *drillRun) progressOf(what string) func(done, total int64) {
	var told time.Time
	return func(done, total int64) {
		if time.Since(told) >= progressPause {
			told = time.Now()
			d.tell(drill.Message{Stage: drill.Fetching, What: what, Done: done, Total: total})
		}
	}
}

// sandboxSpec puts the new data directory and the loopback wherever a member's spec may expect those of a node.
func (d *drillRun) sandboxSpec() sandbox.Spec {
	spec := sandbox.Spec{Work: drillWork, Timeout: d.input.Timeout, Dir: filepath.Join(d.dir.scratch(), "root"), Shared: slices.Clone(d.shared)}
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
		spec.Shared = append(spec.Shared, sandbox.Shared{From: d.dir.drilled(), At: dir})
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
	report, err := drill.Follow(messages, d.tell)
	_, _ = io.Copy(io.Discard, messages) // until the sandbox has ended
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
