// Package change plans and carries out the changes that users request: deployments, restores, promotions, and the drain and removal of nodes.
//
// Plans are pure functions of State (plan.go). Deployer, Restorer and Nodes add what only the nodes know, and write to the log. They refuse nobody
// for lack of a right: package server does that.
package change

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/locks"
	"github.com/isonomia-mesh/isonomia/mesh"
	"github.com/isonomia-mesh/isonomia/model/health"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/plan/diff"
	"github.com/isonomia-mesh/isonomia/model/plan/external"
	"github.com/isonomia-mesh/isonomia/model/plan/inventory"
	"github.com/isonomia-mesh/isonomia/model/query"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/agent"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/cluster"
	"github.com/isonomia-mesh/isonomia/node/data/content"
	"github.com/isonomia-mesh/isonomia/node/net/network"
	"github.com/isonomia-mesh/isonomia/node/rpc"
	"github.com/isonomia-mesh/isonomia/node/security/access"
	"github.com/isonomia-mesh/isonomia/node/security/secrets"
	"github.com/isonomia-mesh/isonomia/node/server/fresh"
	"github.com/isonomia-mesh/isonomia/node/view"
	"github.com/isonomia-mesh/isonomia/raftfsm/codec"
)

// Deployer plans, deploys and aborts the changes of systems.
type Deployer struct {
	Cluster   *cluster.Client
	Agent     *agent.Agent
	Content   *content.Store
	Vault     *secrets.Vault
	Network   *network.Network
	Dir       string // the data directory
	Emit      func(api.Event)
	LookAgain func(context.Context) error // returns when this node has examined its machine anew, and announced any change

	proposed sync.Map // the keys are *api.PlanRequest: those of Deploy under way
	queues   deployQueues
	copying  sync.Map // by system: a function that returns the api.Transfer of the import that this node carries out

	stamps    atomic.Uint64 // how many this agent has given out
	composing locks.ByName  // by system: held from the reading of State until the request is in the log
}

// Authorizer refuses a plan if the caller may not let a system use these resources of other systems or of the machine.
type Authorizer func(ctx context.Context, s *state.State, p *diff.Plan, uses []external.NewUse) error

// Plan composes the requested change on the newest State.
func (n *Deployer) Plan(ctx context.Context, req api.PlanRequest, authorize Authorizer) (api.Plan, error) {
	brief, cancel := context.WithTimeout(ctx, 10*time.Second+n.Cluster.Raft.Slack())
	defer cancel()
	s, err := n.readForPlan(brief)
	if err != nil {
		return api.Plan{}, err
	}
	s = withNewSecrets(s, cluster.SystemOf(req.System), req.NewSecrets)
	schemas, sql, err := n.readSQLPackages(ctx, s, req)
	if err != nil {
		return api.Plan{}, err
	}
	u, err := planChange(s, req, schemas)
	byWorker := access.Node(brief) != "" && s.Nodes.At(access.Node(brief)).Role() == state.RoleWorker
	nodesUnfit := errors.As(err, new(modelPlacementError)) || len(inventory.StrandedServices(s, u.equipment)) > 0
	if nodesUnfit && !byWorker { // somebody may just have installed what was missing, or freed a disk
		n.refreshAllNodeFacts(brief, s)
		if newer, readErr := n.readForPlan(brief); readErr == nil && !haveSameNodeFacts(s, newer) {
			s = withNewSecrets(newer, cluster.SystemOf(req.System), req.NewSecrets)
			u, err = planChange(s, req, schemas)
		}
	}
	if err == nil {
		err = checkNotOvertaken(s, req, u, len(req.NewSecrets) > 0)
	}
	if err == nil && req.Kind == state.KindRollback {
		err = n.checkPackagesNotEvicted(brief, s, &u)
	}
	if err == nil {
		err = n.checkPlan(ctx, s, req, &u, authorize)
	}
	if err != nil {
		return api.Plan{}, err
	}
	n.checkWhichReplacedHaveFiles(brief, s, &u.plan)
	for _, stranded := range inventory.StrandedServices(s, u.equipment) {
		u.plan.Warnings = append(u.plan.Warnings, stranded.Warning())
	}
	u.plan.Warnings = slices.Concat(u.plan.Warnings, health.Unstoppable(s, u.plan), health.AbandonedWays(s, u.plan), n.occupiedPortWarnings(brief, s, u.plan))
	u.plan.Warnings = append(u.plan.Warnings, skippedMigrationWarnings(sql)...)
	voters := plan.VotersIn(s, n.Cluster.Voters())
	cost, disagreements := n.plannedFailureCost(brief, s, &u, voters)
	u.plan.Warnings = append(u.plan.Warnings, disagreements...)
	u.plan.Warnings = append(u.plan.Warnings, n.forecastSnapshots(ctx, s, &u)...)
	u.plan.Warnings = append(u.plan.Warnings, n.hostPathRestoreWarnings(ctx, s, u.plan.System, u.plan.Returns)...)
	n.describeNewHostPaths(ctx, s, &u.plan, query.IsComposeProject(u.draft.Source))
	if len(req.NewSecrets) > 0 && takesSecrets(req) {
		u.same = false // a secret that only an ingress uses gets a generation too, so that a rollback can undo it
		u.changesSecrets = true
	}
	out := apiPlan(s, u)
	if !u.terms.Preview.IsTemporary() {
		out.FailureCost, out.SameFailureCost = cost, keepsFailureCost(s, u, cost, voters)
	}
	if out.SQL = sql; req.Kind == state.KindRollback {
		out.SQL = n.sqlPlansForRollback(brief, s, u)
	}
	out.TakesSecrets = len(req.NewSecrets) > 0 && takesSecrets(req)
	if len(req.Explain) > 0 {
		err = explain(s, req, u, &out)
	}
	view.PreparePlan(&out, view.Reader(s, out.System, u.draft.Source)) // for the explanations
	return out, err
}

// readForPlan returns a State as new as the leader's, in which agents that have just started are back.
func (n *Deployer) readForPlan(ctx context.Context) (*state.State, error) {
	return fresh.Read(ctx, n.Cluster.Raft, func(node string) bool {
		there := n.Cluster.Mesh.Status(node)
		return there == mesh.StatusAlive || there == mesh.StatusSuspect
	})
}

// withNewSecrets returns s as it would be if each of these secrets had one more version.
func withNewSecrets(s *state.State, system string, names []string) *state.State {
	if len(names) == 0 {
		return s
	}
	next := *s
	for _, name := range names[:min(len(names), state.MaxSecrets)] {
		key := state.SecretKey(system, name)
		have := s.Secrets.At(key)
		versions := append(slices.Clone(have.Versions), state.SecretVersion{Number: have.NextNumber()})
		next.Secrets = next.Secrets.Set(key, state.Secret{System: system, Name: name, Versions: versions})
	}
	return &next
}

// Deploy makes sure that the packages are on more than one node, then asks the leader to compose and store the
// generation.
func (n *Deployer) Deploy(ctx context.Context, req api.DeployRequest, authorize Authorizer) (api.DeployReply, error) {
	if req.Proposal == "" || len(req.Proposal) > 64 {
		return api.DeployReply{}, &api.Error{Code: api.CodeUsage, Message: "the request needs a proposal id of 1 to 64 characters"}
	}
	if kind := cmp.Or(req.Kind, state.KindDeploy); req.Deletes != nil && kind != state.KindUndeploy || len(req.HostPaths) > 0 && kind != state.KindDeploy {
		return api.DeployReply{}, &api.Error{Code: api.CodeUsage, Message: "only an undeploy can delete data, and only a deploy can import host paths"}
	}
	n.proposed.Store(&req.PlanRequest, nil)
	defer n.proposed.Delete(&req.PlanRequest)
	if err := n.Content.ReplicateFor(ctx, cluster.SystemOf(req.System), slices.Collect(maps.Values(req.Packages))); err != nil {
		return api.DeployReply{}, err
	}
	req.By = access.Asker(ctx, req.By)
	schemas, err := n.schemasToDeploy(ctx, req)
	if err == nil {
		err = n.recheckPlanAtDeploy(ctx, req, schemas, authorize)
	}
	if err != nil {
		return api.DeployReply{}, err
	}
	rep, err := n.submit(ctx, Submission{DeployRequest: req, Schemas: schemas, Origin: n.Cluster.Self})
	if err == nil && len(req.HostPaths) > 0 && rep.Generation == 0 {
		rep, err = n.awaitDeploymentOfImport(ctx, cluster.SystemOf(req.System), req.Proposal, rep.Index)
	}
	if err == nil {
		n.Cluster.AwaitIndex(ctx, rep.Index)
	}
	return rep, err
}

// Submission is a deploy request on its way to the leader.
type Submission struct {
	api.DeployRequest
	Origin string `json:"origin"` // node id that has the packages
	// Schemas are those of the packages that have migrations, by service: the leader may not have the packages.
	Schemas map[string]state.Schema `json:"schemas,omitempty"`
	// Useless is the key of a failing instance that its node wants replaced. No person saw a plan for that.
	Useless string `json:"useless,omitempty"`

	isOfTask bool // it is a step of an accepted command, so it has had its turn and its approval
	// Continues is api.RestoreRequest.Continues.
	Continues bool `json:"continues,omitempty"`
}

// planRequest composes the request on a State.
func planRequest(s *state.State, o Submission) (change, error) {
	if o.Useless != "" {
		return planReplacement(s, o.Useless)
	}
	return planWithSecrets(s, o.DeployRequest, o.Schemas)
}

// submit has the leader compose and store a generation.
func (n *Deployer) submit(ctx context.Context, req Submission) (api.DeployReply, error) {
	if req.Ticket == "" && req.Useless == "" {
		n.awaitRunningChange(ctx, req.DeployRequest)
	}
	call := callCompose
	call.Timeout += timeToCompose(req)
	call.FirstTry += timeToCompose(req)
	return rpc.OnLeader(ctx, call, n.Cluster.All, req, func(ctx context.Context, req Submission) (api.DeployReply, error) {
		rep, err := n.ComposeHere(ctx, req)
		if errors.As(err, new(*state.ResultError)) { // State changed meanwhile: the next try succeeds, or says what came between
			rep, err = n.ComposeHere(ctx, req)
		}
		if err != nil {
			return rep, cluster.AsError(err)
		}
		return rep, nil
	})
}

// timeToCompose returns how much longer a leader may take because the model is large.
func timeToCompose(req Submission) time.Duration {
	const perByte, most = 20 * time.Microsecond, 35 * time.Second // a client waits for a minute
	return min(time.Duration(modelSizeBytes(req.Files))*perByte, most)
}

// ComposeHere composes again on the leader's State and stores the generation. It refuses if the result is not the plan
// that the operator saw.
func (n *Deployer) ComposeHere(ctx context.Context, req Submission) (api.DeployReply, error) {
	system := cluster.SystemOf(req.System)
	defer n.composing.Lock(system)()
	at := time.Now().UTC() // before State is read: reconcile.Decide concludes from it which nodes the generation was composed for
	s, err := n.Cluster.Raft.Read(ctx)
	if err != nil {
		return api.DeployReply{}, err
	}
	if p, done := s.Proposals.Get(req.Proposal); done {
		return api.DeployReply{System: system, Generation: p.Result.Generation, Intent: p.Result.Intent, Index: p.Index}, nil
	}
	if s.Tasks.At(system).ID == req.Proposal && len(req.HostPaths) > 0 { // a retry
		return api.DeployReply{System: system, Index: s.Index}, nil
	}
	if (req.Deletes != nil || len(req.HostPaths) > 0) && !s.IsUpgraded() {
		return api.DeployReply{}, UpgradeUnfinished(s)
	}
	u, err := planRequest(s, req)
	if err == nil {
		err = checkNotOvertaken(s, req.PlanRequest, u, len(req.Secrets) > 0 || req.Deletes != nil)
	}
	if err != nil {
		return api.DeployReply{}, err
	}
	var record []state.Command
	if req.Useless == "" {
		record = n.recordOfRequest(s, req.PlanRequest, u, req.By)
	}
	n.queues.admitted.RLock()
	defer n.queues.admitted.RUnlock()
	sys, first := s.Systems.At(system), n.queues.waitsFor(s, system, u.draft.Kind, req.Ticket, time.Now())
	if req.Continues {
		first = n.queues.busyWith(s, system, u.draft.Kind, time.Now())
	}
	switch {
	case u.same && req.Deletes != nil: // an earlier undeploy has removed the services, or is removing them
		return api.DeployReply{System: system, Generation: sys.Generation, Intent: sys.Intent, Unchanged: true},
			cmp.Or(n.proposeRecord(ctx, record), n.beginTask(ctx, system, deletionTask(req, sys.Intent)))
	case u.same:
		return api.DeployReply{System: system, Generation: sys.Generation, Intent: sys.Intent, Unchanged: true},
			cmp.Or(n.proposeRecord(ctx, record), n.storePreviewTerms(ctx, u.terms), n.updateComposeProject(ctx, s, req, u.draft.Source))
	case len(u.strangers) > 0 && !req.Replace:
		return api.DeployReply{}, &api.Error{Code: api.CodeConflict, Where: system,
			Message: fmt.Sprintf("this deployment has nothing to do with what runs as system %s, and would stop these services: %s", system, strings.Join(u.strangers, ", ")),
			Hint:    "To run both, deploy under another name: --system NAME. To replace the running services, add --replace."}
	case req.Useless != "":
		req.By = state.ByCluster
	case req.isOfTask:
	case first != "":
		return api.DeployReply{}, &api.Error{Code: api.CodeStale, Where: system, Message: "this change has to wait for " + first, Hint: "Try again when that has finished; see isonomia status."}
	case req.Base != sys.Generation:
		return api.DeployReply{}, stale(s, system)
	case req.Digest != u.plan.Digest:
		return api.DeployReply{}, &api.Error{Code: api.CodeStale, Message: "the cluster changed since the plan was made", Hint: "Make a new plan, and review it."}
	}
	if len(req.HostPaths) > 0 {
		return n.acceptImport(ctx, s, system, req, record)
	}
	d := u.draft
	if req.Deletes != nil {
		d.Task = new(deletionTask(req, 0))
	}
	d.ID, d.By, d.Why, d.At, d.Origin = req.Proposal, req.By, cmp.Or(req.Why, d.Why), at, cmp.Or(d.Origin, req.Origin)
	if req.StopTimeout != nil {
		d.StopTimeout = max(time.Duration(*req.StopTimeout)*time.Second, time.Millisecond)
	}
	if d.Secrets, err = n.Vault.SealAll(s, system, req.By, req.Secrets); err != nil {
		return api.DeployReply{}, err
	}
	if u.model != nil && d.Kind == state.KindDeploy { // other changes copy the project of an earlier deployment
		if d.Source.Project, err = n.Vault.SealProject(s, system, req.Project); err != nil {
			return api.DeployReply{}, err
		}
	}
	if err := n.storePreviewTerms(ctx, u.terms); err != nil {
		return api.DeployReply{}, err
	}
	res, err := n.proposeAll(ctx, append(record, u.plan.Commands(d)...))
	if err != nil {
		return api.DeployReply{}, err
	}
	if res.Code == state.OK {
		n.Vault.Announce(d.Secrets...)
		shownKind := view.ShownKind(d.Kind, state.Intent{Restores: d.Restores, ForOneOff: d.ForOneOff})
		message := strings.TrimSuffix(fmt.Sprintf("generation %d, by %s: %s", res.Generation, d.By, d.Why), ": ")
		n.Emit(api.Event{Kind: shownKind, System: system, Services: diff.ServicesOf(u.plan.Changes), Message: message})
	}
	return api.DeployReply{System: system, Generation: res.Generation, Intent: res.Intent, Index: res.Index}, res.Err()
}

func stale(s *state.State, system string) error {
	g, _ := s.Generation(system, s.Systems.At(system).Generation)
	return &api.Error{Code: api.CodeStale, Message: fmt.Sprintf("generation %d was created after this plan was made (%s by %s)", g.Number, g.Kind, g.By), Hint: "Make a new plan, and review it."}
}

// proposeAll writes begin, parts and commit, in as few log entries as their size allows. It returns the result of
// commit.
func (n *Deployer) proposeAll(ctx context.Context, cmds []state.Command) (state.Result, error) {
	var last state.Result
	groups, err := codec.Group(cmds)
	if err != nil {
		return last, err
	}
	for _, group := range groups {
		res, err := n.Cluster.Raft.ProposeLocal(ctx, group...)
		if errors.Is(err, codec.ErrTooLarge) {
			return last, cluster.AsError(err)
		}
		if err != nil {
			return last, &api.Error{Code: api.CodeNoQuorum, Message: "the leader changed: " + err.Error()}
		}
		for _, r := range res {
			if r.Code != state.OK {
				return r, nil
			}
		}
		last = res[len(res)-1]
	}
	return last, nil
}

func (n *Deployer) Abort(ctx context.Context, req api.AbortRequest) (api.DeployReply, error) {
	ctx, cancel := context.WithTimeout(ctx, n.Cluster.Raft.CommitTimeout(10*time.Second))
	defer cancel()
	res, err := n.Cluster.Raft.Propose(ctx, state.Abort{Proposal: req.Proposal, System: cluster.SystemOf(req.System), By: access.Asker(ctx, req.By)})
	if err != nil {
		return api.DeployReply{}, err
	}
	return api.DeployReply{System: cluster.SystemOf(req.System), Generation: res[0].Generation, Intent: res[0].Intent}, res[0].Err()
}
