package state

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"
)

// Custody records where a managed service's authoritative state is: on a node or, during a move, in a snapshot. It
// changes only through the log, for example when a move's final snapshot is reported or an instance becomes active.
// Only the node with custody starts the service without a restore; a copy on another node is stale.
type Custody struct {
	Node     string `cbor:"1,keyasint"`           // "" while it moves
	Epoch    uint64 `cbor:"2,keyasint"`           // log index at which it came there
	Snapshot string `cbor:"3,keyasint,omitempty"` // tree id, while it moves
	// From is the node that took the snapshot. Its own copy is the same, because nothing has run on it since.
	From string `cbor:"4,keyasint,omitempty"`
	// Timeline names the history that the data belong to, as in database servers. It is "" at first, and changes with each
	// rollback that restores old data. It is part of an instance's spec, so the users of the data restart when it changes.
	Timeline string `cbor:"5,keyasint,omitempty"`
	// Wanted is the snapshot to restore once the present data have been saved; "" = none. Next is its timeline.
	Wanted string `cbor:"6,keyasint,omitempty"`
	Next   string `cbor:"7,keyasint,omitempty"` // without Wanted: the timeline on which the present data continue after a save
	// Used says that clients have reached the data since the schema change that began the timeline. An automatic
	// rollback then no longer restores the old data.
	Used bool `cbor:"30,keyasint,omitempty"`
	// Attempt is set from a take-over until the service is active again.
	Attempt Attempt `cbor:"31,keyasint,omitzero"`
	// Pinned is the snapshot that Node is restoring in place; "" = none.
	Pinned string `cbor:"32,keyasint,omitempty"`
	// Carrier is the server in which Node or From has the data, as in InstanceSpec. Since Version 10.
	Carrier string `cbor:"33,keyasint,omitempty" json:",omitempty"`
	// LostWith is the removed node that had the last copy from which the service could go on: see IsLost. Since Version 17.
	LostWith string `cbor:"34,keyasint,omitempty" json:",omitempty"`
	// Final is the ID of a snapshot that Node took after the service was undeployed, and that therefore has every write. Since Version 25.
	Final string `cbor:"85,keyasint,omitempty" json:",omitempty"`
}

// SchemaTimeline returns the timeline for data whose schema changes in a generation.
func SchemaTimeline(generation uint64) string { return fmt.Sprint(generation) + newSchema }

// LeavesTimeline reports whether the data have to be saved because they leave their timeline.
func (c Custody) LeavesTimeline() bool { return c.Wanted != "" || c.Next != "" }

// NextTimeline returns the timeline that new instances get.
func (c Custody) NextTimeline() string {
	if c.LeavesTimeline() {
		return c.Next
	}
	return c.Timeline
}

// CustodyKey returns the key in State.Custody.
func CustodyKey(system, service, container string) string {
	return system + "/" + service + "/" + container
}

// SplitCustodyKey is the inverse of CustodyKey.
func SplitCustodyKey(key string) (system, service, container string) {
	system, rest, _ := strings.Cut(key, "/")
	service, container, _ = strings.Cut(rest, "/")
	return system, service, container
}

// CustodyKey returns the key of the instance's custody.
func (r InstanceSpec) CustodyKey() string { return CustodyKey(r.System, r.Service, r.Container) }

// Snapshot is the catalogue entry of one numbered snapshot of a service's state. Its data are in the stores of its holders.
type Snapshot struct {
	System     string    `cbor:"1,keyasint"`
	Service    string    `cbor:"2,keyasint"`
	Container  string    `cbor:"3,keyasint"`
	Generation uint64    `cbor:"4,keyasint"` // 1 first; given out by Apply
	ID         string    `cbor:"5,keyasint"` // root of the tree of its files
	Facts      string    `cbor:"6,keyasint"` // root of the tree with its facts; "" = none
	Type       string    `cbor:"7,keyasint"` // the module that took it
	Size       int64     `cbor:"8,keyasint"` // bytes of its files
	Stored     int64     `cbor:"9,keyasint"` // bytes that the first holder's store grew by
	Files      int64     `cbor:"10,keyasint"`
	At         time.Time `cbor:"11,keyasint"`
	Node       string    `cbor:"12,keyasint"` // that took it
	Holders    []string  `cbor:"13,keyasint"` // node ids, sorted
	Checked    time.Time `cbor:"14,keyasint"`
	Proven     time.Time `cbor:"15,keyasint"`
	Why        string    `cbor:"16,keyasint"` // command, move, before restore ...
	Ownership  bool      `cbor:"17,keyasint"` // owners, modes and times are part of it
	// Of is the system's generation at the time when the data first had this content; 0 for an imported snapshot.
	Of       uint64 `cbor:"18,keyasint,omitempty"`
	Before   uint64 `cbor:"19,keyasint,omitempty"` // the generation that it was taken ahead of; 0 = none
	Timeline string `cbor:"20,keyasint,omitempty"`
	// Stray marks a snapshot that is salvaged or derived. Like Incidental and Bystander, it is read through Kind.
	Stray bool `cbor:"21,keyasint,omitempty"`
	// Encrypted says that the snapshot can be read only with the component's key.
	Encrypted bool `cbor:"22,keyasint,omitempty"`
	// Server and Schema are those of activate.Payload.
	Server string `cbor:"23,keyasint,omitempty"`
	Schema string `cbor:"24,keyasint,omitempty"`
	// Verification is the last attempt. Proven is the time of the last success, unless a failure followed.
	Verification Verification `cbor:"25,keyasint,omitzero"`
	// Incidental says that a restore, an upgrade or a move made it, and no person or schedule. Retention counts these apart.
	Incidental bool `cbor:"30,keyasint,omitempty"`
	// Bystander says that it is incidental to the restore of another service, which restarted a program that uses this state.
	Bystander bool `cbor:"39,keyasint,omitempty"`
	// Archive is set for the snapshots of a server that archives its WAL.
	Archive Archive `cbor:"40,keyasint,omitzero" json:",omitzero"`
	// Contents is set for the snapshots of a carrier.
	Contents Contents `cbor:"41,keyasint,omitzero" json:",omitzero"`
	// Remote names the remote that counts as one more holder, and keeps the data as long as this record exists. Since Version 14.
	Remote string `cbor:"42,keyasint,omitempty" json:",omitempty"`
	// SecondCopy says that only StatePolicy.SecondCopy has asked for these data. It is Incidental too. Since Version 18.
	SecondCopy bool `cbor:"64,keyasint,omitempty" json:",omitempty"`
	// Optional says that it was taken before an update that would have gone ahead without it. Since Version 21.
	Optional bool `cbor:"72,keyasint,omitempty" json:",omitempty"`
	// Discarded says that a user has deleted the data since. No failover chooses such a snapshot by itself. Since Version 25.
	Discarded bool `cbor:"83,keyasint,omitempty" json:",omitempty"`
	// Worth is for a salvaged snapshot. Since Version 17.
	Worth StrayWorth `cbor:"43,keyasint,omitempty" json:",omitempty"`
	// Volume names the shared volume for which its server stood in: see DataSet. Since Version 17.
	Volume string `cbor:"50,keyasint,omitempty" json:",omitempty"`
	// Cut is its moment among the stores of its application.
	Cut Cut `cbor:"60,keyasint,omitzero" json:",omitzero"`
	// Withheld names some of a host path's files that the snapshot lacks, because only root can read them. MountPoints has a line for each disk
	// that held the path. Since Version 25.
	Withheld    string `cbor:"97,keyasint,omitempty" json:",omitempty"`
	MountPoints string `cbor:"98,keyasint,omitempty" json:",omitempty"`
	// ProjectFiles is set for a volume that counted as having only a project's files. Since Version 26.
	ProjectFiles ProjectFiles `cbor:"102,keyasint,omitzero" json:",omitzero"`
}

// Key orders snapshots by component and generation.
func (s Snapshot) Key() string { return SnapshotKey(s.System, s.Service, s.Container, s.Generation) }

// CustodyKey returns the key of the component whose snapshot it is.
func (s Snapshot) CustodyKey() string { return CustodyKey(s.System, s.Service, s.Container) }

// SnapshotKey returns the key in State.Snapshots.
func SnapshotKey(system, service, container string, generation uint64) string {
	return fmt.Sprintf("%s/%020d", CustodyKey(system, service, container), generation)
}

// ServiceSnapshots returns the kept generations of a service, oldest first within each container.
func (s *State) ServiceSnapshots(system, service string) []Snapshot {
	return s.snapshotsBelow(system + "/" + service + "/")
}

// ComponentSnapshots returns the snapshots of a component, oldest first. A component is a service in a container, named by its custody key.
func (s *State) ComponentSnapshots(custodyKey string) []Snapshot {
	return s.snapshotsBelow(custodyKey + "/")
}

func (s *State) snapshotsBelow(prefix string) []Snapshot {
	var out []Snapshot
	for _, snap := range s.Snapshots.Prefix(prefix) {
		out = append(out, snap)
	}
	return out
}

// NewestSnapshot returns a component's newest snapshot that is not a stray and satisfies such. A nil such accepts all.
func (s *State) NewestSnapshot(custodyKey string, such func(Snapshot) bool) (Snapshot, bool) {
	return s.lastSnapshot(custodyKey, func(snap Snapshot) bool { return snap.Kind().CanBeNewest() && (such == nil || such(snap)) })
}

// SnapshotByID returns the newest kept generation of a component with that content, stray or not.
func (s *State) SnapshotByID(custodyKey, id string) (Snapshot, bool) {
	return s.lastSnapshot(custodyKey, func(snap Snapshot) bool { return snap.ID == id })
}

func (s *State) lastSnapshot(custodyKey string, such func(Snapshot) bool) (Snapshot, bool) {
	for _, snap := range slices.Backward(s.ComponentSnapshots(custodyKey)) {
		if such(snap) {
			return snap, true
		}
	}
	return Snapshot{}, false
}

// NewestOwn is like NewestSnapshot, but skips imported snapshots that were never restored. Only an operator may choose those.
func (s *State) NewestOwn(custodyKey string, such func(Snapshot) bool) (Snapshot, bool) {
	return s.NewestSnapshot(custodyKey, func(snap Snapshot) bool { return snap.Kind().ServesTakeOver() && such(snap) })
}

// Policy returns the state policy of a service as deployed, with defaults in place.
func (s *State) Policy(system, service string) StatePolicy {
	p := s.Policies.At(system + "/" + service)
	p.Copies, p.Keep = max(p.Copies, 1), cmp.Or(p.Keep, DefaultKeep)
	return p
}

// MustSave reports whether the state of an obsolete instance must be saved when it ends. It must if its node has
// custody and the newest generation has the service on another node or with other data. It also must if a successor on
// this node could damage the data. The exception is a type that can be copied while it runs: its copy was made earlier.
func MustSave(s *State, r Instance) bool {
	if !r.Managed || !r.Obsolete || r.Phase == Saved {
		return false
	}
	c := s.Custody.At(r.CustodyKey())
	if !c.IsWith(r.InstanceSpec) {
		return false
	}
	if MustMove(s, r.InstanceSpec) {
		return true
	}
	if !slices.ContainsFunc(s.ServiceInstances(r.System, r.Service), func(o Instance) bool { return succeeds(o, r.InstanceSpec) }) {
		return false
	}
	used := (r.Phase == Starting || r.Phase == Active || r.Phase == Saving || r.Phase == Sleeping || r.SaveFailed) && isEndangeredSinceReplaced(s, r)
	return c.LeavesTimeline() || used && !r.CopiesLive() && !s.Policies.At(r.System+"/"+r.Service).NotAtUpgrade
}

// isEndangeredSinceReplaced reports whether a generation that followed obsolete instance r endangers its data. A sleeping instance is judged while
// that generation is being stored, and the answer must not change afterwards.
func isEndangeredSinceReplaced(s *State, r Instance) bool {
	g, kept := s.Generation(r.System, r.Last+1)
	if !g.RecordsSaved || r.Phase == Sleeping {
		return !isRestarted(s, r)
	}
	for ; kept; g, kept = s.Generation(r.System, g.Number+1) {
		if _, isEndangered := g.Saved[r.CustodyKey()]; isEndangered {
			return true
		}
	}
	return false
}

// isRestarted reports whether the successor of obsolete instance r is only a restart of the same program, and so no risk to the data.
func isRestarted(s *State, r Instance) bool {
	return slices.ContainsFunc(s.ServiceInstances(r.System, r.Service), func(o Instance) bool {
		restarts := o.Spec.Restarted > r.Spec.Restarted || differsOnlyByMirrorFailover(r.InstanceSpec, o.InstanceSpec)
		return succeeds(o, r.InstanceSpec) && restarts && o.Spec.Package == r.Spec.Package && o.Spec.HasSameCommand(r.Spec)
	})
}

// succeeds reports whether instance o will have r's data.
func succeeds(o Instance, r InstanceSpec) bool {
	return !o.Obsolete && o.Managed && o.Container == r.Container
}

// MustMove reports whether the newest generation has r's data on another node or in another carrier.
func MustMove(s *State, r InstanceSpec) bool { return MovesTo(s, r) != "" }

// MovesTo returns the node on which the newest generation has r's service, if the data must move there; else "".
func MovesTo(s *State, r InstanceSpec) string {
	for _, o := range s.ServiceInstances(r.System, r.Service) {
		if succeeds(o, r) && needsDataTransfer(&r, &o.InstanceSpec) {
			return o.Node
		}
	}
	return ""
}

// AfterSaved returns the custody of r's state once its final snapshot is in the catalogue.
func AfterSaved(s *State, r InstanceSpec, saved Snapshot, index uint64) Custody {
	switch c := s.Custody.At(r.CustodyKey()); {
	case c.Wanted != "":
		return Custody{Snapshot: c.Wanted, Epoch: index, Timeline: c.Next}
	case MustMove(s, r):
		return Custody{Snapshot: saved.ID, From: r.Node, Carrier: r.Carrier, Epoch: index, Timeline: c.NextTimeline()}
	case c.Next != "":
		return Custody{Node: c.Node, Carrier: c.Carrier, Epoch: c.Epoch, Timeline: c.Next}
	default:
		return c
	}
}

// AfterActive returns the custody of r's state once r is active. If a different snapshot was requested meanwhile, it
// becomes Wanted, so r's data are saved first.
func AfterActive(s *State, r InstanceSpec, index uint64) Custody {
	c := s.Custody.At(r.CustodyKey())
	if c.Node == r.Node {
		return c
	}
	now := Custody{Node: r.Node, Carrier: r.Carrier, Epoch: index, Timeline: r.Spec.Timeline}
	if c.Snapshot != "" && c.Timeline != r.Spec.Timeline {
		now.Wanted, now.Next = c.Snapshot, c.Timeline
	}
	return now
}

// Saver returns a helper instance that only saves the state of new instance r's service, on the node that has custody.
// It is needed if that node has no other instance of the service that manages the state. ok is false if none is needed.
func Saver(s *State, r InstanceSpec) (saver InstanceSpec, ok bool) {
	holder := s.Custody.At(r.CustodyKey()).Node
	if !r.Managed || holder == "" || holder == r.Node && !s.Custody.At(r.CustodyKey()).LeavesTimeline() || !s.Nodes.Has(holder) {
		return InstanceSpec{}, false
	}
	if held := s.Custody.At(r.CustodyKey()); cmp.Or(held.Carrier, r.Carrier) != "" && !held.IsWith(r) {
		return InstanceSpec{}, false // r's settings do not lead to the data
	}
	for _, o := range s.ServiceInstances(r.System, r.Service) {
		if o.Node == holder && o.Container == r.Container && o.Managed && o.Key != r.Key {
			return InstanceSpec{}, false
		}
	}
	saver = InstanceSpec{System: r.System, Service: r.Service, Node: holder, Container: r.Container, Spec: r.Spec, Managed: true, Exclusive: true, Copies: r.Copies}
	saver.Replicates, saver.Carrier = r.Replicates, r.Carrier
	saver.Mirrored = r.Mirrored
	saver.Spec.Ports, saver.Spec.Scopes, saver.Spec.Package = nil, nil, ""
	saver.Spec.Timeline = s.Custody.At(r.CustodyKey()).Timeline
	_, id, _ := strings.Cut(r.Key, "/")
	saver.Key = InstanceKey(holder, saverPrefix+id) // no new hash: the rule for hashes differs between releases, and this runs in Apply
	return saver, true
}

// IsSaver reports whether an instance only saves a state.
func (r InstanceSpec) IsSaver() bool {
	return strings.HasPrefix(r.Key, InstanceKey(r.Node, saverPrefix))
}

// CanSave returns "" if instance r may now be stopped for its final snapshot, else what it waits for. Its state must
// move, nothing alive may depend on it, and not too many other states may be moving.
func CanSave(s *State, r Instance) string {
	if why := savable(s, r); why != "" {
		return why
	}
	return roomToSave(s, r)
}

// savable is CanSave without the budget of moves.
func savable(s *State, r Instance) string {
	switch {
	case !MustSave(s, r):
		return "its state does not move"
	case r.SaveFailed:
		return "its state could not be saved"
	case r.Phase != Active && r.Phase != Starting && r.Phase != Stopped && r.Phase != Failed && r.Phase != Planned && r.Phase != Prepared && r.Phase != Sleeping:
		return "it is " + string(r.Phase)
	}
	if why := cmp.Or(placeFree(s, r), successorReady(s, r), blockStartUntilHostServerActive(s, r)); why != "" {
		return why
	}
	if why := generationOpened(s, r.System); why != "" {
		return why
	}
	return mayEnd(s, r, s.ServiceInstances(r.System, r.Service))
}

// successorReady holds when the instance that will get r's state is prepared. So r is not stopped for a node that went down earlier.
func successorReady(s *State, r Instance) string {
	for _, o := range s.ServiceInstances(r.System, r.Service) {
		if succeeds(o, r.InstanceSpec) && o.Phase != Prepared && o.Phase != Sleeping {
			return fmt.Sprintf("%s on %s, which gets its state, is %s", o.Service, s.NodeName(o.Node), o.Phase)
		}
	}
	return ""
}

// CanRestore returns "" if the moving state may now be loaded on instance r's node, else what that waits for.
func CanRestore(s *State, r Instance) string {
	if why := loadable(s, r); why != "" {
		return why
	}
	return roomToRestore(s, r)
}

// loadable is CanRestore without the budget of moves.
func loadable(s *State, r Instance) string {
	switch c := s.Custody.At(r.CustodyKey()); {
	case r.Obsolete:
		return "it is not part of the newest generation"
	case r.Phase != Prepared && !(r.Phase == Sleeping && wakesFromStore(s, r)):
		return "it is " + string(r.Phase)
	case !r.Managed || c.Snapshot == "":
		return "no state is on its way"
	case c.CameFrom(r.InstanceSpec) || c.MayReturnTo(r.Node):
		return "its state is here"
	case Abandoned(s, r.InstanceSpec):
		return "its take-over was given up"
	case wasPlannedBeforeFailover(s, r.InstanceSpec):
		return "the generation has not been adapted to its take-over yet"
	case !HolderUp(s, r, c):
		return "no node that has its state is up"
	}
	if g, ok := s.Generation(r.System, s.Systems.At(r.System).Generation); (!ok || !g.Opened) && r.Phase != Sleeping {
		return "the generation is not prepared yet"
	}
	if why := dependenciesActive(s, r); why != "" && r.Guest != "" {
		return why // its server has to be there first
	}
	if why := blockStartUntilHostServerActive(s, r); why != "" && r.OnMirror() {
		return why
	}
	return cmp.Or(placeFree(s, r), noOtherHolder(s, r))
}

// HolderUp reports whether a remote, a live node, or r's own, has the moving state.
func HolderUp(s *State, r Instance, c Custody) bool {
	up := func(id string) bool {
		n, ok := s.Nodes.Get(id)
		return ok && !n.Down
	}
	_, held := s.NewestSnapshot(r.CustodyKey(), func(snap Snapshot) bool { return snap.ID == c.Snapshot && HeldByOther(s, snap, "") })
	return held || up(c.From)
}

// custodyHere holds on the node that has custody, on the node that a moving state came from, and after a restore.
func custodyHere(s *State, r Instance) string {
	if !r.Managed {
		return ""
	}
	c, ok := s.Custody.Get(r.CustodyKey())
	switch {
	case !ok:
		return blockStartUntilSourceDataReady(s, r)
	case s.IsLost(r.CustodyKey()):
		return "its data were lost with " + s.NodeName(c.LostWith)
	case Abandoned(s, r.InstanceSpec):
		return "its take-over was given up"
	case wasPlannedBeforeFailover(s, r.InstanceSpec):
		return "the generation has not been adapted to its take-over yet"
	case c.Node != "" && c.Carrier != r.Carrier:
		return "its state is in another server"
	case c.Node == r.Node && c.Wanted != "":
		return "its state has to be saved before it returns to a snapshot"
	case c.Node == r.Node && c.Next != "":
		return "its state has to be saved before its schema changes"
	case c.Node == r.Node:
		return savedHere(s, r)
	case c.Node != "":
		return "its state is on " + s.NodeName(c.Node)
	case r.Phase == Restored && r.Snapshot == c.Snapshot || c.CameFrom(r.InstanceSpec):
		return ""
	}
	return "its state is not restored yet"
}

// savedHere holds unless r's predecessor has yet to save the data that r will get. A live predecessor is the concern of placeFree.
func savedHere(s *State, r Instance) string {
	for _, o := range s.ServiceInstances(r.System, r.Service) {
		if o.SaveFailed && o.Node == r.Node && MustSave(s, o) {
			return "the state of the one that it replaces could not be saved"
		}
		if s.Version >= secondRelease && o.Phase == Sleeping && o.Node == r.Node && MustSave(s, o) {
			return "the state of the one that it replaces has to be saved first"
		}
	}
	return ""
}

// Expired returns the keys of a service's snapshots that a policy does not keep, oldest first. The newest of each
// container always stays, and so do those that custody refers to. So does the last proven one or, while none is proven,
// the last checked one. Policies do not apply to strays.
func Expired(s *State, system, service string, p StatePolicy) []string {
	byContainer := map[string][]Snapshot{}
	for _, snap := range s.ServiceSnapshots(system, service) {
		byContainer[snap.Container] = append(byContainer[snap.Container], snap)
	}
	var out []string
	for _, container := range SortedKeys(byContainer) {
		snaps := slices.DeleteFunc(slices.Clone(byContainer[container]), func(x Snapshot) bool { return x.Kind().IsStray() })
		stays := p.Keeps(snaps)
		proven := lastSnapshot(snaps, func(x Snapshot) bool { return !x.Proven.IsZero() })
		if proven == 0 {
			proven = lastSnapshot(snaps, func(x Snapshot) bool { return !x.Checked.IsZero() })
		}
		stays[proven] = true
		c := s.Custody.At(CustodyKey(system, service, container))
		for _, snap := range snaps {
			if !stays[snap.Generation] && !c.needs(snap) {
				out = append(out, snap.Key())
			}
		}
	}
	return out
}

// needs reports whether a snapshot is being restored, or a take-over may fall back to it.
func (c Custody) needs(snap Snapshot) bool {
	return c.Restores(snap) || snap.Generation <= c.Attempt.First
}

// Restores reports whether a snapshot is being restored, or is about to be.
func (c Custody) Restores(snap Snapshot) bool {
	return snap.ID == c.Snapshot || snap.ID == c.Wanted || snap.ID == c.Pinned
}

// Keeps returns the generations, of one component and oldest first, that the policy keeps. These are the newest ones, and the
// newest of each of the last days, weeks (ISO 8601) and months that have any, in UTC.
func (p StatePolicy) Keeps(snaps []Snapshot) map[uint64]bool {
	out := map[uint64]bool{}
	for _, snap := range snaps[max(len(snaps)-max(p.Keep, 1), 0):] {
		out[snap.Generation] = true
	}
	for _, span := range []struct {
		count int
		name  func(t time.Time) string
	}{
		{p.Daily, func(t time.Time) string { return t.Format(time.DateOnly) }},
		{p.Weekly, func(t time.Time) string { year, week := t.ISOWeek(); return fmt.Sprint(year, week) }},
		{p.Monthly, func(t time.Time) string { return t.Format("2006-01") }},
	} {
		seen := map[string]bool{}
		for _, snap := range slices.Backward(snaps) {
			name := span.name(snap.At.UTC())
			if len(seen) < span.count && !seen[name] {
				seen[name], out[snap.Generation] = true, true
			}
		}
	}
	return out
}

// lastSnapshot returns the generation of the last snapshot that satisfies such; 0 if none does.
func lastSnapshot(snaps []Snapshot, such func(Snapshot) bool) uint64 {
	for _, snap := range slices.Backward(snaps) {
		if such(snap) {
			return snap.Generation
		}
	}
	return 0
}

// Return brings the data of a service back to a snapshot, as part of a new generation. The present data are saved
// first. The service and its dependents then restart with the snapshot's data, on a new timeline.
type Return struct {
	Service   string `cbor:"1,keyasint"`
	Container string `cbor:"2,keyasint"`
	// Snapshot is the ID of the snapshot to restore. "" cancels a pending return, unless Stays is set.
	Snapshot string `cbor:"3,keyasint"`
	Timeline string `cbor:"4,keyasint"`
	// Stays says that nothing is restored: the present data continue on the new timeline, because their schema changes.
	Stays bool `cbor:"5,keyasint,omitempty"`
}

// Returned returns a component's custody after a generation with r has been committed.
func Returned(c Custody, r Return) Custody {
	switch {
	case r.Stays && c.Node == "" && c.Wanted == "": // the state is moving, so it is already saved
		c.Timeline = r.Timeline
	case r.Stays:
		c.Next = r.Timeline
	case r.Snapshot == "":
		c.Wanted, c.Next = "", ""
	case c.Node != "":
		c.Wanted, c.Next = r.Snapshot, r.Timeline
	default: // the state is moving, so it is already saved
		c.Snapshot, c.From, c.Timeline = r.Snapshot, "", r.Timeline
	}
	return c
}

// HeldByOther reports whether a remote, or a live node other than the given one, has a snapshot.
func HeldByOther(s *State, snap Snapshot, node string) bool {
	return snap.Remote != "" || slices.ContainsFunc(snap.Holders, func(id string) bool {
		n, member := s.Nodes.Get(id)
		return id != node && member && !n.Down
	})
}

// TakenOver returns the timeline for data that continue from a snapshot because their node is fenced.
func TakenOver(index uint64, snap Snapshot) string {
	return fmt.Sprintf("%d from %d", index, snap.Generation) + takenOver
}

// WasTakenOver reports whether a timeline was made by TakenOver, or by a promotion that may have lost commits.
func WasTakenOver(timeline string) bool { return strings.HasSuffix(timeline, takenOver) }
