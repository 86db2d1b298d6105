package agent

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"iter"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/image/hostpath"
	"github.com/isonomia-mesh/isonomia/activate/modules/statedir"
	"github.com/isonomia-mesh/isonomia/activate/net/routing"
	"github.com/isonomia-mesh/isonomia/activate/process"
	"github.com/isonomia-mesh/isonomia/internal/memo"
	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/query"
	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
	"github.com/isonomia-mesh/isonomia/node/agent/data"
	"github.com/isonomia-mesh/isonomia/node/data/replication"
	"github.com/isonomia-mesh/isonomia/node/data/verify"
	"github.com/isonomia-mesh/isonomia/node/monitor/disk"
)

// instances carries out all operations on this node's instances and their states, through their modules.
type instances struct {
	scratch *verify.Scratch
	cfg     Config
	host    host
	dir     paths
	modules modules
	own     *own
	wake    func() // has the loop look again

	served     atomic.Pointer[state.State] // from reconcile.AsServed; nil while the node is online
	lastActive memo.Last[state.Table[state.Instance], []string]
	lastTraits memo.Last[state.Table[state.InstanceSpec], traits]
	sentAway   atomic.Bool // State has this node as the holder of a snapshot that went to another one
	warnings   sync.Map    // a text or a liveWarning, by startWarning
	incomplete sync.Map    // incompleteLoad by custody key
	punctual   sync.Map    // the keys of the instances whose last probe has passed

	owners wait.Coalesced[map[int][]stateName] // shares one scan of the state directories among concurrent preparations

	memory   *disk.Memory
	guarding sync.Mutex // held while the list of a package's readers is written; guards what follows
	guards   map[string]guarded

	guardedSystems state.Table[state.System] // what guardSites saw last; only the agent's turn uses it

	layers    layerCleanup
	hostPaths *hostpath.Creator

	imageChecks imageHealthCache
	oneOffs     oneOffCommandTracker
	replication *replication.Manager

	hostless atomic.Int32 // steps that wait in awaitListenAddress
}

// traits summarise the specs on this node. Specs change only with a generation, so checking traits saves a scan after each log entry.
type traits struct{ exclusive, onDemand bool }

func (i *instances) traits(s *state.State) traits {
	return i.lastTraits.Get(s.Specs, func(specs state.Table[state.InstanceSpec]) (t traits) {
		for _, r := range specs.Refs(i.cfg.Node + "/") {
			t = traits{t.exclusive || r.Exclusive, t.onDemand || r.OnDemand != nil}
		}
		return t
	})
}

// active yields this node's active instances. Loops that look every few seconds use it, so that sleeping services cost them nothing.
func (i *instances) active(s *state.State) iter.Seq[state.Instance] {
	keys := i.lastActive.Get(s.Instances, func(all state.Table[state.Instance]) (keys []string) {
		for key, r := range all.Refs(i.cfg.Node + "/") {
			if r.Phase == state.Active {
				keys = append(keys, key)
			}
		}
		return keys
	})
	return func(yield func(state.Instance) bool) {
		for _, key := range keys {
			if !yield(s.Instances.At(key)) {
				return
			}
		}
	}
}

// of returns an instance as the modules know it.
func (i *instances) of(s *state.State, r state.InstanceSpec, claim uint64) activate.Instance {
	in := activate.Instance{ID: r.Key, Service: r.Service, Node: s.NodeName(r.Node), Container: r.Container, Type: r.Spec.Type, Index: r.Index,
		Managed: r.Managed, Exclusive: r.Exclusive, Cluster: s.Cluster.ID, System: r.System, Known: r.Managed && r.Node == i.cfg.Node && s.Custody.At(r.CustodyKey()).IsWith(r), Attempt: i.own.nextAttempt(r.Key, claim), Epoch: claim,
		StateDir: i.dir.serviceDataDir(r), RunDir: i.dir.run(r.Key), LogDir: LogDir(i.cfg.Dir, r.System),
		Spec: activate.Spec{Command: r.Spec.Command, Env: r.Spec.Env, Files: r.Spec.Files, Dir: r.Spec.Dir, User: r.Spec.User, UID: r.Spec.UID, GID: r.Spec.UID,
			Host: r.Spec.Host, Ports: r.Spec.Ports, Sockets: r.Spec.Sockets, Grace: r.Spec.Grace, StartDeadline: r.Spec.StartWait, Launch: r.Spec.Launch,
			Groups: groups(s, r), Floating: r.Spec.Floating, Needs: r.Needs, MayBeRoot: i.cfg.Allowed.Now().Root, LinkDirs: linkDirs(i.cfg.Allowed.Now())},
		Settings: r.Spec.Settings, ConfinedSQL: plan.ConfinedSQL(s, r)}
	if !types.Runs(r.Spec.Type) && !plan.IsFirstEdition(r) { // only databases read it; clients in the first edition were told none
		in.Credential = s.Credential(r.System, r.Service)
	}
	in.Holds = i.holdsOf(&r)
	in.HostPath, in.HostPathMounts = r.Spec.HostPath, query.HostPathMounts(s, r)
	if in.HostPath != "" {
		newest, _ := s.NewestSnapshot(r.CustodyKey(), nil)
		in.HadFiles = newest.Files > 0
	}
	i.setAllowedDevices(&in.Spec)
	in.Spec.ServicesOnly, in.Spec.Addresses = s.ServicesOnly(r), s.ContainerAddresses(r)
	in.Spec.Published = routing.IsPublished(s, r.System, r.Service)
	in.Spec.OfCompose = isOfCompose(s, r)
	in.ManagedServer = r.Guest != "" && s.Policy(r.System, r.Guest).Managed
	if in.Carried = r.Server() != ""; r.Replicates {
		in.Commits = state.CommitRuleOf(s, r.CustodyKey(), r.Node)
		in.Commits.Blocked = in.Commits.Blocked || s.ConversionSource(r) != "" // its copy may yet be thrown away
	}
	if in.Carried {
		in.CarrierSockets, in.KeepsOpen = i.hostingServerSocketDir(r.Carrier), reconcile.KeepsOpen(s, r)
	}
	if after, ever := plan.RestartAfter(r); ever {
		in.Spec.Watchdog = after
	}
	if r.Spec.Schema != nil {
		in.Schema = *r.Spec.Schema
	}
	if r.Spec.Floating {
		in.Spec.Reserved = func(port int) bool { return len(s.NumberHolders("ports", port, r.Node)) > 0 }
	}
	if r.Spec.Package != "" {
		in.Package = filepath.Join(i.cfg.Packages, r.Spec.Package)
	} else if in.Spec.Dir == "" {
		in.Spec.Dir = "/" // as systemd has it
	}
	for service, tree := range r.Spec.Uses {
		if in.Uses == nil {
			in.Uses = map[string]string{}
		}
		in.Uses[service] = filepath.Join(i.cfg.Packages, tree)
	}
	if h := i.healthCheckOf(&r); h != nil {
		in.Spec.StartDeadline = plan.StartPatience(s, r, h)
		in.Spec.Health = &activate.Health{HTTP: h.HTTP, TCP: h.TCP, Command: h.Command, Port: h.Port, Timeout: h.Timeout, Interval: h.Interval, OfImage: plan.UsesImageHealth(&r),
			Host: h.Host, Headers: h.Headers}
		if v, published := s.Systems.At(r.System).VisitOf(r.Service, h.Port); published {
			in.Spec.Health.Visit = &v
		}
	}
	in = i.withSecrets(s, r, in).WithPlaces()
	in.Replaces = oldInstancesOnHostNetwork(s, r)
	for name, port := range r.Spec.Ports {
		if r.Closes(name) && r.Spec.Sockets[name] == "" {
			in.Spec.Closed = append(in.Spec.Closed, port)
		}
		for o := range s.PortHolders(i.cfg.Node, port) {
			if o.Obsolete {
				in.Replaces = append(in.Replaces, o.Key)
			}
		}
	}
	return in
}

// groups returns the group ids of the local states that an instance depends on. Their files are shared through those groups.
func groups(s *state.State, r state.InstanceSpec) []int {
	var out []int
	for _, key := range r.DependsOn {
		if d := s.Specs.At(key); d.Node == r.Node && d.Spec.Type != types.Process && d.Spec.UID != 0 && d.Spec.HostPath == "" {
			out = append(out, d.Spec.UID)
		}
	}
	return out
}

// forgotten returns an instance that runs and of which State knows nothing.
func (i *instances) forgotten(inst string) activate.Instance {
	typ := i.own.typeOf(inst)
	in := activate.Instance{ID: inst, Type: typ}
	if m := i.modules.of(typ); m != nil {
		in = m.forgotten(inst)
	}
	in.SecretsDir, in.Spec.LinkDirs, in.KeepsOpen = i.secretsDir(inst), linkDirs(i.cfg.Allowed.Now()), in.Carried
	return in
}

// check asks the module whether the instance could be started.
func (i *instances) check(ctx context.Context, s *state.State, r state.Instance) error {
	m, err := i.modules.get(r.Spec.Type)
	if err == nil {
		err = i.guardAllOf(r)
	}
	if err != nil {
		return err
	}
	if _, files := m.Module.(activate.FileState); files && !types.Runs(r.Spec.Type) && !r.OnMirror() {
		if _, err := statedir.Place(i.dir.serviceDataDir(r.InstanceSpec)).LeftByProcess(); err != nil {
			return err
		}
	}
	return m.Prepare(ctx, i.of(s, r.InstanceSpec, 0))
}

// checkStateDir refuses to start an instance whose state should be here if its directory is gone: the service would
// silently begin with no data. Types that keep their state in a database server have no directory.
func (i *instances) checkStateDir(_ context.Context, s *state.State, r state.Instance) error {
	if !r.Managed || s.Custody.At(r.CustodyKey()).Node != i.cfg.Node || !types.Of(r.Spec.Type).StateDir || r.Spec.HostPath != "" {
		return nil
	}
	dir := i.dir.serviceDataDir(r.InstanceSpec)
	if _, err := os.Stat(dir); errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("the service's data should be in %s, which is gone; if its disk is not mounted, mount it; otherwise isonomia restore %s restores the newest snapshot",
			dir, r.Service)
	}
	m, err := i.modules.get(r.Spec.Type)
	if err != nil {
		return err
	}
	if files, ok := m.Module.(activate.FileState); ok {
		missing, err := files.Missing(i.of(s, r.InstanceSpec, r.Claim))
		if err == nil && missing != "" {
			err = fmt.Errorf("the service's data is gone: %s does not exist; isonomia restore %s restores the newest snapshot", missing, r.Service)
		}
		return err
	}
	return nil
}

// start starts an instance through its module. If there is no state yet, the module's Start creates it. That cannot happen earlier, because
// the state's server may be part of the same deployment.
func (i *instances) start(ctx context.Context, s *state.State, r state.Instance) error {
	m, err := i.modules.get(r.Spec.Type)
	if err == nil {
		err = i.guardAllOf(r)
	}
	if err != nil {
		return err
	}
	if _, runs := i.own.lastAttempt(r.Key); runs && r.ServedIn != 0 && m.underKeeper {
		return nil // it has served through its node's downtime, and may be unhealthy only because others are missing
	}
	if s.Instances.At(r.Key).HasFinished() {
		return nil // it only takes its place, with its data
	}
	if r.ServedIn != 0 && (r.HasBegun() || reconcile.StaysDown(r.InstanceSpec, i.own.process(r.Key))) {
		return nil // its node was only out of reach
	}
	if takesOver := r.Exclusive && r.Phase == state.Starting && r.OnDemand == nil; takesOver { // a repair by hand must have ended first
		i.oneOffs.stopBeforeStart(r.System, r.Service)
	}
	defer i.oneOffs.stopAndBlockDataWriters(r.System, layerName(r.InstanceSpec))()
	in := i.instanceWithWritableLayer(s, r)
	if r.IsJob() { // a run that was begun is waited for, and never begun again
		switch last, runs := i.own.lastAttempt(r.Key); {
		case claimOf(last) == r.Claim:
			in.Attempt = last
		case r.MayRun && !runs:
			return errors.New(reconcile.CutOff)
		}
	}
	if r.RunsOnce() && r.Phase != state.Active || r.HasUsedItsStart() {
		if in.Attempt, err = i.onlyAttempt(r, in.Attempt); err != nil {
			return err
		}
	}
	if r.Run.Open() {
		in.Spec.Args = r.Args
	}
	// The instance has no trial beside an old one and no dependents, so its start can include the steady time.
	if r.Phase != state.Active && !r.Trial && r.Update != nil && reconcile.Deployed(s, r) && len(s.UsersOf(r.InstanceSpec)) == 0 {
		in.Spec.Steady = r.Update.Steady
	}
	in.Spec.LeastAge = reconcile.LeastAge(s, r, i.healthCheckOf(&r.InstanceSpec), i.own.failure(r.Key))
	if _, ok := m.Module.(activate.LoginSetter); ok {
		in.Logins, _ = i.loginsTo(s, r.InstanceSpec) // on an error the existing logins stay unchanged
	}
	if r.Spec.Launch.Image && !r.Replicates {
		defer i.emitVolumeResets(r.InstanceSpec, in, process.CutOff(in))
		i.own.allowOnDemandStart(r.Key)
	}
	ctx, endWarning := i.withSlowStartWarnings(ctx, s, r.InstanceSpec, in)
	defer endWarning()
	if err := i.startPrimary(ctx, r.InstanceSpec, in, func() error { return m.Start(i.withUpgradeEvents(ctx, r.InstanceSpec), in) }); err != nil {
		return err
	}
	return i.fillAnonymousVolume(s, r.InstanceSpec)
}

// stop has the module stop all that is left of an instance.
func (i *instances) stop(ctx context.Context, in activate.Instance) error {
	m, err := i.modules.get(in.Type)
	if err != nil {
		return err
	}
	if i.checkModule(in) != nil && i.own.typeOf(in.ID) == "" {
		return nil // it was refused here, and nothing of it runs
	}
	if isPlainFilesType(in.Type) {
		defer i.oneOffs.stopAndBlockDataWriters(in.System, in.Service)()
	}
	defer m.changed()
	return m.Stop(ctx, in)
}

// stopInPlace is stop for an instance whose state stays where it is. It succeeds even if another process, such as a shell, uses the
// directory.
func (i *instances) stopInPlace(ctx context.Context, in activate.Instance) error {
	err := i.stop(ctx, in)
	if used := new(statedir.InUseError); errors.As(err, &used) {
		i.cfg.Log.Warn("another process is using a service's data", "service", in.Service, "err", used)
		in.Stays = true
		err = i.stop(ctx, in)
	}
	return err
}

// sweep removes what a power cut left behind: run directories of dead instances, and the contents of stages. No step is running yet.
func (i *instances) sweep(ctx context.Context, dirsInUse []string) {
	warn := func(doing string, err error) {
		if err != nil {
			i.cfg.Log.Warn(doing, "err", err)
		}
	}
	stages, _ := filepath.Glob(i.dir.stage("[^.]*", "*")) // the verifier empties .scratch
	for _, dir := range stages {
		warn("cannot delete the temporary files of a snapshot or a restore", data.Stage(dir).Sweep())
	}
	running := map[string]bool{}
	for _, dir := range dirsInUse {
		running[dir] = true
	}
	for _, m := range i.modules {
		if !m.underKeeper {
			continue // nothing of it runs
		}
		seen, err := m.Observe(ctx)
		if err != nil {
			return // the keeper is being started: its services, if any, keep their files
		}
		for _, p := range seen {
			running[i.dir.run(p.ID)], running[i.secretsDir(p.ID)] = true, true
		}
	}
	i.sweepSecrets(running)
	dirs, _ := filepath.Glob(i.dir.run("*/*")) // an instance's key begins with its node's id
	for _, dir := range dirs {
		if !running[dir] {
			warn("cannot remove an instance's runtime directory", os.RemoveAll(dir))
		}
	}
}

// stage returns the stage of a service.
func (i *instances) stage(r state.InstanceSpec) data.Stage {
	if r.OnMirror() {
		return data.Stage(filepath.Join(i.dir.mirroredDataDir(r.System, mirrorStageDir), r.Service))
	}
	return data.Stage(i.dir.stage(r.System, r.Service))
}

// target returns what it takes to work on a state. in is r as its module knows it.
func (i *instances) target(r state.InstanceSpec, in activate.Instance) (data.Target, error) {
	m, err := i.modules.stateful(r.Spec.Type)
	return i.targetIn(m, r, in), cmp.Or(err, i.checkModule(in))
}

func (i *instances) targetOf(s *state.State, r state.Instance) (data.Target, error) {
	return i.target(r.InstanceSpec, i.of(s, r.InstanceSpec, r.Claim))
}

func (i *instances) targetIn(m activate.Stateful, r state.InstanceSpec, in activate.Instance) data.Target {
	t := data.Target{Spec: r, Instance: in, Module: m, Stage: i.stage(r)}
	if in.HostPath != "" {
		t.HostPath = i.hostPathRights(r, in.StateDir)
	}
	if r.OnMirror() {
		t.Mirror = &data.Mirror{Dumps: data.Stage(i.dir.stage(r.System, r.Service)),
			MakeRoom: func(ctx context.Context, bytes int64) error { return i.replication.MakeRoom(ctx, r.System, bytes) }}
	}
	return t
}

// dump puts the state of an instance into the store.
func (i *instances) dump(ctx context.Context, s *state.State, r state.Instance, users data.Users) (data.Dumped, error) {
	t, err := i.targetOf(s, r)
	if err != nil {
		return data.Dumped{}, err
	}
	if users == data.Running && i.isMirrorUnavailable(r.InstanceSpec) {
		return data.Dumped{}, errMirrorUnavailable
	}
	if users == data.Ended {
		defer i.oneOffs.stopAndBlockDataWriters(r.System, r.Service)()
	}
	return i.cfg.States.Dump(ctx, s, t, users)
}

// dumpFinal puts the state of an instance that has stopped into the store. Where the disk is full, a state that moves goes straight to the node that is
// to have it.
func (i *instances) dumpFinal(ctx context.Context, s *state.State, r state.Instance) (data.Dumped, error) {
	d, err := i.dump(ctx, s, r, data.Ended)
	to := state.MovesTo(s, r.InstanceSpec)
	if !disk.IsFull(err) || to == "" {
		return d, err
	}
	d, sendErr := i.dumpTo(ctx, s, r, to)
	if sendErr != nil {
		return d, fmt.Errorf("the disk of %s is full: free some space on it (%w); sending the data directly to %s failed too: %w", i.cfg.Name, err, s.NodeName(to), sendErr)
	}
	i.sentAway.Store(true)
	i.cfg.emit("sent", r.InstanceSpec, "the service's data was sent directly to %s, because the disk of %s is full", s.NodeName(to), i.cfg.Name)
	return d, nil
}

// dumpTo puts the state of an instance that has stopped into another node's store.
func (i *instances) dumpTo(ctx context.Context, s *state.State, r state.Instance, node string) (data.Dumped, error) {
	t, err := i.targetOf(s, r)
	if err != nil {
		return data.Dumped{}, err
	}
	return i.cfg.States.DumpTo(ctx, s, t, node)
}

// roomOnServer returns an error that is disk.IsFull if the server's disk has no room for size more bytes beside the present state. A server that
// is not there yet, or whose files cannot be seen from here, has room.
func (i *instances) roomOnServer(ctx context.Context, s *state.State, r state.InstanceSpec, size int64) error {
	m, err := i.modules.get(r.Spec.Type)
	if err != nil {
		return err
	}
	server, ok := m.Module.(activate.DataLocator)
	if !ok {
		return nil
	}
	dir, err := server.DataDir(ctx, i.of(s, r, 0))
	if err != nil {
		return nil
	}
	if err := disk.RoomFor(dir, size); disk.IsFull(err) {
		return fmt.Errorf("check the free space in the database server's data directory %s: %w", dir, err)
	}
	return nil
}

// load makes a snapshot that is in the store the state of an instance that is stopped.
func (i *instances) load(ctx context.Context, s *state.State, r state.Instance, snap state.Snapshot) (data.Loaded, error) {
	t, err := i.targetOf(s, r)
	if err != nil {
		return data.Loaded{}, err
	}
	if err := i.checkHostPathRights(ctx, s, r); err != nil {
		return data.Loaded{}, activate.Untried(err)
	}
	defer i.oneOffs.stopAndBlockDataWriters(r.System, r.Service)()
	var omitted restoreOmissions
	if derivedData, constraints := reconcile.MayOmit(s, i.cfg.Node, snap); derivedData {
		t.Omit, t.Salvage = omitted.add, constraints
	}
	var l data.Loaded
	err = i.runOnPrimaryData(r.InstanceSpec, func() (err error) {
		if r.Replicates {
			err = i.replication.Distrust(ctx, r.CustodyKey())
		}
		if err == nil {
			l, err = i.cfg.States.Load(ctx, t, snap)
		}
		return err
	})
	i.recordRestoreOmissions(r, omitted)
	return l, err
}

// finishRestore finishes a restore that an earlier release began without a deployment, and left a marker of. Without one it does nothing.
func (i *instances) finishRestore(ctx context.Context, s *state.State, r state.Instance) error {
	if !r.Managed {
		return nil
	}
	stage := i.stage(r.InstanceSpec)
	snap, err := stage.RestoringIn(ownerEpochForRestoreMarker(s, r))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err == nil {
		err = i.cfg.States.Reach(ctx, s, snap)
	}
	var l data.Loaded
	if err == nil {
		l, err = i.load(ctx, s, r, snap)
	}
	if err != nil && (l.Replaced || stage.InPlace()) {
		return fmt.Errorf("cannot finish restoring snapshot %d of %s: %w", snap.Generation, r.Service, err)
	}
	if err != nil { // the previous data are better than none
		i.cfg.emit("restore-failed", r.InstanceSpec, "snapshot %d: an interrupted restore cannot be finished, so the service keeps its previous data: %v", snap.Generation, err)
		return stage.EndRestore()
	}
	i.cfg.emit("restored", r.InstanceSpec, "snapshot %d: an interrupted restore is now finished", snap.Generation)
	return stage.EndRestore()
}

// sharesFiles reports whether an instance would share files with the one that it replaces. A program with files does not expect a second
// process to use them.
func (i *instances) sharesFiles(s *state.State, r state.InstanceSpec) bool {
	if r.Update == nil || r.Managed || len(s.ServiceInstances(r.System, r.Service)) == 1 {
		return false
	}
	return i.hasDataFiles(r) || rollbackMeetsSoleWriter(s, r)
}

// othersWrite reports whether an instance's state is written to by the programs that use it, and by none of its own.
func (i *instances) othersWrite(r state.InstanceSpec) bool {
	m := i.modules.of(r.Spec.Type)
	return m != nil && !m.underKeeper
}

// lastWords returns the last output of an instance, if its module has it.
func (i *instances) lastWords(ctx context.Context, in activate.Instance) string {
	teller, ok := moduleAs[activate.OutputReader](i.modules, in.Type)
	if !ok {
		return ""
	}
	lines, err := teller.Output(ctx, in)
	if err != nil {
		i.cfg.Log.Warn("cannot read a service's last lines of output", "service", in.Service, "err", err)
	}
	return strings.Join(lines, "\n")
}
