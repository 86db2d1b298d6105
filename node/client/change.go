package client

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/isonomia-mesh/isonomia/node/api"
)

const (
	// defaultReplanAttempts is enough to deploy 16 new systems at once: they all plan the same free ports, and only one wins each round.
	defaultReplanAttempts = 15
	// minProposalTimeout is the lower bound for Change.ProposalTimeout.
	minProposalTimeout = time.Minute
)

var errProposalTimeout = errors.New("timeout")

// Change is a requested change to a system. Client.Prepare and Client.Upload return a Change for a deploy; for other kinds, such as a
// rollback, fill in Request.
type Change struct {
	Request  api.PlanRequest
	Why      string   // a reason to record in the system's history
	Warnings []string // added to the warnings of each plan
	Notes    []string // added to the notes of each plan
	// Secrets are set once the plan is approved, unless they already have these values. Client.Plan sets none. A failed deploy reverts them.
	Secrets map[string]string
	// Replace allows a deploy to stop the unrelated running services that api.Plan.Strangers lists.
	Replace bool
	// UpdatesProject means that Request.Project may differ from the project stored in the cluster. If it does, it is sent even if the plan is empty.
	UpdatesProject bool
	// DeleteState makes an undeploy delete the services' data once they have stopped.
	DeleteState bool
	// DeleteOnly limits DeleteState to these services, which may include some that were undeployed earlier.
	DeleteOnly []string
	// KeepsSystem is passed on to the api.GCRequest that deletes the data.
	KeepsSystem bool
	// Review, if set, is called with a plan before Approve and before DeployOptions.Confirm is asked about it. It returns an error to reject the plan.
	Review func(api.Plan) error
	// Approve, if set, is called with each non-empty plan, and returns an error to reject it. Only an approved plan is applied. It may set Replace.
	Approve func(api.Plan) error
	// Replans is how many times to plan again if somebody else deploys in the meantime. 0 means 15, and a negative value means never.
	Replans int
	// ProposalTimeout limits the time from approval until the cluster accepts the change, during which nodes copy packages. Values under a minute
	// count as a minute; 0 means no limit.
	ProposalTimeout time.Duration
	// WaitTimeout limits the wait for other deployments of the system; 0 means no limit.
	WaitTimeout time.Duration
	// Stamp says when the command began: see Client.Stamp. Prepare sets it; if it is zero, the command begins with Submit.
	Stamp api.Stamp
	// Merge prepares the change again, when the deployment in Request.MergedWith has been replaced. Without it, Submit then fails.
	Merge func(context.Context) error

	// ReplacesData is set by Prepare to the volumes whose retained data an import will overwrite. Without Approve, such a change is refused.
	ReplacesData []string
	// Edits is set by Prepare.
	Edits EditedFiles

	prepared *preparation // nil unless the change comes from Prepare
}

func (ch *Change) stampedRequest() api.PlanRequest {
	req := ch.Request
	req.Stamp = cmp.Or(req.Stamp, ch.Stamp)
	return req
}

// notesFor returns the notes that the client adds to a plan. Those of the translation are left out if nothing changes.
func (ch *Change) notesFor(plan api.Plan) []string {
	if plan.Empty || ch.prepared == nil || ch.prepared.model.Compose == nil {
		return ch.Notes
	}
	return slices.Concat(ch.Notes, ch.prepared.model.Compose.Notes())
}

// approve gets all the consent that a plan needs.
func (ch *Change) approve(ctx context.Context, plan api.Plan) (err error) {
	if ch.Review != nil {
		err = ch.Review(plan)
	}
	if err == nil && ch.prepared != nil {
		err = ch.prepared.confirmJoinedNetworks()
	}
	switch {
	case err != nil:
	case ch.Approve != nil:
		err = ch.Approve(plan)
	case len(ch.ReplacesData) > 0:
		err = usagef("set Change.Approve to accept that", "nothing was changed: the import replaces the data of %s", strings.Join(ch.ReplacesData, ", "))
	}
	return err
}

// Deployment is a change that the cluster has accepted. To watch one that was made elsewhere, fill in DeployReply.
type Deployment struct {
	api.DeployReply
	Kind string
	// Plan is the plan that was approved.
	Plan api.Plan
	// Finished is true if nothing changed and no deployment is in progress, so there is nothing to watch.
	Finished bool
	// Services, if set, are the only services that Watch waits for. Submit sets them for a restart, stop, start, scale or run.
	Services []string
	// Until, if set, ends Watch at the first event for which it returns true. That is useful because the cluster retries a stuck change forever.
	Until func(api.WatchEvent) bool
	// NodePatience, if not 0, ends Watch with an error once the change has for this long needed nothing but nodes that are down.
	NodePatience time.Duration
	// Waited is for how long Submit waited for other deployments.
	Waited time.Duration
	// UpdatesProject is true if the change replaced the Compose project stored in the cluster with a different one.
	UpdatesProject bool

	prepared         *preparation
	only             []string      // the services that a deploy is about; empty means all
	last             api.Status    // the last that Watch saw
	deletes          *api.Deletion // the data that an undeploy deletes
	proposal         string
	importsHostPaths bool
	output           *api.LogCursor // how much of a job's output has been passed on
}

// Plan returns what a change would do.
func (c *Client) Plan(ctx context.Context, ch *Change) (api.Plan, error) {
	plan, _, err := c.planWithSecrets(ctx, ch)
	return plan, err
}

// Apply makes a change and waits for its result, by calling Submit, Watch and Finish. Once the change was accepted, the reply is valid even with an
// error.
func (c *Client) Apply(ctx context.Context, ch *Change) (api.DeployReply, error) {
	d, err := c.Submit(ctx, ch)
	if err != nil {
		return api.DeployReply{}, err
	}
	if !d.Finished {
		_, err = c.Watch(ctx, d)
	}
	if err == nil {
		_, err = c.Finish(ctx, d)
	}
	return d.DeployReply, err
}

// Submit plans a change, asks for approval, and returns once the cluster has accepted it. The change is made only once, even if a lost reply causes
// it to be sent again.
func (c *Client) Submit(ctx context.Context, ch *Change) (*Deployment, error) {
	d := &Deployment{Kind: cmp.Or(ch.Request.Kind, api.KindDeploy)}
	if ch.Stamp == (api.Stamp{}) && slices.Contains([]string{api.KindDeploy, api.KindUndeploy, api.KindRollback}, d.Kind) {
		ch.Stamp = c.Stamp(ctx)
	}
	err := c.prepareDataDeletion(ctx, ch, d)
	if err == nil {
		err = c.proposeChange(ctx, ch, d)
	}
	if err != nil {
		return nil, err
	}
	d.System, d.only = cmp.Or(d.System, ch.Request.System), ch.Request.Only
	if d.prepared = ch.prepared; d.prepared != nil {
		d.prepared.forgetPulledImages()
		if d.Plan.KeepsRunning {
			d.Until = newPartialStartCheck(dependentsByService(d.prepared.model.Config))
		}
	}
	switch d.Kind {
	case api.KindScale, api.KindRun:
		d.Services = ch.Request.Services
	case api.KindRestart, api.KindStart, api.KindStop:
		if len(ch.Request.Packages) == 0 { // with edits it is a deployment, which may be rolled back
			d.Services = slices.Concat(ch.Request.Services, ch.Others(d.Plan))
		}
	}
	d.Finished = d.Unchanged && (d.Intent == 0 || d.deletes == nil && (d.Plan.Settled != nil || !c.isDeploying(ctx, d.System)))
	return d, nil
}

// Others returns the services that a plan changes although the request does not name them, such as the dependents that a
// stop also stops.
func (ch *Change) Others(plan api.Plan) (names []string) {
	for _, step := range plan.Changes {
		if !slices.Contains(ch.Request.Services, step.Service) {
			names = append(names, step.Service)
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

func (c *Client) isDeploying(ctx context.Context, system string) bool {
	status, err := c.API.Status(ctx, system, false)
	return err == nil && !status.Settled && status.Outcome == api.OutcomeRunning
}

// prepareDataDeletion records in d the services whose data must be deleted, if the change has DeleteState.
func (c *Client) prepareDataDeletion(ctx context.Context, ch *Change, d *Deployment) error {
	if !ch.DeleteState {
		return nil
	}
	if d.Kind != api.KindUndeploy {
		return &api.Error{Code: api.CodeUsage, Message: "only an undeploy can delete data, not a " + d.Kind}
	}
	d.deletes = &api.Deletion{Services: ch.Request.Services, KeepsSystem: ch.KeepsSystem}
	if len(ch.DeleteOnly) > 0 {
		d.deletes.Services = ch.DeleteOnly
	}
	if len(d.deletes.Services) > 0 {
		return nil
	}
	status, err := c.API.Status(ctx, cmp.Or(ch.Request.System, api.DefaultSystem), false)
	for _, svc := range status.Services {
		d.deletes.Services = append(d.deletes.Services, svc.Name)
	}
	if len(d.deletes.Services) == 0 {
		d.deletes = nil
	}
	return err
}

// proposeChange waits for its turn, plans the change, gets approval and sends it. It starts over whenever somebody else has deployed meanwhile.
func (c *Client) proposeChange(ctx context.Context, ch *Change, d *Deployment) error {
	place := &queuePlace{Client: c, limit: ch.WaitTimeout, request: api.TurnRequest{System: ch.Request.System, Kind: d.Kind, Ticket: newProposalID()}}
	defer place.leave(ctx)
	plans := &planApprover{Client: c, change: ch, place: place}
	for attempt := 0; ; attempt++ {
		err := c.planAndSend(ctx, plans, d)
		d.Waited = place.waited
		code := api.CodeOf(err)
		switch mayMerge := code == api.CodeOutdated && ch.Merge != nil; {
		case code != api.CodeStale && !mayMerge:
			return err
		case attempt >= cmp.Or(ch.Replans, defaultReplanAttempts):
			return amendError(err, "", "other users keep deploying this system, or reserving its ports for other systems; check isonomia history and try again")
		case plans.withSecrets == nil:
			c.showNote("Somebody else deployed in the meantime. Planning again.")
		}
		if code == api.CodeOutdated {
			if err := c.mergeAtTurn(ctx, place, ch, d); err != nil {
				return err
			}
		}
	}
}

// mergeAtTurn waits before it merges, because a running deployment may yet be rolled back.
func (c *Client) mergeAtTurn(ctx context.Context, place *queuePlace, ch *Change, d *Deployment) error {
	if _, err := place.awaitTurn(ctx); err != nil {
		return err
	}
	if err := ch.Merge(ctx); err != nil {
		return err
	}
	d.deletes = nil // the merged change may delete other data, or none
	return c.prepareDataDeletion(ctx, ch, d)
}

func (c *Client) planAndSend(ctx context.Context, plans *planApprover, d *Deployment) (err error) {
	if d.Plan, err = plans.nextApprovedPlan(ctx); err != nil {
		return err
	}
	ch := plans.change
	if p := ch.prepared; p != nil && len(p.copied) > 0 {
		if err := p.fillCopy(ctx); err != nil {
			return err
		}
		plans.isNextApproved = true
		if d.Plan, err = plans.nextApprovedPlan(ctx); err != nil {
			return err
		}
	}
	d.UpdatesProject = plans.updatesProject
	if d.Plan.Settled != nil && !d.UpdatesProject && ch.Request.TTL == nil {
		d.DeployReply, d.deletes = *d.Plan.Settled, nil
		return plans.place.reportUnchanged(ctx, ch.stampedRequest(), d.Plan)
	}
	if d.Kind == api.KindRun && len(ch.Request.Services) > 0 {
		d.output = c.LogEnds(ctx, api.LogQuery{System: ch.Request.System, Service: ch.Request.Services[0]})
	}
	d.proposal = newProposalID()
	req := api.DeployRequest{PlanRequest: ch.stampedRequest(), Proposal: d.proposal, Base: d.Plan.Base, Digest: d.Plan.Digest, Why: ch.Why,
		Replace: ch.Replace, Secrets: plans.requestSecrets, Ticket: plans.place.request.Ticket, Deletes: d.deletes}
	if p := ch.prepared; p != nil && len(p.hostPathImports) > 0 {
		req.HostPaths, d.importsHostPaths = p.hostPathImports, true
		c.showNote("Stopping the services that write to the host paths, and copying the files. The cluster goes on without this command; isonomia abort ends it.")
	}
	return c.sendPlan(ctx, ch, d, req)
}

// sendPlan proposes a plan. If the reply is lost, it resends the proposal with the same id.
func (c *Client) sendPlan(ctx context.Context, ch *Change, d *Deployment, req api.DeployRequest) error {
	again := c.newBackoff(lostReplyTimeout)
	if ch.ProposalTimeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeoutCause(ctx, max(ch.ProposalTimeout, minProposalTimeout), errProposalTimeout)
		defer cancel()
	}
	timedOut := func() bool { return errors.Is(context.Cause(ctx), errProposalTimeout) }
	waiting := sync.OnceFunc(func() {
		c.showNote("The cluster's nodes changed during the upload; waiting until the plan is valid for them again.")
	})
	for copied := ""; ; {
		stop := c.reportTransfers(ctx, req.System)
		var err error
		d.DeployReply, err = c.API.Deploy(ctx, req)
		if last := stop(); last != "" && last != copied { // copying the packages has made progress, and the next attempt will resume it
			copied, again = last, c.newBackoff(resumeTransferTimeout)
		}
		switch {
		case err != nil && timedOut():
			return proposalTimeoutError(copied)
		case copied != "" && api.CodeOf(err) == api.CodeInvalidModel && again.wait(ctx): // the plan was valid before the packages were copied, so the nodes have changed since
			waiting()
		case !isTransient(err):
			return err
		case !again.wait(ctx) && !timedOut():
			return cmp.Or(ctx.Err(), lostReplyError(err))
		}
	}
}

// proposalTimeoutError returns the error for a proposal that timed out. copied describes the last progress in copying packages, if any.
func proposalTimeoutError(copied string) error {
	if copied == "" {
		return lostReplyError(&api.Error{Code: api.CodeUnreachable, Message: "the node did not answer within --timeout"})
	}
	return &api.Error{Code: api.CodeUnreachable, Message: "--timeout has passed while " + copied, Hint: "run the command again: it continues where it stopped"}
}

func lostReplyError(err error) error {
	return amendError(err, "; it is not known whether the change was accepted", "look at isonomia history, with --node on another node if need be")
}

// newProposalID returns a random 128-bit ID, which makes a proposal idempotent.
func newProposalID() string {
	var id [16]byte
	_, _ = rand.Read(id[:]) // crypto/rand.Read never fails
	return hex.EncodeToString(id[:])
}

// Abort aborts a system's running deployment, and returns it. Watch then waits until the previous generation runs again, and returns api.CodeAborted.
// An import of host paths that has not reached its deployment ends at once, and the Deployment is Finished.
func (c *Client) Abort(ctx context.Context, system string) (*Deployment, error) {
	system = cmp.Or(system, api.DefaultSystem)
	entries, err := c.API.History(ctx, system, true)
	if err != nil {
		return nil, err
	}
	status, _ := c.API.Status(ctx, system, true) // without it, a running deployment can still be aborted
	entries = slices.DeleteFunc(entries, func(e api.HistoryEntry) bool { return e.Outcome != api.OutcomeRunning })
	if len(entries) == 0 && !status.Importing {
		return nil, &api.Error{Code: api.CodeConflict, Where: system, Message: "no deployment of system " + system + " is under way",
			Hint: "to undo a finished deployment, use isonomia rollback"}
	}
	if err := c.API.Abort(ctx, api.AbortRequest{System: system, Proposal: newProposalID()}); err != nil {
		return nil, err
	}
	if status.Importing {
		return &Deployment{System: system, Generation: status.Generation, Kind: api.KindDeploy, Finished: true}, c.awaitEndOfTask(ctx, system)
	}
	newest := slices.MaxFunc(entries, func(a, b api.HistoryEntry) int { return cmp.Compare(a.Generation, b.Generation) })
	return &Deployment{System: system, Generation: newest.Generation, Intent: newest.Intent, Kind: api.KindDeploy}, nil
}
