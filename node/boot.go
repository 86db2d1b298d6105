package node

import (
	"cmp"
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/fxamacker/cbor/v2"

	"github.com/isonomia-mesh/isonomia/internal/durable"
	"github.com/isonomia-mesh/isonomia/mesh"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/facts"
	"github.com/isonomia-mesh/isonomia/node/rebuild"
	"github.com/isonomia-mesh/isonomia/node/security/access"
	"github.com/isonomia-mesh/isonomia/node/security/trust"
	"github.com/isonomia-mesh/isonomia/node/server"
)

// initPart is the bootstrap as stored in cluster.json until the log has it. After a crash in between, the next start
// finishes it.
type initPart struct {
	Init state.Init `cbor:"1,keyasint"`
}

// enter loads the cluster that the data directory belongs to. If there is none, enter creates or joins one.
func enter(ctx context.Context, cfg Config, id *mesh.Identity, address *nodeAddressWatcher) (*trust.Cluster, error) {
	t, err := trust.Load(paths(cfg.Dir).cluster())
	if err == nil {
		err = t.HeldBy(id)
	}
	switch {
	case err == nil && cfg.Bootstrap && len(t.Get().Init) == 0:
		cfg.Log.Info("the data directory already belongs to a cluster; --bootstrap is not needed", "cluster", t.Get().ID[:8])
		return t, nil
	case err == nil && len(cfg.Join) > 0:
		return t, t.Rejoin(cfg.Join, cfg.Token)
	case err == nil:
		return t, nil
	case !errors.Is(err, trust.ErrNone):
		return nil, err
	case cfg.Bootstrap && len(cfg.Join) > 0:
		return nil, errors.New("--bootstrap creates a new cluster and --join joins an existing one: give only one of them")
	case !cfg.Bootstrap && len(cfg.Join) == 0:
		return nil, errors.New("the data directory is empty: make a new cluster with --bootstrap, or join one with --join HOST:PORT and a token (isonomia token create on a member)")
	}
	if err := awaitContainerRuntimeTest(ctx, cfg); err != nil {
		return nil, err
	}
	if cfg.Bootstrap {
		return bootstrap(cfg, id, address)
	}
	return join(ctx, cfg, id, address)
}

// bootstrap makes a CA and the first node's certificate, and stores them with the Init command for the log.
func bootstrap(cfg Config, id *mesh.Identity, address *nodeAddressWatcher) (*trust.Cluster, error) {
	raw := make([]byte, 16+32)
	_, _ = rand.Read(raw) // never fails (crypto/rand)
	cluster := hex.EncodeToString(raw[:16])
	ca, sealed, err := trust.NewAuthority(cluster, map[string][]byte{id.ID: id.SealPub})
	if err != nil {
		return nil, err
	}
	leaf, err := ca.SignManager(id.Public(), time.Now(), cfg.CertLife)
	if err != nil {
		return nil, err
	}
	now := time.Now().UTC()
	n := selfNode(cfg, id, address.currentHosts(), nil)
	n.Server, n.Epoch, n.Admitted = true, 1, now
	storeKey := make([]byte, 32)
	_, _ = rand.Read(storeKey) // never fails (crypto/rand)
	text, recovery, err := trust.NewRecovery(ca)
	if err == nil {
		recovery.Node = id.ID
		err = durable.WriteFile(paths(cfg.Dir).recoveryKey(), text, 0o600)
	}
	if err != nil {
		return nil, fmt.Errorf("make the recovery key: %w", err)
	}
	init := initPart{state.Init{Node: n, Cluster: state.Cluster{ID: cluster, Rootless: os.Geteuid() != 0, Created: now, CA: ca.Cert.Raw, Epoch: rebuild.FirstEpoch, StoreKey: storeKey,
		Sealed: sealed, LeafLife: cfg.CertLife, Recovery: recovery}}}
	b, err := cbor.Marshal(init)
	if err != nil {
		return nil, fmt.Errorf("encode init: %w", err)
	}
	return trust.Write(paths(cfg.Dir).cluster(), trust.File{Version: 1, ID: cluster, Name: cfg.Name, CA: ca.Cert.Raw, Leaf: leaf,
		GossipKeys: [][]byte{raw[16:]}, Init: b, Created: now})
}

// selfNode returns this node's record for State. announced are the attributes that it announced last.
func selfNode(cfg Config, id *mesh.Identity, at announceAndListenHosts, announced map[string]string) state.Node {
	n := state.Node{ID: id.ID, Name: cfg.Name, Server: os.Geteuid() == 0, Key: id.Public(), SealKey: id.SealPub, Attributes: facts.Of(cfg.Dir, cfg.Attributes, announced, cfg.allowedNow()),
		Host: at.announce, Version: Version, StateMax: state.StateVersion}
	if announced == nil && canRedirectConnections() {
		n.Attributes[state.AttrNetwork] = "yes"
	}
	if runtime := workingContainerRuntime(cfg, announced); runtime != "" {
		n.Attributes[state.AttrRuntime] = runtime
	}
	if at.listen != at.announce {
		n.Attributes[state.AttrListen] = at.listen
	}
	if cfg.HTTPS.Listen != "" {
		n.Attributes[access.AttrHTTPS] = cfg.HTTPS.Address(n.Host)
	}
	return n
}

// joinRequest is sent by a machine that wants to join, after it has checked the cluster's fingerprint.
type joinRequest struct {
	Token  string     `cbor:"1,keyasint"`
	Secret []byte     `cbor:"2,keyasint"` // nil if there is a proof
	Node   state.Node `cbor:"3,keyasint"`
	Proof  []byte     `cbor:"4,keyasint,omitempty"` // see state.Admit
	Person string     `cbor:"5,keyasint,omitempty"` // the person who wants to log in; "" = a machine wants to join. The answer is an api.Entrance
}

// joinReply has all that a machine needs to be a member.
type joinReply struct {
	Cluster    string   `cbor:"1,keyasint"`
	CA         []byte   `cbor:"2,keyasint"`
	Leaf       []byte   `cbor:"3,keyasint"`
	GossipKeys [][]byte `cbor:"4,keyasint"`
	Peers      []string `cbor:"5,keyasint"` // host:port of members
}

// join asks the given members in turn until one admits this machine. A refusal ends it; an address that does not
// answer, or a cluster without quorum, is tried again.
func join(ctx context.Context, cfg Config, id *mesh.Identity, address *nodeAddressWatcher) (*trust.Cluster, error) {
	tok, err := mesh.ParseToken(cfg.Token)
	if cfg.Token == "" {
		return nil, errors.New("--join needs a token: run 'isonomia token create' on a member and pass it with --token-file or ISONOMIA_TOKEN")
	}
	if err != nil {
		return nil, fmt.Errorf("token: %w", err)
	}
	wait := 250 * time.Millisecond
	for {
		if err := address.rescanInterfaces(false); err != nil { // the network may have come up meanwhile
			return nil, err
		}
		req, err := encodeJoin(tok, selfNode(cfg, id, address.currentHosts(), nil))
		if err != nil {
			return nil, fmt.Errorf("encode join request: %w", err)
		}
		for _, addr := range cfg.Join {
			rep, err := joinOne(ctx, addr, id, tok.CAFingerprint, req)
			if err == nil {
				peers := append(cfg.Join[:len(cfg.Join):len(cfg.Join)], rep.Peers...)
				return trust.Write(paths(cfg.Dir).cluster(), trust.File{Version: 1, ID: rep.Cluster, Name: cfg.Name, CA: rep.CA, Leaf: rep.Leaf,
					GossipKeys: rep.GossipKeys, Join: peers, Roles: !tok.Sent, Created: time.Now().UTC()})
			}
			if final := cmp.Or(refusal(err), ctx.Err()); final != nil {
				return nil, final
			}
			cfg.Log.Warn("cannot join the cluster yet; will try again", "address", addr, "in", wait, "reason", err.Error(),
				"hint", cmp.Or(mesh.Hint(err), "See isonomia members and the agent's log on that node."))
		}
		select {
		case <-ctx.Done():
			return nil, ctx.Err()
		case <-time.After(wait):
			wait = min(2*wait, 5*time.Second)
		}
	}
}

func encodeJoin(tok mesh.Token, self state.Node) ([]byte, error) {
	ask := joinRequest{Token: tok.ID, Secret: tok.Secret, Node: self}
	if !tok.Sent {
		ask.Secret, ask.Proof = nil, ed25519.Sign(tok.Key(), state.Admit{Token: tok.ID, Node: self}.Text())
	}
	return cbor.Marshal(ask)
}

func joinOne(ctx context.Context, addr string, id *mesh.Identity, fingerprint string, req []byte) (joinReply, error) {
	ctx, cancel := context.WithTimeout(ctx, 20*time.Second)
	defer cancel()
	b, err := mesh.Join(ctx, addr, id, fingerprint, req)
	if err != nil {
		return joinReply{}, err
	}
	var rep joinReply
	if err := cbor.Unmarshal(b, &rep); err != nil {
		return joinReply{}, fmt.Errorf("decode the answer of %s: %w", addr, err)
	}
	if err := trust.Introduces(rep.CA, fingerprint, rep.Leaf, id); err != nil {
		return joinReply{}, fmt.Errorf("the answer of %s: %w", addr, err)
	}
	return rep, nil
}

// refusal returns the final error of a failed join, or nil if the join should be retried.
func refusal(err error) error {
	var r *mesh.Refused
	switch {
	case errors.As(err, &r) && !r.Retry:
		return fmt.Errorf("not admitted: %s", r.Message)
	case errors.Is(err, mesh.ErrWrongCluster):
		return fmt.Errorf("this node did not join, and did not send its token: the node at the join address %w (its CA differs from the CA in the token)", err)
	}
	return nil
}

// admit answers a join request on behalf of the cluster: it forwards the request to the leader, which proposes it and
// signs.
func (n *Node) admit(ctx context.Context, key ed25519.PublicKey, request []byte) ([]byte, error) {
	var req joinRequest
	if err := cbor.Unmarshal(request, &req); err != nil {
		return nil, &mesh.Refused{Code: "invalid", Message: "the request is malformed"}
	}
	if !n.admits.Load() || n.known().IsOutdated() {
		return nil, &mesh.Refused{Code: "no_quorum", Message: "this node is still starting", Retry: true}
	}
	if req.Person != "" {
		return n.enrol(ctx, key, req)
	}
	if !key.Equal(ed25519.PublicKey(req.Node.Key)) {
		return nil, &mesh.Refused{Code: "invalid", Message: "the key in the request differs from the key of the connection"}
	}
	ask := state.Admit{Token: req.Token, Secret: server.HashSecret(req.Secret), Node: req.Node, Now: time.Now().UTC(), Proof: req.Proof}
	s, err := n.fsm.State(), error(nil)
	if err := access.Vet(s, "", ask); err != nil {
		return nil, &mesh.Refused{Code: "invalid", Message: err.Error()}
	}
	if state.CheckAdmit(s, ask).Code != state.OK {
		s, err = n.fsm.Read(ctx) // the token may be newer than this node's State
	}
	if err == nil {
		if err := state.CheckAdmit(s, ask).Err(); err != nil {
			return nil, &mesh.Refused{Code: string(state.CheckAdmit(s, ask).Code), Message: err.Error()}
		}
	}
	res, err := n.fsm.Propose(ctx, ask)
	if err != nil {
		return nil, &mesh.Refused{Code: "no_quorum", Message: "the cluster has no leader at the moment: " + err.Error(), Retry: true}
	}
	if err := res[0].Err(); err != nil {
		return nil, &mesh.Refused{Code: string(res[0].Code), Message: err.Error()}
	}
	leaf, err := n.upkeep.Sign(ctx, key)
	if err != nil {
		return nil, &mesh.Refused{Code: "no_signer", Message: err.Error(), Retry: true}
	}
	f := n.trust.Get()
	rep := joinReply{Cluster: f.ID, CA: n.fsm.State().Cluster.CA, Leaf: leaf, GossipKeys: n.mesh.GossipKeys()}
	for _, m := range n.mesh.Members() {
		rep.Peers = append(rep.Peers, m.Addr)
	}
	n.emit(api.Event{Kind: "join", Message: fmt.Sprintf("node %s was admitted (%.8s)", req.Node.Name, req.Node.ID)})
	return cbor.Marshal(rep)
}

func makeDirs(dir string) error {
	for _, d := range []string{"", "packages", "state", "run", "logs", "build", "raft", "store", "stage", "modules"} {
		mode := os.FileMode(0o755) // services of other users pass through; what is private is 0700 below
		if d == "packages" {
			mode = 0o711 // and they cannot list the packages
		}
		if d == "raft" || d == "store" || d == "stage" || d == "modules" {
			mode = 0o700
		}
		if err := os.MkdirAll(paths(dir).join(d), mode); err != nil {
			return fmt.Errorf("make data directory: %w", err)
		}
	}
	return os.Chmod(paths(dir).packages(), 0o711) // an earlier release let everybody look
}
