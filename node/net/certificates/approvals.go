package certificates

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/isonomia-mesh/isonomia/activate/net/routing"
	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/certs"
	"github.com/isonomia-mesh/isonomia/model/health"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/rpc"
)

const (
	maxApprovalCalls        = 16               // approvals that a node passes to the leader at a time
	approvalFaultInterval   = 10 * time.Minute // visitors cause these faults, so they must not be able to fill the event log
	approvalReadRetryPause  = 5 * time.Second
	approvalCallTimeout     = 15 * time.Second
	approvalCallResendAfter = 3 * time.Second
)

// CallApprove passes an application's approval of a host to the leader.
var CallApprove = rpc.Call[routing.Approval, struct{}]{Pattern: "POST /approved-host", From: rpc.Concerned, Idempotent: true,
	Timeout: approvalCallTimeout, FirstTry: approvalCallResendAfter}

// RelayApprovals passes the approvals that this node's proxy gets on to the leader, until ctx ends. It is idle until an ingress has approve_hosts.
// A lost approval needs no retry, because the next visit causes another.
func (m *Manager) RelayApprovals(ctx context.Context) error {
	for range wait.Changes(ctx, m.cfg.Replica.Watch) {
		if m.cfg.Known().HostOwner(state.AnyHost) != "" {
			break
		}
	}
	var calls sync.WaitGroup
	defer calls.Wait()
	slots := make(chan struct{}, maxApprovalCalls)
	for ; ctx.Err() == nil; wait.For(ctx, approvalReadRetryPause) {
		err := m.cfg.ReadApprovals(ctx, func(a routing.Approval) {
			slots <- struct{}{}
			calls.Go(func() {
				m.relayApproval(ctx, a)
				<-slots
			})
		})
		if ctx.Err() == nil {
			m.reportApprovalFault(m.cfg.Known().HostOwner(state.AnyHost), fmt.Sprintf("this node cannot read the approvals of its proxy: %v", err))
		}
	}
	return nil
}

func (m *Manager) relayApproval(ctx context.Context, a routing.Approval) {
	if a.Fault != "" {
		m.reportApprovalFault(a.System, a.Fault)
		return
	}
	record, err := certs.Approval{Node: m.cfg.Node, System: a.System, Host: a.Host}.Record(m.cfg.Known(), time.Now())
	if record != nil {
		err = m.cfg.AskApprove(ctx, a)
	}
	if err != nil && ctx.Err() == nil {
		m.reportApprovalFault(a.System, err.Error())
	}
}

func (m *Manager) reportApprovalFault(system, fault string) {
	m.approvalFaults.Do(func() {
		m.cfg.Emit(api.Event{Kind: api.EventCertificateFailed, System: system, Message: "approve_hosts: " + health.PlainText(fault, maxReasonBytes)})
	})
}

// Approve records an approval that the proxy of a node has got, which lets the leader order the host's certificate.
func (m *Manager) Approve(ctx context.Context, node string, a routing.Approval) error {
	approval := certs.Approval{Node: node, System: a.System, Host: a.Host}
	return rpc.ProposeWithRetry(ctx, m.cfg.Replica.Read, m.cfg.Propose, func(s *state.State) (state.Command, error) {
		record, err := approval.Record(s, time.Now())
		if record != nil && plan.IsHostOfUndeployedSystem(s, a.Host, a.System) {
			err = approval.ErrTaken()
		}
		if err != nil {
			return nil, &api.Error{Code: api.CodeConflict, Message: err.Error()}
		} else if record == nil {
			return nil, nil
		}
		return state.RecordCertificate{Certificate: *record}, nil
	})
}
