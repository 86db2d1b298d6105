package agent

import (
	"bufio"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/isonomia-mesh/isonomia/activate/image/volumes"
	"github.com/isonomia-mesh/isonomia/activate/modules/statedir"
	"github.com/isonomia-mesh/isonomia/activate/process"
	"github.com/isonomia-mesh/isonomia/internal/durable"
	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/plan/diff"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/agent/data"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/monitor/disk"
	"github.com/isonomia-mesh/isonomia/node/rpc"
)

// Before a program first starts on a node, its own files there (state.OwnFiles) are replaced by those from its last node, or by none. A receipt
// records that, so that no later attempt replaces what the program has written since.

const (
	// sourcePatience is how long a start waits for the node with its files, if that fails during the move. Then the move becomes a failover.
	sourcePatience = 30 * time.Second
	sourcePoll     = 100 * time.Millisecond
	// outdatedSuffix names the directory beside a state directory with its outdated copies that may have files which exist nowhere else.
	outdatedSuffix = ".outdated"
)

// arrival is a plan.Arrival for an instance of this node.
type arrival struct {
	plan.Arrival
	r            state.InstanceSpec
	dir, receipt string
}

func (x arrival) request() rpc.OwnFilesRequest {
	return rpc.OwnFilesRequest{System: x.r.System, Service: x.r.Service, Index: x.To.Index, IsLayer: x.IsLayer}
}

func (x arrival) receiptText(isCopied bool) string { return fmt.Sprintln(x.To.Since, isCopied) }

func (x arrival) outcome() (isDone, isCopied bool) {
	text, _ := os.ReadFile(x.receipt) // without a receipt, the program has not started
	isCopied = string(text) == x.receiptText(true)
	return isCopied || string(text) == x.receiptText(false), isCopied
}

func (i *instances) arrivals(s *state.State, r state.InstanceSpec) (all []arrival) {
	for _, planned := range plan.Arrivals(s, r) {
		x, name := arrival{Arrival: planned, r: r, dir: i.dir.serviceDataDir(r)}, r.System+"."+r.Service
		if x.IsLayer {
			x.dir, name = filepath.Join(i.dir.writableLayersDir(), diff.LayerDirName(r)), fmt.Sprint(name, ".", r.Index)
		}
		x.receipt = filepath.Join(string(i.dir), "arrivals", name)
		all = append(all, x)
	}
	return all
}

// usesFiles reports whether a program on this node runs on a service's layer with the given index, or on its state directory, or may start at any moment.
func (i *instances) usesFiles(s *state.State, q rpc.OwnFilesRequest) bool {
	for key, r := range s.Specs.Refs(state.InstanceKey(i.cfg.Node, "")) {
		if r.System == q.System && r.Service == q.Service && (!q.IsLayer || r.Index == q.Index) {
			if p := i.own.process(key); p.Running || p.Armed {
				return true
			}
		}
	}
	return false
}

// prepareOwnFiles reports whether r needs files from another node, and fails if they do not fit. An instance that need not start gets them at once,
// because their node may be gone when it does.
func (a *Agent) prepareOwnFiles(ctx context.Context, s *state.State, r state.Instance) (isAwaited bool, err error) {
	for _, x := range a.instances.arrivals(s, r.InstanceSpec) {
		if isDone, _ := x.outcome(); isDone || !x.HasSource(s) || a.instances.usesFiles(s, x.request()) {
			continue
		}
		found, err := rpc.AskPatiently(ctx, rpc.SurveyOwnFiles, a.cfg.Peers, x.From.Node, x.request(), restartPatience, a.cfg.isDown)
		if err != nil && !a.cfg.isDown(x.From.Node) {
			return false, fmt.Errorf("ask %s for the files of %s: %w", s.NodeName(x.From.Node), r.Service, err)
		}
		if found.IsWritten {
			size := state.Snapshot{Size: found.Size.Bytes, Files: found.Size.Inodes}
			if err := a.cfg.States.MakeRoomToReceive(ctx, s, size, data.Stage(a.instances.dir.stage(r.System, r.Service))); disk.IsFull(err) {
				return false, stays{fmt.Errorf("there is not enough disk space for the files of %s on %s: %w", r.Service, a.cfg.Name, err)}
			}
		}
		if mayRest := r.Halted != "" || r.OnDemand != nil; !mayRest || state.WritesLeftFiles(a.cfg.Replica.State(), r.System, r.Service, x.From.Node) {
			isAwaited = isAwaited || found.IsWritten
		} else if err := a.completeArrival(ctx, x); err != nil {
			return false, err
		}
	}
	return isAwaited, nil
}

func (a *Agent) bringOwnFiles(ctx context.Context, s *state.State, r state.Instance) error {
	for _, x := range a.instances.arrivals(s, r.InstanceSpec) {
		if err := a.completeArrival(ctx, x); err != nil {
			return err
		}
	}
	return nil
}

// hasOwnFiles reports whether r has got a copy of all that its last node had.
func (i *instances) hasOwnFiles(s *state.State, r state.InstanceSpec) (has bool) {
	for _, x := range i.arrivals(s, r) {
		_, isCopied := x.outcome()
		if !isCopied && (x.IsContinued || !x.IsLayer) {
			return false
		}
		has = has || isCopied
	}
	return has
}

func (a *Agent) completeArrival(ctx context.Context, x arrival) error {
	defer a.arriving.Lock(x.receipt)() // the instances on a node share their state directory
	if isDone, _ := x.outcome(); isDone {
		return nil
	}
	isCopied := false
	if hasOutlivedFailover := a.instances.usesFiles(a.cfg.Replica.State(), x.request()); !hasOutlivedFailover {
		var err error
		if isCopied, err = a.replaceOwnFiles(ctx, x); err != nil {
			return fmt.Errorf("bring the files of %s to %s: %w", x.r.Service, a.cfg.Name, err)
		}
	}
	if err := os.MkdirAll(filepath.Dir(x.receipt), 0o700); err != nil {
		return err
	}
	return durable.WriteFile(x.receipt, []byte(x.receiptText(isCopied)), 0o600)
}

func (a *Agent) replaceOwnFiles(ctx context.Context, x arrival) (isCopied bool, err error) {
	if err := a.instances.removeOutdatedFiles(x); err != nil {
		return false, err
	}
	isSourceFree := func(s *state.State) bool {
		return x.HasSource(s) && !state.WritesLeftFiles(s, x.r.System, x.r.Service, x.From.Node)
	}
	for patience := time.Now().Add(sourcePatience); ; wait.For(ctx, sourcePoll) {
		s := a.cfg.Replica.State()
		if isSourceFree(s) {
			began := time.Now()
			if err = a.downloadOwnFiles(ctx, s, x); err == nil || disk.IsFull(err) {
				return err == nil, err
			}
			patience = patience.Add(time.Since(began) / 2) // a long download may have been cut off just now
			wait.For(ctx, stopRetry)
		} else if !x.IsContinued || !x.IsAwaited { // it had written nothing, or its node has failed
			return false, nil
		}
		switch {
		case ctx.Err() != nil:
			return false, ctx.Err()
		case time.Now().Before(patience):
		case x.HasSource(a.cfg.Replica.State()):
			return false, errors.Join(fmt.Errorf("%s has not sent them", s.NodeName(x.From.Node)), err)
		default:
			a.cfg.emit(api.EventLeftOut, x.r, "the service starts without the files that it wrote outside managed data on %s, which has failed during the move", s.NodeName(x.From.Node))
			return false, nil
		}
	}
}

// removeOutdatedFiles takes away what an earlier stay of the program has left. It is only deleted if the program went on with a copy.
func (i *instances) removeOutdatedFiles(x arrival) error {
	if _, err := os.Lstat(x.dir); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if x.IsLayer && !x.To.Carried {
		if err := os.Rename(x.dir, x.dir+plan.OutdatedLayerSeparator+rand.Text()); err != nil {
			return err
		}
		return durable.SyncDir(filepath.Dir(x.dir))
	}
	if x.IsLayer {
		dir, isRetired := i.retireLayer(filepath.Base(x.dir))
		if !isRetired {
			return fmt.Errorf("cannot rename %s", dir)
		}
		i.deleteInBackground(dir)
		return durable.SyncDir(filepath.Dir(x.dir))
	}
	if err := os.RemoveAll(volumes.StateDir(x.dir).Notes()); err != nil {
		return err
	}
	if x.To.Carried || !i.hasDataFiles(x.r) {
		return statedir.Remove(x.dir)
	}
	if err := os.MkdirAll(x.dir+outdatedSuffix, 0o700); err != nil {
		return err
	}
	aside := filepath.Join(x.dir+outdatedSuffix, time.Now().UTC().Format("2006-01-02T15.04.05.000000"))
	if err := os.Rename(x.dir, aside); err != nil {
		return err
	}
	i.cfg.emit("stray", x.r, "the service's state directory on this node was from an earlier stay, and is kept in %s until isonomia gc --strays", aside)
	return durable.SyncDir(filepath.Dir(x.dir))
}

func (a *Agent) downloadOwnFiles(ctx context.Context, s *state.State, x arrival) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	go func() {
		wait.While(ctx, a.cfg.Replica.Watch, func() bool { return !a.cfg.isDown(x.From.Node) })
		cancel()
	}()
	resp, err := rpc.Open(ctx, rpc.OwnFiles, a.cfg.Peers, x.From.Node, x.request())
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	body := bufio.NewReader(resp.Body)
	if _, err := body.Peek(1); err == io.EOF { //nolint:errorlint // only the plain end of the response says that there are no files
		return nil
	}
	if err := os.MkdirAll(filepath.Dir(x.dir), x.parentMode()); err != nil {
		return err
	}
	marks, err := data.ReceiveDirectory[[]process.LayerMark](ctx, a.cfg.States, s, body, x.dir)
	if err == nil && x.IsLayer {
		err = process.SetLayerMarks(x.dir, marks)
	}
	return err
}

// parentMode lets the users of services reach their state directories, and nobody a layer.
func (x arrival) parentMode() fs.FileMode {
	if x.IsLayer {
		return 0o700
	}
	return 0o755
}
