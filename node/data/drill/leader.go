package drill

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/drills"
	"github.com/isonomia-mesh/isonomia/model/snapshots"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/rpc"
	"github.com/isonomia-mesh/isonomia/raftfsm"
	"github.com/isonomia-mesh/isonomia/snapshotstore"
)

const (
	// maxInterruptedDrillAttempts limits how often an interrupted drill is repeated, because the drill itself may be what crashes the leader.
	maxInterruptedDrillAttempts = 3
	dueDrillPollInterval        = time.Second // minimum time between two checks for due drills
	maxBufferedEvents           = 64          // progress events buffered for a slow client
)

// Config holds the dependencies of a Service.
type Config struct {
	Node         string
	Replica      *raftfsm.Node
	Peers        *rpc.Client
	Store        *snapshotstore.Store
	ManagersKeys func(state.Cluster) ([][]byte, error)
	Run          Runner
	MemoryUse    func(ctx context.Context, system string) map[string]int64 // bytes of memory that each service uses in production
	Emit         func(api.Event)
	Log          *slog.Logger
}

// Service coordinates restore drills, one at a time, while this node is the leader. On any node, it also runs the drills that the leader orders.
type Service struct {
	cfg         Config
	requests    chan queuedDrill
	activeGrant atomic.Pointer[backupReadGrant]
	recording   sync.Mutex // held from reading a drill record until the updated record is applied
}

type queuedDrill struct {
	subject state.InstanceSpec
	begun   state.BegunDrill
	node    string              // id of the node that must run the drill; empty for any node
	steps   chan api.DrillEvent // receives progress events; nil if no client is waiting
	last    chan api.DrillEvent // receives the final event; capacity 1
}

func (r queuedDrill) sendProgress(ev api.DrillEvent) {
	select {
	case r.steps <- ev:
	default:
	}
}

// New returns a Service.
func New(cfg Config) *Service { return &Service{cfg: cfg, requests: make(chan queuedDrill)} }

// Lead runs requested, interrupted and scheduled restore drills until ctx ends. Only the leader calls it.
func (d *Service) Lead(ctx context.Context, _ uint64) {
	changed, stop := d.cfg.Replica.Watch()
	defer stop()
	look, wake := time.NewTimer(dueDrillPollInterval), changed
	defer look.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case req := <-d.requests:
			req.last <- d.runAndRecordDrill(ctx, req)
			look.Reset(dueDrillPollInterval)
		case <-wake:
			wake = nil
			look.Reset(dueDrillPollInterval)
		case <-look.C:
			wake = changed
			req, due, ok := nextDrill(d.cfg.Replica.State(), time.Now())
			if ok && !due.After(time.Now()) {
				d.runAndRecordDrill(ctx, req)
			}
			if ok {
				look.Reset(max(time.Until(due), dueDrillPollInterval))
			}
		}
	}
}

// nextDrill returns a drill that was interrupted, or else the next scheduled drill.
func nextDrill(s *state.State, now time.Time) (_ queuedDrill, due time.Time, ok bool) {
	for component, record := range s.Drills.All() {
		if record.Begun.Attempts > 0 && s.Custody.Has(component) {
			var r state.InstanceSpec
			r.System, r.Service, r.Container = state.SplitCustodyKey(component)
			return queuedDrill{subject: r, begun: record.Begun}, now, true
		}
	}
	scheduled, ok := drills.NextDrill(s, now)
	return queuedDrill{subject: scheduled.Subject, begun: state.BegunDrill{Remote: scheduled.Remote}}, scheduled.Due, ok
}

// Drill runs a restore drill on the leader, and passes its progress and result to tell. Once started, the drill continues even if ctx ends.
func (d *Service) Drill(ctx context.Context, asked api.DrillRequest, tell func(api.DrillEvent)) error {
	req, err := newDrillRequest(d.cfg.Replica.State(), asked)
	if err != nil {
		return err
	}
	queue := d.requests
	for ctx.Err() == nil {
		select {
		case queue <- req:
			queue = nil
		case ev := <-req.steps:
			tell(ev)
		case ev := <-req.last:
			for len(req.steps) > 0 {
				tell(<-req.steps)
			}
			tell(ev)
			return nil
		case <-time.After(dueDrillPollInterval):
			if queue != nil && !d.cfg.Replica.IsLeader() {
				return rpc.ErrNoLeader
			} else if queue != nil {
				tell(api.DrillEvent{Step: "waiting for another restore drill to finish"})
			}
		}
	}
	return ctx.Err()
}

func findServiceToDrill(s *state.State, asked api.DrillRequest) (state.InstanceSpec, error) {
	r, ok := drills.DrillSubject(s, asked.System, asked.Service)
	if !ok && asked.Service == state.MirrorService {
		return r, &api.Error{Code: api.CodeUsage, Message: asked.Service + " is only a disk, and has no backups of its own", Hint: "Run the drill for a service whose data is on that disk; isonomia backup status lists the services."}
	}
	if !ok {
		return r, &api.Error{Code: api.CodeUsage, Message: asked.Service + " has no managed data, so it has no backups", Hint: "Run the drill for a service that isonomia backup status lists."}
	}
	if !s.Custody.Has(r.CustodyKey()) {
		return r, &api.Error{Code: api.CodeConflict, Message: asked.Service + " has not run yet, so it has no data", Hint: "See isonomia status."}
	}
	return r, nil
}

func newDrillRequest(s *state.State, asked api.DrillRequest) (queuedDrill, error) {
	subject, err := findServiceToDrill(s, asked)
	remotes := remotesByDrillPriority(s, subject.CustodyKey())
	node, known := s.NodeByName(asked.Node)
	switch {
	case err != nil:
	case len(remotes) == 0:
		err = &api.Error{Code: api.CodeConflict, Message: "a drill restores from a backup remote, but the cluster has no remote",
			Hint: "Add one: isonomia backup remote add NAME URL. isonomia check --restore verifies the snapshots in the cluster."}
	case asked.Remote != "" && !s.Remotes.Has(asked.Remote):
		err = &api.Error{Code: api.CodeNotFound, Message: fmt.Sprintf("there is no remote %q", asked.Remote), Hint: "The remotes are: " + strings.Join(remotes, ", ") + "."}
	case asked.Node != "" && !known:
		err = &api.Error{Code: api.CodeNotFound, Message: fmt.Sprintf("there is no node %q", asked.Node), Hint: "See isonomia members."}
	default:
		return queuedDrill{subject: subject, node: node.ID, begun: state.BegunDrill{Remote: cmp.Or(asked.Remote, remotes[0]), Random: asked.Random},
			steps: make(chan api.DrillEvent, maxBufferedEvents), last: make(chan api.DrillEvent, 1)}, nil
	}
	return queuedDrill{}, err
}

// remotesByDrillPriority sorts the backup remotes by how urgently a service needs a drill from them. Remotes that have its data but have not passed
// their last drill come first; ties go to the oldest last drill.
func remotesByDrillPriority(s *state.State, component string) []string {
	drills := s.Drills.At(component).Remotes
	rank := func(name string) int {
		copied := s.Offsite.Has(state.OffsiteKey(name, snapshots.BackedUpIn(s, component)))
		return slices.Index([]bool{copied && drills[name].Last.Verdict != state.DrillPassed, copied, true}, true)
	}
	return slices.SortedFunc(maps.Keys(maps.Collect(s.Remotes.All())), func(a, b string) int {
		return cmp.Or(rank(a)-rank(b), drills[a].Last.At.Compare(drills[b].Last.At), cmp.Compare(a, b))
	})
}

// Accept confirms that a service's data has shrunk on purpose, which clears the reported problem. It works only on the leader.
func (d *Service) Accept(ctx context.Context, asked api.DrillRequest) (api.AcceptedShrink, error) {
	out := api.AcceptedShrink{System: asked.System, Service: asked.Service}
	r, err := findServiceToDrill(d.cfg.Replica.State(), asked)
	if err != nil {
		return out, err
	}
	var refusal error
	err = d.updateDrillRecord(ctx, r.CustodyKey(), func(record *state.Drills) {
		if table := cmp.Or(asked.Exempt, asked.Watch); table != "" {
			*record, refusal = drills.Exempt(*record, table, asked.Exempt != "")
		} else if out.Shrink = drills.Shrink(*record); out.Shrink != "" {
			*record = drills.AcceptShrink(*record)
		}
		out.Exempt = strings.Join(drills.ExemptTables(*record), ", ")
	})
	if refusal != nil {
		err = &api.Error{Code: api.CodeNotFound, Message: refusal.Error(), Hint: "If the table is new, try again after the next restore drill has counted its rows."}
	}
	return out, err
}

// runAndRecordDrill records the start of a drill in the Raft log, runs the drill, records its result, and returns the final event.
func (d *Service) runAndRecordDrill(ctx context.Context, req queuedDrill) api.DrillEvent {
	req.begun.At, req.begun.Attempts = time.Now().UTC(), req.begun.Attempts+1
	a := &drillRun{Service: d, queuedDrill: req, began: time.Now()}
	err := a.recordDrillStart(ctx)
	if err == nil {
		a.run(ctx)
		err = ctx.Err()
	}
	var results []api.Drill
	if err == nil {
		results, err = a.recordResults(ctx)
	}
	if err != nil {
		d.cfg.Log.Warn("recording the result of a restore drill failed", "service", req.subject.Service, "err", err)
		if !errors.As(err, new(*state.ResultError)) {
			return api.DrillEvent{Error: &api.Error{Code: api.CodeNoQuorum, Message: "the restore drill was interrupted because the cluster lost its leader", Hint: "The next leader repeats the drill: see isonomia events."}}
		}
		return api.DrillEvent{Error: &api.Error{Code: api.CodeConflict, Message: err.Error(), Hint: "See isonomia status."}}
	}
	for _, result := range results {
		said := append([]string{"the " + result.String()}, result.Notes...)
		if len(result.LeftOut) > 0 {
			said = slices.Insert(said, 1, result.LeftOut.String())
		}
		d.cfg.Emit(api.Event{Kind: "drill-" + string(result.Verdict), System: result.System, Service: result.Service, Message: strings.Join(said, "; ")})
	}
	return api.DrillEvent{Result: &results[0]}
}

func (d *Service) updateDrillRecord(ctx context.Context, component string, change func(*state.Drills)) error {
	d.recording.Lock()
	defer d.recording.Unlock()
	s := d.cfg.Replica.State()
	record := s.Drills.At(component)
	change(&record)
	record.Remotes = maps.Clone(record.Remotes)
	maps.DeleteFunc(record.Remotes, func(name string, _ state.RemoteDrills) bool { return !s.Remotes.Has(name) })
	return d.propose(ctx, state.RecordDrills{Component: component, Drills: record})
}

func (d *Service) propose(ctx context.Context, c state.Command) error {
	res, err := d.cfg.Replica.Propose(ctx, c)
	if err != nil {
		return err
	}
	_, err = d.cfg.Replica.Wait(ctx, res[0].Index)
	return cmp.Or(res[0].Err(), err)
}

func (d *Service) contextWhileNodeUp(ctx context.Context, node string) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(ctx)
	go func() {
		for ; ctx.Err() == nil; wait.For(ctx, dueDrillPollInterval) {
			if s := d.cfg.Replica.State(); s.Nodes.At(node).Down || !s.IsMember(node) {
				cancel(errors.New("it went down"))
			}
		}
	}()
	return ctx, func() { cancel(nil) }
}
