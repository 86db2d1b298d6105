package data

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"time"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/image/listing"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/snapshotstore"
)

const (
	maxFacts  = 4 << 20 // bytes, as JSON
	factsFile = "facts.json"
	// reportPatience is how long a state that was sent here is safe on a full disk, before State has its snapshot.
	reportPatience = 30 * time.Minute
)

// Dumped is a state that was put into this node's store.
type Dumped struct {
	Snapshot state.Snapshot // not in the catalogue yet
	Fresh    uint64         // bytes that the store did not have
	Live     bool           // the state may have changed meanwhile: this is a warm copy, not a snapshot
	// Unchanged says that a warm copy needs no pause: nothing was written during it, and the newest snapshot has the same data.
	Unchanged bool
	Left      []string // what of the state is in no snapshot, for people
	Damage    string   // why nothing or only the raw files were saved, for people
}

// DumpError is a failure of a module's Dump, as opposed to one of the store.
type DumpError struct{ Err error }

func (e DumpError) Error() string { return e.Err.Error() }
func (e DumpError) Unwrap() error { return e.Err }

// Users says what the writers of a state do during a dump.
type Users int

// The writers run, are paused, or have exited. In the last two cases the state does not change.
const (
	Running Users = iota
	Still
	Ended
)

// Dump puts the state of a target into the store.
func (d *Store) Dump(ctx context.Context, s *state.State, t Target, users Users) (Dumped, error) {
	if users != Still {
		return d.dump(ctx, s, t, users, "")
	}
	finish, err := d.Capture(ctx, s, t)
	if err != nil {
		return Dumped{}, err
	}
	return finish(ctx)
}

// DumpTo dumps a stopped state straight into another node's store. So a state can leave a full disk.
func (d *Store) DumpTo(ctx context.Context, s *state.State, t Target, node string) (Dumped, error) {
	return d.dump(ctx, s, t, Ended, node)
}

// dump puts the state of a target into the store of a node; "": this one.
func (d *Store) dump(ctx context.Context, s *state.State, t Target, users Users, to string) (Dumped, error) {
	d.UseKey(s)
	defer d.stages.Lock(string(t.dumpStage()))()
	if module, streams := t.Module.(activate.StreamDumper); streams && to == "" {
		return d.dumpStream(ctx, s, t, module, users)
	}
	from, err := d.dumpFromModule(ctx, s, t, users)
	if err != nil {
		return Dumped{}, err
	}
	defer d.releaseDump(from)
	if to != "" {
		return d.put(ctx, s, t, from, users, snapshotDestination{node: to})
	}
	return d.storeLocallyOrOnRemote(ctx, s, t, from, users, false)
}

// DumpRaw puts the state of a target that is stopped into the store as raw gives it, as far as its disk can read it.
func (d *Store) DumpRaw(ctx context.Context, s *state.State, t Target, raw func(activate.Instance) (activate.Payload, error)) (Dumped, error) {
	d.UseKey(s)
	defer d.stages.Lock(string(t.dumpStage()))()
	p, err := raw(t.Instance)
	if err != nil {
		return Dumped{}, err
	}
	return d.storeLocallyOrOnRemote(ctx, s, t, dumpSource{Payload: p}, Ended, true)
}

// keep puts a directory of a component into the store of a node; "": this one.
func (d *Store) keep(ctx context.Context, to, component, dir string, opts snapshotstore.StateOptions) (snapshotstore.StateInfo, error) {
	if to == "" {
		return d.cfg.Objects.PutState(ctx, dir, opts)
	}
	return d.cfg.Objects.SendState(ctx, dir, opts, func(frames io.Reader) error { return d.cfg.Send(ctx, to, component, frames) })
}

// Take stores the objects that another node's DumpTo sends, for a component that is moving here.
func (d *Store) Take(ctx context.Context, s *state.State, component string, frames io.Reader) error {
	d.UseKey(s)
	if _, err := d.Key(ctx, component); err != nil {
		return err
	}
	defer time.AfterFunc(reportPatience, d.cfg.Objects.Hold().Release)
	if _, err := d.cfg.Objects.ReceiveObjects(ctx, frames); err != nil {
		return err
	}
	d.taken.Store(component, struct{}{})
	return nil
}

// Taken reports whether Take has stored a component's state, and clears that mark. State does not list this node as a
// holder yet.
func (d *Store) Taken(component string) bool {
	_, taken := d.taken.LoadAndDelete(component)
	return taken
}

// put stores a payload at a destination.
func (d *Store) put(ctx context.Context, s *state.State, t Target, p dumpSource, users Users, to snapshotDestination) (Dumped, error) {
	r, final := t.Spec, users == Ended
	known, _ := knownRoots(s, r.CustodyKey())
	key, err := d.Key(ctx, r.CustodyKey())
	if err != nil {
		return Dumped{}, err
	}
	opts := snapshotstore.StateOptions{Name: r.CustodyKey(), HostPath: p.HostPath, Unprivileged: t.HostPath.Unprivileged, CacheDir: t.scanCacheDir(), Known: known, Quiet: final, Key: key, Salvage: to.salvage, Visit: p.beginGatheringFileFacts(d.takeSurvey(t))}
	var info snapshotstore.StateInfo
	var outline *snapshotstore.Outline
	if to.remote == "" {
		info, err = d.keep(ctx, to.node, r.CustodyKey(), p.Dir, opts)
	} else if outline, err = d.cfg.Objects.PutOutline(ctx, p.Dir, opts); err == nil {
		defer outline.Close()
		info = outline.StateInfo
	}
	if err != nil {
		return Dumped{}, err
	}
	if t.Mirror == nil { // another node may write a mirror's cache
		d.surveys.Store(r.CustodyKey(), p.survey)
	}
	live := p.Live && users == Running || info.Changed > 0
	if users != Running && live {
		d.cfg.Objects.Settle(info.Root)
		return Dumped{}, otherWriterError(r)
	}
	out, err := d.describe(ctx, s, t, p.payloadWithFacts(), info, key, to.node)
	if err != nil {
		return Dumped{}, err
	}
	out.Live, out.Snapshot.Remote = live, to.remote
	newest, _ := s.NewestSnapshot(r.CustodyKey(), nil)
	out.Unchanged = info.AtRest && newest.ID == out.Snapshot.ID && newest.Remote == to.remote
	return d.finishStoringSnapshot(ctx, out, warmCopy{outline: outline, key: key, survey: p.survey})
}

// describe returns the snapshot of a payload whose files are stored, and puts its facts beside them.
func (d *Store) describe(ctx context.Context, s *state.State, t Target, p activate.Payload, info snapshotstore.StateInfo, key *[32]byte, node string) (Dumped, error) {
	r := t.Spec
	_, known := knownRoots(s, r.CustodyKey())
	p.Facts = withLayoutFacts(t, p, info)
	facts, err := d.putFacts(ctx, t, p.Facts, known, key, node)
	if err != nil {
		return Dumped{}, err
	}
	var layout map[string]string
	if p.HostPath {
		layout = p.Facts
	}
	now := time.Now().UTC()
	return Dumped{Fresh: info.Stored, Left: append(p.Left, info.Left...), Snapshot: state.Snapshot{
		System: r.System, Service: r.Service, Container: r.Container, Type: r.Spec.Type, ID: info.Root.String(), Facts: facts,
		Size: int64(info.Bytes), Stored: int64(info.Stored), Files: int64(info.Files), Node: d.cfg.Node, At: now, Checked: now, Ownership: p.Ownership, Encrypted: key != nil,
		Server: p.Server, Schema: p.Schema, Withheld: layout[factWithheld], MountPoints: layout[factDisks], ProjectFiles: projectFilesIn(s, t),
	}}, nil
}

// projectFilesIn describes the project's files in a volume that counts as unchanged. A container may have written since, so a restore compares them.
func projectFilesIn(s *state.State, t Target) state.ProjectFiles {
	if !s.IsUpgraded() || !s.IsUnchangedMount(t.Spec.CustodyKey()) {
		return state.ProjectFiles{}
	}
	files, err := listing.Record(t.Instance.StateDir).Read()
	if err != nil || !files.IsComplete {
		return state.ProjectFiles{} // the snapshot counts as data
	}
	return state.ProjectFiles{Package: files.Package, Contents: files.Contents()}
}

// putFacts stores what a module saw while dumping, and returns "" if that is nothing.
func (d *Store) putFacts(ctx context.Context, t Target, facts map[string]string, known []snapshotstore.ID, key *[32]byte, to string) (string, error) {
	if len(facts) == 0 {
		return "", nil
	}
	b, err := json.Marshal(facts) // keys sorted: the same facts are the same bytes
	if err == nil && len(b) > maxFacts {
		err = fmt.Errorf("the snapshot's metadata has %d bytes, more than the limit of %d", len(b), maxFacts)
	}
	if err != nil {
		return "", err
	}
	dir, err := t.dumpStage().empty("facts")
	if err != nil {
		return "", err
	}
	defer d.discard(dir)
	if err := os.WriteFile(filepath.Join(dir, factsFile), b, 0o600); err != nil {
		return "", err
	}
	info, err := d.keep(ctx, to, t.Spec.CustodyKey(), dir, snapshotstore.StateOptions{NoCache: true, Known: known, Quiet: true, Key: key})
	return info.Root.String(), err
}

// SameFacts reports whether two snapshots may have equal facts. Their ids cannot tell, for those change with the key.
func (d *Store) SameFacts(ctx context.Context, stage Stage, a, b state.Snapshot) bool {
	if a.Facts == "" || b.Facts == "" {
		return false
	}
	defer d.stages.Lock(string(stage))()
	var facts [2]map[string]string
	for i, snap := range []state.Snapshot{a, b} {
		err := d.fetchFacts(ctx, snap)
		if err == nil {
			facts[i], err = d.readFacts(ctx, stage, snap.Facts)
		}
		if err != nil {
			return true
		}
	}
	return maps.Equal(facts[0], facts[1])
}

func (d *Store) readFacts(ctx context.Context, stage Stage, root string) (map[string]string, error) {
	if root == "" {
		return nil, nil
	}
	id, err := snapshotstore.ParseID(root)
	if err != nil {
		return nil, err
	}
	dir, err := stage.path("facts")
	if err != nil {
		return nil, err
	}
	if _, err := d.cfg.Objects.RestoreState(ctx, id, dir, snapshotstore.RestoreOptions{Discard: true}); err != nil {
		return nil, err
	}
	defer d.discard(dir)
	if err := onlyFiles(dir); err != nil {
		return nil, err
	}
	b, err := os.ReadFile(filepath.Join(dir, factsFile))
	if err != nil {
		return nil, err
	}
	var facts map[string]string
	if err := json.Unmarshal(b, &facts); err != nil {
		return nil, fmt.Errorf("read the snapshot's metadata: %w", err)
	}
	return facts, nil
}

func (d *Store) discard(dir string) {
	if err := os.RemoveAll(dir); err != nil {
		d.cfg.Log.Warn("cannot delete the temporary files of a snapshot or a restore", "err", err)
	}
}
