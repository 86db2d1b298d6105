package server

import (
	"context"
	"crypto/ed25519"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"github.com/fxamacker/cbor/v2"

	"github.com/isonomia-mesh/isonomia/mesh"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/access"
	"github.com/isonomia-mesh/isonomia/node/agent"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/internal/data/replication"
	"github.com/isonomia-mesh/isonomia/node/peer"
	"github.com/isonomia-mesh/isonomia/raftfsm/codec"
)

// Requests between nodes, on streams that package peer opens:
//
//	POST /raft/forward   a log entry for the leader             (raftfsm)
//	GET  /raft/index     the leader's read index                (raftfsm)
//	GET  /survey         what a node has to rebuild the cluster from  (any)
//	POST /announce       propose a record of the asking node, which cannot do so itself  (any)
//	POST /lease          until when exclusive services may run   (leader)
//	POST /promise        not to promote its replica for a while  (any, for the primary's node)
//	POST /sign           a leaf for a member's key              (leader)
//	POST /sign-https     a certificate for the asking node's HTTPS listener  (raft servers)
//	POST /certificate-keys  the keys of hosts that the asking node serves  (raft servers)
//	POST /challenges     answer once its proxy has those of a log index  (any, for managers)
//	GET  /gossip         the gossip keys                        (any)
//	POST /handover       let another node lead                  (leader)
//	POST /plan           the plan of a large model              (leader, for managers)
//	POST /shun           accept a node no more for a while      (voters)
//	POST /reach          probe a node that the leader does not hear  (any, for managers)
//	POST /shares-remote  whether it sees the directory of a remote  (managers)
//	GET  /observed       what runs on that node                 (any)
//	GET  /outage         what it has sent about a lost quorum   (raft servers)
//	GET  /unanswered     shared ports that it cannot answer     (any)
//	POST /with-files     which of these instances have files    (any)
//	POST /orphans        which data a change of volumes would leave behind  (any, for managers)
//	GET  /addresses      its addresses, and their ways          (any)
//	GET  /transfers      what it is fetching, and how far that is  (any)
//	POST /usage, /usage/history   what it and its instances use  (any)
//	POST /service-metrics the metrics of an instance            (any, for managers)
//	POST /https          how its HTTPS listener is doing        (any)
//	POST /proxy          its proxy's ports and faults           (any)
//	POST /metrics        its metrics                            (any)
//	POST /access-log     requests that its ingress has answered  (any, for managers)
//	POST /profile        a profile of its agent                 (any, for managers)
//	POST /hold           fetch these trees and keep them        (any, for managers)
//	POST /warm           take a warm copy of a service's state  (where it is active)
//	POST /replication    see package replication                (between a primary and its replicas)
//	POST /state-key      let the asking node read a service's snapshots  (leader)
//	POST /logins         make the logins to a database          (where it is active)
//	POST /lock           ask an instance whether it may be replaced  (where it is active)
//	POST /ahead          take a snapshot of a service's state ahead of an upgrade  (where it is active)
//	POST /restore-remarks  what a restore has set aside or left out  (any, for managers)
//	POST /drill          see package drill                      (any, for managers)
//	*    /v1/...         the public API, passed on for a user of another node
//
// On blob streams:
//
//	GET  /journal        the newest State that the node knows to be committed
//	GET  /tail           the State that its raft log leads to   (raft servers, without a leader)
//	POST /objects, /deltas   see package content
//	POST /drill-objects  see package drill
//	POST /state          take the state of a service that is to come here  (from the node that has it)

// servePeers answers RPC and blob streams until ctx ends.
func (n *Server) servePeers(ctx context.Context) error {
	rpc := n.peerServer(n.peerRoutes())
	blob := n.peerServer(n.blobRoutes())
	errs := make(chan error, 2)
	go func() { errs <- rpc.Serve(n.cfg.Mesh.Listener(mesh.ProtoRPC)) }()
	go func() { errs <- blob.Serve(n.cfg.Mesh.Listener(mesh.ProtoBlob)) }()
	var err error
	select {
	case <-ctx.Done():
	case err = <-errs:
		errs <- nil
	}
	_ = rpc.Close()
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

func (n *Server) peerRoutes() http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("POST /raft/forward", n.handleBytes(func(ctx context.Context, b []byte) ([]byte, error) {
		return n.fsm.HandleForward(ctx, access.Node(ctx), b)
	}))
	mux.HandleFunc("GET /raft/index", n.handleBytes(func(ctx context.Context, _ []byte) ([]byte, error) {
		i, err := n.fsm.HandleReadIndex(ctx)
		return strconv.AppendUint(nil, i, 10), err
	}))
	mux.HandleFunc("POST /sign", n.handleBytes(func(_ context.Context, b []byte) ([]byte, error) {
		if len(b) != ed25519.PublicKeySize {
			return nil, errors.New("that is no key")
		}
		return n.cfg.Upkeep.SignHere(b)
	}))
	mux.HandleFunc("POST /sign-https", handle(asked(n.signForHTTPS)))
	mux.HandleFunc("POST /certificate-keys", handle(asked(n.certificateKeys)))
	mux.HandleFunc("POST /challenges", handle(asked(n.installChallenges)))
	mux.HandleFunc("POST /with-files", handle(asked(n.deploys.withFiles)))
	mux.HandleFunc("POST /orphans", handle(asked(n.deploys.answerOrphans)))
	mux.HandleFunc("GET /gossip", n.handleBytes(n.cfg.Upkeep.HandleKeys))
	mux.HandleFunc("POST /handover", n.handleBytes(n.ofManager(n.handleHandover)))
	mux.HandleFunc("POST /reach", n.handleBytes(n.ofManager(n.handleReach)))
	mux.HandleFunc("POST /shares-remote", n.handleBytes(n.ofManager(n.handleSharesRemote)))
	mux.HandleFunc("POST /shun", n.handleBytes(n.ofManager(n.handleShun)))
	mux.HandleFunc("GET /observed", n.handleBytes(func(context.Context, []byte) ([]byte, error) {
		return json.Marshal(n.cfg.Agent.Observed())
	}))
	mux.HandleFunc("GET /outage", n.handleBytes(n.handleOutage))
	mux.HandleFunc("GET /unanswered", n.handleBytes(n.handleUnanswered))
	mux.HandleFunc("GET /addresses", n.handleBytes(func(ctx context.Context, _ []byte) ([]byte, error) {
		all, err := n.cfg.Agent.Addresses(ctx)
		if err != nil {
			return nil, err
		}
		return json.Marshal(all)
	}))
	mux.HandleFunc("GET /transfers", handle(n.handleTransfers))
	mux.HandleFunc("POST /usage", handle(asked(n.ownUsage)))
	mux.HandleFunc("POST /usage/history", handle(asked(n.ownUsageHistory)))
	mux.HandleFunc("POST /service-metrics", n.handleBytes(n.ofManager(n.ownServiceMetrics)))
	mux.HandleFunc("POST /https", handle(asked(n.ownListener)))
	mux.HandleFunc("POST /proxy", handle(asked(n.ownProxy)))
	mux.HandleFunc("POST /access-log", handle(asked(n.handleAccessLog)))
	mux.HandleFunc("POST /metrics", n.handleBytes(n.handleMetrics))
	mux.HandleFunc("POST /profile", n.handleBytes(n.ofManager(handleProfile)))
	mux.HandleFunc("POST /hold", n.handleBytes(n.ofManager(n.cfg.Content.Hold)))
	mux.HandleFunc("GET /survey", n.handleBytes(func(context.Context, []byte) ([]byte, error) { return json.Marshal(n.cfg.Rebuild.Survey()) }))
	mux.HandleFunc("POST /announce", n.handleBytes(n.handleAnnounce))
	mux.HandleFunc("POST /lease", n.handleBytes(n.handleLease))
	mux.HandleFunc("POST /promise", n.handleBytes(func(ctx context.Context, component []byte) ([]byte, error) {
		return nil, n.cfg.Agent.Promise(string(component), access.Node(ctx))
	}))
	mux.HandleFunc("POST /state-key", handle(n.door.handleKey))
	mux.HandleFunc("POST /logins", n.handleBytes(n.cfg.Agent.Logins.Handle))
	mux.HandleFunc("POST /ahead", n.only(access.OfUser, agent.ServiceOf, n.cfg.Agent.HandleAhead))
	mux.HandleFunc("POST /lock", n.only(access.OfHolder, agent.ServiceOf, n.cfg.Agent.Locks.Handle))
	mux.HandleFunc("POST /warm", n.only(access.OfHolder, agent.WarmOf, n.cfg.Agent.HandleWarm))
	mux.HandleFunc("POST /replication", handle(asked(func(ctx context.Context, q replication.Question) (replication.Answer, error) {
		return n.cfg.Agent.Replication.Answer(ctx, access.Node(ctx), q)
	})))
	mux.HandleFunc("POST /restore-remarks", n.handleBytes(n.ofManager(n.handleRemarks)))
	mux.HandleFunc("POST /drill", n.obeyDrill)
	mux.Handle("/v1/", n.handler())
	return mux
}

// handleBytes adapts a function of bytes to a handler, with a bounded body.
func (n *Server) handleBytes(f func(ctx context.Context, body []byte) ([]byte, error)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		body, err := io.ReadAll(http.MaxBytesReader(w, r.Body, peer.MaxBody))
		var out []byte
		if err == nil {
			out, err = f(r.Context(), body)
		}
		if err != nil {
			writeError(w, err)
			return
		}
		_, _ = w.Write(out)
	}
}

func (n *Server) blobRoutes() http.Handler {
	mux := http.NewServeMux()
	n.cfg.Content.HandleBlobs(mux)
	mux.HandleFunc("GET /journal", n.sendState(n.cfg.Rebuild.HandleJournal))
	mux.HandleFunc("GET /tail", n.sendState(n.cfg.Rebuild.HandleTail))
	mux.HandleFunc("POST /state", n.takeObjects)
	mux.HandleFunc("POST /drill-objects", n.lendObjects)
	return mux
}

// takeObjects puts objects into the store that the node with custody of a state sends, if that is to come here.
func (n *Server) takeObjects(w http.ResponseWriter, r *http.Request) {
	s, component := n.fsm.State(), r.URL.Query().Get("of")
	err := error(&api.Error{Code: api.CodeDenied, Message: fmt.Sprintf("the state of %s does not come here from %s", component, s.NodeName(access.Node(r.Context())))})
	for _, inst := range s.Instances.Prefix(n.id.ID + "/") {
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
			n.cfg.Log.Debug("sending State", "err", err)
			panic(http.ErrAbortHandler)
		}
	}
}

// ofManager refuses requests of workers.
func (n *Server) ofManager(answer func(context.Context, []byte) ([]byte, error)) func(context.Context, []byte) ([]byte, error) {
	return func(ctx context.Context, body []byte) ([]byte, error) {
		if err := access.OfManager(ctx, n.fsm.State()); err != nil {
			return nil, err
		}
		return answer(ctx, body)
	}
}

// only returns a handler for requests about a service's state, which serves only the callers that may accepts.
func (n *Server) only(may func(ctx context.Context, s *state.State, system, service string) error, of func(body []byte) (system, service string, err error), answer func(context.Context, []byte) ([]byte, error)) http.HandlerFunc {
	return n.handleBytes(func(ctx context.Context, body []byte) ([]byte, error) {
		system, service, err := of(body)
		if err == nil {
			err = may(ctx, n.fsm.State(), system, service)
		}
		if err != nil {
			return nil, err
		}
		return answer(ctx, body)
	})
}

func (n *Server) handleLease(ctx context.Context, body []byte) ([]byte, error) {
	var epoch uint64
	if err := json.Unmarshal(body, &epoch); err != nil {
		return nil, fmt.Errorf("that is no epoch: %w", err)
	}
	return nil, n.cfg.GrantLease(ctx, access.Node(ctx), epoch)
}

// handleAnnounce proposes the announcement of another node.
func (n *Server) handleAnnounce(ctx context.Context, body []byte) ([]byte, error) {
	var what state.UpdateNode
	if err := cbor.Unmarshal(body, &what); err != nil {
		return nil, fmt.Errorf("that is no announcement: %w", err)
	}
	if what.ID != access.Node(ctx) {
		return nil, &api.Error{Code: api.CodeDenied, Message: "a node speaks for itself only"}
	}
	if err := access.Vet(n.fsm.State(), what.ID, what); err != nil { // the leader takes it as this node's word
		return nil, &api.Error{Code: api.CodeDenied, Message: err.Error()}
	}
	return nil, n.cfg.Announce(ctx, what)
}
