package client

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/isonomia-mesh/isonomia/node/api"
)

const (
	// defaultReplans lets 16 new systems be deployed at once. They all plan the same free ports, and one of them wins each round.
	defaultReplans = 15
	// minProposalTimeout is the time that a proposal has, however short Change.ProposalTimeout is.
	minProposalTimeout = time.Minute
)

var errProposalTimeout = errors.New("timeout")

// Change is something to do to a system. Client.Upload makes one that deploys a model; for other kinds, fill in Request.
type Change struct {
	Request  api.PlanRequest
	Why      string   // for the history
	Warnings []string // are added to each plan
	// Secrets are set once the plan is approved, unless they have these values already. Plan sets none. A deploy that fails takes them back.
	Secrets map[string]string
	// Replace lets a deploy stop api.Plan.Strangers.
	Replace bool
	// UpdatesProject says that Request.Project may differ from the stored one. If it does, it is sent even if the plan is empty.
	UpdatesProject bool
	// DeleteState has an undeploy delete the services' data once they have stopped.
	DeleteState bool
	// Approve, if set, sees each plan that is not empty, and refuses it with an error. Only the approved plan can be
	// applied. Approve may set Replace.
	Approve func(api.Plan) error
	// Replans is how often to plan again because somebody else deployed meanwhile. 0 means 15, negative never.
	Replans int
	// ProposalTimeout limits the time from approval to acceptance, in which nodes copy packages, to no less than a
	// minute. 0 means no limit.
	ProposalTimeout time.Duration
}

// Deployment is a change that the cluster has accepted. To watch one that was made elsewhere, fill in DeployReply.
type Deployment struct {
	api.DeployReply
	Kind string
	// Plan is what was approved.
	Plan api.Plan
	// Finished says that nothing was changed and nothing is under way.
	Finished bool
	// Services are the only ones that Watch waits for, after a restart, stop, start, scale or run.
	Services []string
	// Until, if set, ends Watch at the first event for which it is true. The cluster retries a stuck change for ever.
	Until func(api.WatchEvent) bool
	// UpdatesProject says that the change has brought another Compose project than the stored one.
	UpdatesProject bool

	garbage  api.GCRequest // the states to delete
	deletion *api.Sequence // the undeploy and the deletion, once they are sent
	output   logPlaces     // of a run
}

// Close releases the connection that a change with DeleteState holds. The cluster goes on.
func (d *Deployment) Close() {
	if d.deletion != nil {
		d.deletion.Close()
	}
}

// Plan returns what a change would do.
func (c *Client) Plan(ctx context.Context, ch *Change) (api.Plan, error) {
	plan, _, err := c.planWithSecrets(ctx, ch)
	return plan, err
}

// Apply makes a change and waits until it works: it calls Submit, Watch and Finish. The reply is valid once the change
// was accepted, also with an error.
func (c *Client) Apply(ctx context.Context, ch *Change) (api.DeployReply, error) {
	d, err := c.Submit(ctx, ch)
	if err != nil {
		return api.DeployReply{}, err
	}
	defer d.Close()
	if !d.Finished {
		_, err = c.Watch(ctx, d)
	}
	if err == nil {
		_, err = c.Finish(ctx, d)
	}
	return d.DeployReply, err
}

// Submit plans a change, has it approved, and returns when the cluster has accepted it. The change is made only once,
// even if it is sent again because a reply was lost. The caller closes the Deployment.
func (c *Client) Submit(ctx context.Context, ch *Change) (*Deployment, error) {
	d := &Deployment{Kind: cmp.Or(ch.Request.Kind, api.KindDeploy)}
	err := c.findGarbage(ctx, ch, d)
	if err == nil {
		err = c.propose(ctx, ch, d)
	}
	if err != nil {
		d.Close()
		return nil, err
	}
	d.System = cmp.Or(d.System, ch.Request.System)
	switch d.Kind {
	case api.KindRestart, api.KindStart, api.KindScale, api.KindRun:
		d.Services = ch.Request.Services
	case api.KindStop:
		d.Services = slices.Concat(ch.Request.Services, ch.Others(d.Plan))
	}
	d.Finished = d.Unchanged && (d.Intent == 0 || d.deletion == nil && (d.Plan.Settled != nil || !c.underWay(ctx, d.System)))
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

func (c *Client) underWay(ctx context.Context, system string) bool {
	status, err := c.API.Status(ctx, system, false)
	return err == nil && !status.Settled && status.Outcome == api.OutcomeRunning
}

// findGarbage notes the services whose state is to be deleted.
func (c *Client) findGarbage(ctx context.Context, ch *Change, d *Deployment) error {
	if !ch.DeleteState {
		return nil
	}
	if d.Kind != api.KindUndeploy {
		return &api.Error{Code: api.CodeUsage, Message: "only an undeploy can delete data, not a " + d.Kind}
	}
	d.garbage = api.GCRequest{System: cmp.Or(ch.Request.System, api.DefaultSystem), Services: ch.Request.Services, Undeployed: true}
	if len(d.garbage.Services) > 0 {
		return nil
	}
	status, err := c.API.Status(ctx, d.garbage.System, false)
	for _, svc := range status.Services {
		d.garbage.Services = append(d.garbage.Services, svc.Name)
	}
	return err
}

// propose plans, asks and sends until the leader accepts a plan that is not stale.
func (c *Client) propose(ctx context.Context, ch *Change, d *Deployment) (err error) {
	plans := &approval{Client: c, change: ch}
	for attempt := 0; ; attempt++ {
		if d.Plan, err = plans.next(ctx); err != nil {
			return err
		}
		d.UpdatesProject = plans.updatesProject
		if d.Plan.Settled != nil && !d.UpdatesProject {
			d.DeployReply = *d.Plan.Settled
			return nil
		}
		if d.Kind == api.KindRun && len(ch.Request.Services) > 0 {
			d.output.since = c.endOfLog(ctx, cmp.Or(ch.Request.System, api.DefaultSystem), ch.Request.Services[0])
		}
		if err = c.sendPlan(ctx, ch, d, plans.brought); api.CodeOf(err) != api.CodeStale {
			return err
		}
		if attempt >= cmp.Or(ch.Replans, defaultReplans) {
			return amended(err, "", "other users keep deploying this system, or reserving its ports for other systems; check isonomia history and try again")
		}
		if plans.withSecrets == nil {
			c.note("Somebody else deployed in the meantime. Planning again.")
		}
	}
}

// sendPlan proposes a plan. If the reply is lost, it resends the proposal with the same id.
func (c *Client) sendPlan(ctx context.Context, ch *Change, d *Deployment, secrets map[string][]byte) error {
	req := api.DeployRequest{PlanRequest: ch.Request, Proposal: newProposal(), Base: d.Plan.Base, Digest: d.Plan.Digest, Why: ch.Why, Replace: ch.Replace, Secrets: secrets}
	whole, again := ctx, c.newRetry(replyPatience)
	if ch.ProposalTimeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeoutCause(ctx, max(ch.ProposalTimeout, minProposalTimeout), errProposalTimeout)
		defer cancel()
	}
	timedOut := func() bool { return errors.Is(context.Cause(ctx), errProposalTimeout) }
	waiting := sync.OnceFunc(func() {
		c.note("The cluster's nodes changed during the upload; waiting until the plan is valid for them again.")
	})
	for copied := ""; ; {
		stop := c.noteTransfers(ctx, req.System)
		err := c.sendOnce(ctx, whole, req, d)
		if last := stop(); last != "" && last != copied { // the next try continues the copy
			copied, again = last, c.newRetry(resumePatience)
		}
		switch {
		case err != nil && timedOut():
			return proposalTimedOut(copied)
		case copied != "" && api.CodeOf(err) == api.CodeInvalidModel && again.wait(ctx): // it had a plan before the copy
			waiting()
		case !isTransient(err):
			return err
		case !again.wait(ctx) && !timedOut():
			return cmp.Or(ctx.Err(), lostReply(err))
		}
	}
}

// sendOnce sends a proposal. A deletion of state goes with it, so that the node does both. ctx limits the proposal, and
// whole the deletion.
func (c *Client) sendOnce(ctx, whole context.Context, req api.DeployRequest, d *Deployment) (err error) {
	if len(d.garbage.Services) == 0 {
		d.DeployReply, err = c.API.Deploy(ctx, req)
		return err
	}
	d.Close()
	whole, cancel := context.WithCancel(whole)
	defer context.AfterFunc(ctx, cancel)()
	d.deletion = c.API.Sequence(whole, api.Step{Route: api.StepDeploy, Body: req}, api.Step{Route: api.StepGC, Body: d.garbage})
	return d.deletion.Next(&d.DeployReply)
}

// proposalTimedOut returns the error for a proposal that has timed out. copied is the last progress seen.
func proposalTimedOut(copied string) error {
	if copied == "" {
		return lostReply(&api.Error{Code: api.CodeUnreachable, Message: "the node did not answer within --timeout"})
	}
	return &api.Error{Code: api.CodeUnreachable, Message: "--timeout has passed while " + copied, Hint: "run the command again: it continues where it stopped"}
}

// lostReply returns the error for a proposal that may or may not have been accepted.
func lostReply(err error) error {
	return amended(err, "; it is not known whether the change was accepted", "look at isonomia history, with --node on another node if need be")
}

// newProposal returns a random proposal id of 128 bits.
func newProposal() string {
	var id [16]byte
	_, _ = rand.Read(id[:]) // never fails
	return hex.EncodeToString(id[:])
}

// Abort ends the deployment that is under way in a system, and returns it. Watch then waits until what ran before is
// back, and returns api.CodeAborted.
func (c *Client) Abort(ctx context.Context, system string) (*Deployment, error) {
	system = cmp.Or(system, api.DefaultSystem)
	entries, err := c.API.History(ctx, system, true)
	if err != nil {
		return nil, err
	}
	entries = slices.DeleteFunc(entries, func(e api.HistoryEntry) bool { return e.Outcome != api.OutcomeRunning })
	if len(entries) == 0 {
		return nil, &api.Error{Code: api.CodeConflict, Where: system, Message: "no deployment of system " + system + " is under way",
			Hint: "to undo a finished deployment, use isonomia rollback"}
	}
	if err := c.API.Abort(ctx, api.AbortRequest{System: system, Proposal: newProposal()}); err != nil {
		return nil, err
	}
	newest := slices.MaxFunc(entries, func(a, b api.HistoryEntry) int { return cmp.Compare(a.Generation, b.Generation) })
	return &Deployment{DeployReply: api.DeployReply{System: system, Generation: newest.Generation, Intent: newest.Intent}, Kind: api.KindDeploy}, nil
}
