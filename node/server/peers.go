package server

import (
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/mesh"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/build"
	"github.com/isonomia-mesh/isonomia/node/change"
	"github.com/isonomia-mesh/isonomia/node/data/backup"
	"github.com/isonomia-mesh/isonomia/node/data/drill"
	"github.com/isonomia-mesh/isonomia/node/data/gc"
	"github.com/isonomia-mesh/isonomia/node/data/replication"
	"github.com/isonomia-mesh/isonomia/node/monitor/observe"
	"github.com/isonomia-mesh/isonomia/node/net/certificates"
	"github.com/isonomia-mesh/isonomia/node/rebuild"
	"github.com/isonomia-mesh/isonomia/node/rpc"
	"github.com/isonomia-mesh/isonomia/node/security/access"
	"github.com/isonomia-mesh/isonomia/node/server/https"
	"github.com/isonomia-mesh/isonomia/raftfsm/codec"
)

// peerHandlers binds each call between nodes to its handler. The calls rpc.AsRoute have theirs in routes.go.
func (n *Server) peerHandlers() []rpc.Handler {
	objects := http.NewServeMux()
	n.cfg.Content.HandleBlobs(objects)
	return slices.Concat(n.cfg.Deployer.PeerHandlers(), n.Tasks.PeerHandlers(), n.cfg.Restorer.PeerHandlers(), n.cfg.Nodes.PeerHandlers(), n.cfg.Observer.PeerHandlers(),
		n.cfg.BackupTasks.PeerHandlers(), n.cfg.Previews.PeerHandlers(), []rpc.Handler{
			rpc.ServeStream(change.CallFill, n.fillCopy),
			rpc.Serve(rpc.Forward, withCaller(n.cluster.Raft.HandleForward)),
			rpc.Serve(rpc.ReadIndex, func(ctx context.Context, _ rpc.None) (uint64, error) { return n.cluster.Raft.HandleReadIndex(ctx) }),
			rpc.Serve(rpc.Lease, n.handleLease),
			rpc.Serve(rpc.Reach, n.handleProbeNodeRequest),
			rpc.Serve(rebuild.CallSurvey, rpc.Tell(n.cfg.Rebuild.Survey)),
			rpc.ServeRaw(rpc.Journal, n.sendState(n.cfg.Rebuild.HandleJournal)),
			rpc.ServeRaw(rpc.Tail, n.sendState(n.cfg.Rebuild.HandleTail)),

			rpc.Serve(rpc.Sign, n.handleSign),
			rpc.ServeEncoded(rpc.GossipKeys, n.cfg.Upkeep.HandleKeys),
			rpc.Serve(https.CallSign, n.signHTTPSCertificate),
			rpc.Serve(callStateKey, n.door.handleKey),
			rpc.Serve(callPresentValues, n.door.handlePresentValues),
			rpc.Serve(certificates.CallKeys, n.certificateKeys),
			rpc.Serve(certificates.CallApprove, n.approveHost),
			rpc.Serve(certificates.CallChallenges, n.installACMEChallenges),

			rpc.ServeEncoded(rpc.Hold, n.cfg.Content.Hold),
			rpc.ServeRaw(rpc.Objects, objects.ServeHTTP),
			rpc.ServeRaw(rpc.Deltas, objects.ServeHTTP),
			rpc.ServeRaw(rpc.PushState, n.takeObjects),
			rpc.Serve(backup.CallDeposit, withCaller(n.cfg.Backups.Deposit)),
			rpc.ServeStream(backup.CallObjects, n.serveBackupObjects),
			rpc.ServeStream(drill.CallRun, n.runOrderedDrill),
			rpc.ServeStream(drill.CallObjects, n.serveDrillObjects),

			rpc.Serve(callSignal, n.handleSignal),
			rpc.Serve(callInspectMount, n.cfg.Agent.InspectMount),
			rpc.ServeEncoded(rpc.Ahead, n.cfg.Agent.HandleAhead),
			rpc.Serve(rpc.Cut, n.handleSnapshotGroupRequest),
			rpc.Serve(rpc.Meet, n.cfg.Agent.Groups.HandleMeet),
			rpc.ServeEncoded(rpc.Lock, n.cfg.Agent.Locks.Handle),
			rpc.Serve(rpc.Visit, n.cfg.Agent.HandleVisit),
			rpc.Serve(rpc.Progress, n.cfg.Agent.HandleProgress),
			rpc.ServeEncoded(rpc.Warm, n.cfg.Agent.HandleWarm),
			rpc.Serve(rpc.SurveyOwnFiles, withCaller(n.cfg.Agent.SurveyOwnFiles)),
			rpc.ServeStream(rpc.OwnFiles, func(ctx context.Context, w http.ResponseWriter, q rpc.OwnFilesRequest) error {
				return n.cfg.Agent.SendOwnFiles(ctx, access.Node(ctx), w, q)
			}),
			rpc.ServeEncoded(rpc.Logins, n.cfg.Agent.Logins.Handle),
			rpc.Serve(rpc.Promise, n.handlePromise),
			rpc.Serve(replication.Call, withCaller(n.cfg.Agent.Replication.Answer)),
			rpc.Serve(build.CallLacks, build.Lacks),
			rpc.Serve(callSurveyHostPath, n.hostPathReader().Survey),
			rpc.ServeStream(callReadHostPath, n.serveHostPath),
			rpc.Serve(callAccounts, readMachineAccounts),
			rpc.Serve(gc.CallComponents, n.cfg.Agent.Garbage.Components),

			rpc.Serve(observe.CallOutage, rpc.Tell(n.cfg.Alerts.Outage)),
			rpc.Serve(callAccessLog, n.streams.localAccessLog),
			rpc.Serve(callProfile, takeProfile),
		})
}

// PeerCalls returns the declarations of what other nodes may ask for besides Routes.
func (n *Server) PeerCalls() (all []rpc.Spec) {
	for _, h := range n.peerHandlers() {
		all = append(all, h.Spec)
	}
	return all
}

// withCaller adapts a function that takes the id of the calling node.
func withCaller[Q, A any](f func(context.Context, string, Q) (A, error)) rpc.Func[Q, A] {
	return func(ctx context.Context, q Q) (A, error) { return f(ctx, access.Node(ctx), q) }
}

func (n *Server) gate() rpc.Gate {
	return rpc.Gate{Refuse: writeError,
		Manager: func(ctx context.Context) error { return access.OfManager(ctx, n.cluster.State()) },
		Holder: func(ctx context.Context, system, service string) error {
			return access.OfHolder(ctx, n.cluster.State(), system, service)
		},
		User: func(ctx context.Context, system, service string) error {
			return access.OfUser(ctx, n.cluster.State(), system, service)
		}}
}

// ServeSnapshots lets other nodes copy snapshots until ctx ends. It is for a node that shuts down, once Serve has returned.
func (n *Server) ServeSnapshots(ctx context.Context) {
	needed := []string{rpc.Objects.Pattern, rpc.Deltas.Pattern, rpc.Forward.Pattern, rpc.ReadIndex.Pattern}
	handlers := slices.DeleteFunc(n.peerHandlers(), func(h rpc.Handler) bool { return !slices.Contains(needed, h.Pattern) })
	stopped := func(w http.ResponseWriter, _ *http.Request) {
		writeError(w, &api.Error{Code: api.CodeUnreachable, Message: n.cluster.Name + " is shutting down"})
	}
	if err := n.serveCalls(ctx, handlers, http.HandlerFunc(stopped)); err != nil {
		n.cfg.Log.Warn("cannot serve the final snapshots to other nodes during shutdown", "err", err)
	}
}

func (n *Server) serveCalls(ctx context.Context, handlers []rpc.Handler, routes http.Handler) error {
	shortCalls, bulkCalls := n.gate().Mux(handlers, routes)
	short, blob := n.peerServer(shortCalls), n.peerServer(bulkCalls)
	errs := make(chan error, 2)
	go func() { errs <- short.Serve(n.cluster.Mesh.Listener(mesh.ProtoRPC)) }()
	go func() { errs <- blob.Serve(n.cluster.Mesh.Listener(mesh.ProtoBlob)) }()
	var err error
	select {
	case <-ctx.Done():
	case err = <-errs:
		errs <- nil
	}
	_ = short.Close()
	_ = blob.Close()
	_, _ = <-errs, <-errs // that they were closed
	if ctx.Err() != nil || errors.Is(err, http.ErrServerClosed) {
		return nil
	}
	return err
}

func (n *Server) peerServer(h http.Handler) *http.Server {
	return &http.Server{Handler: n.refuseBarred(h), ReadHeaderTimeout: 10 * time.Second, IdleTimeout: time.Minute,
		ErrorLog:    quietLog(n.cfg.Log),
		ConnContext: access.OfNode}
}

// refuseBarred answers nodes that were removed and whose connections have not ended yet.
func (n *Server) refuseBarred(h http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if err := n.cfg.Barred(access.Node(r.Context())); err != nil {
			writeError(w, &api.Error{Code: api.CodeDenied, Message: err.Error()})
			return
		}
		h.ServeHTTP(w, r)
	})
}

// takeObjects puts objects into the store that the node with custody of a state sends, if that is to come here.
func (n *Server) takeObjects(w http.ResponseWriter, r *http.Request) {
	s, component := n.cluster.Raft.State(), r.URL.Query().Get("of")
	err := error(&api.Error{Code: api.CodeDenied, Message: fmt.Sprintf("this node refuses the data of %s from %s, because that data is not being moved from there to this node", component, s.NodeName(access.Node(r.Context())))})
	for _, inst := range s.Instances.Prefix(n.cluster.Self + "/") {
		if inst.CustodyKey() == component && !inst.Obsolete && s.Custody.At(component).Node == access.Node(r.Context()) {
			err = n.cfg.States.Take(r.Context(), s, component, r.Body)
			break
		}
	}
	if err != nil {
		writeError(w, err)
	}
}

// sendState answers with a State. If that fails midway the connection is cut, and the reader notices that the checksum
// is missing.
func (n *Server) sendState(get func(http.Header, url.Values) (*state.State, error)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		s, err := get(w.Header(), r.URL.Query())
		if err != nil {
			writeError(w, err)
			return
		}
		if err := codec.WriteState(w, s); err != nil {
			n.cfg.Log.Debug("cannot send the cluster's state to another node", "err", err)
			panic(http.ErrAbortHandler)
		}
	}
}

func (n *Server) handleSign(_ context.Context, key []byte) ([]byte, error) {
	if len(key) != ed25519.PublicKeySize {
		return nil, errors.New("the request does not contain a valid key")
	}
	return n.cfg.Upkeep.SignHere(key)
}

func (n *Server) handleLease(ctx context.Context, epoch uint64) (rpc.None, error) {
	return rpc.None{}, n.cfg.GrantLease(ctx, access.Node(ctx), epoch)
}

func (n *Server) handlePromise(ctx context.Context, component rpc.Text) (rpc.None, error) {
	return rpc.None{}, n.cfg.Agent.Promise(string(component), access.Node(ctx))
}

func (n *Server) handleSnapshotGroupRequest(ctx context.Context, q rpc.CutRequest) (map[string]rpc.CutAnswer, error) {
	q.Lead = access.Node(ctx)
	return n.cfg.Agent.Groups.HandleCut(ctx, q)
}
