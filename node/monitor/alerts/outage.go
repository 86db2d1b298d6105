package alerts

import (
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"maps"
	"os"
	"reflect"
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/durable"
	"github.com/isonomia-mesh/isonomia/model/health"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/monitor/notify"
	"github.com/isonomia-mesh/isonomia/node/rpc"
)

// While the Raft log cannot be written, each raft server keeps the no_quorum alert in a file, and merges it with those of the servers that it
// reaches. The server with the lowest id sends the alert; the others step in one by one until every receiver has it. Once there is a leader again,
// they move the alert into State, where it is resolved like any other.

// Outage is a raft server's answer to another server that has lost the leader.
type Outage struct {
	HasLeader bool         `json:"has_leader"`
	Alert     *state.Alert `json:"alert,omitempty"`
}

// Outage tells another Raft server whether this node has a leader, and returns this node's no_quorum alert, if any.
func (a *Alerter) Outage() Outage {
	kept := a.outage.Load()
	return Outage{HasLeader: kept == nil && a.cfg.Replica.Leader() != "", Alert: kept}
}

func (a *Alerter) checkWithoutQuorum(ctx context.Context, now time.Time, cause error) {
	s := a.cfg.Known()
	seen := a.cfg.ObserveCluster(s)
	present := noQuorumAlert(s, seen, cause)
	kept := s.Alerts.At(present.alerts[0].ID)
	if own := a.outage.Load(); own != nil && own.ID == present.alerts[0].ID {
		kept = *own
	}
	al := health.Alerting{Now: now, Watching: a.logLostAt}
	for _, other := range a.askServersAboutOutage(ctx, s, seen) {
		if other.Value.HasLeader {
			return // only this node is cut off from the leader, and the leader reports that
		}
		if other.Node < a.cfg.Node {
			al.Standby += 2*alertCheckInterval(s) + notify.Timeout
		}
		if theirs := other.Value.Alert; theirs != nil && theirs.Firing() && theirs.Fired.After(a.logLastSeenAt) { // an alert that fired before the Raft log was last available belongs to an earlier outage
			kept = health.MergeAlerts(kept, *theirs)
		}
	}
	al.State = stateWithOnlyAlert(s, kept)
	for _, changed := range al.Track(present.alerts, func(state.Alert) bool { return true }).Set {
		kept = changed
	}
	a.saveOutageAlert(&kept)
	if al.State = stateWithOnlyAlert(s, kept); kept.Firing() {
		a.startDueDeliveries(ctx, al, present)
	}
}

// noQuorumAlert builds the no_quorum alert. A leader that cannot write the log, as on a full disk, counts as no leader.
func noQuorumAlert(s *state.State, seen health.Observations, cause error) problemCheckResult {
	seen.Leader = ""
	problems := slices.DeleteFunc(health.Problems(s, seen), func(p health.Problem) bool { return p.Code != health.NoQuorum })
	p := &problems[0]
	if !errors.Is(cause, rpc.ErrNoLeader) {
		p.Message = "the cluster's Raft log cannot be written: " + cause.Error()
	}
	if sick := seen.Nodes[seen.Self].Sick; sick != "" {
		p.Message += "; " + sick
	}
	p.Message = s.NodeName(seen.Self) + " reports: " + p.Message
	return newProblemCheckResult(s, problems)
}

func (a *Alerter) askServersAboutOutage(ctx context.Context, s *state.State, seen health.Observations) []rpc.Answer[Outage] {
	ctx, cancel := context.WithTimeout(ctx, maxObserveTimeout)
	defer cancel()
	others := slices.DeleteFunc(slices.Sorted(maps.Keys(s.Cluster.Sealed)), func(id string) bool { return id == a.cfg.Node || seen.Nodes[id].Silent })
	answers := rpc.Each(others, func(id string) (Outage, error) { return a.cfg.AskOutage(ctx, id) })
	return slices.DeleteFunc(answers, func(answer rpc.Answer[Outage]) bool { return answer.Err != nil })
}

// stateWithOnlyAlert returns a copy of s whose only alert is the given one (or none, if it is zero). It also clears the receivers' failures, which
// only a leader updates.
func stateWithOnlyAlert(s *state.State, alert state.Alert) *state.State {
	local := *s
	local.Alerts = state.Table[state.Alert]{}
	if alert.ID != "" {
		local.Alerts = local.Alerts.Set(alert.ID, alert)
	}
	for name, r := range s.Receivers.All() {
		r.Failure = state.ReceiverFailure{}
		local.Receivers = local.Receivers.Set(name, r)
	}
	return &local
}

func (a *Alerter) moveOutageAlertToState(ctx context.Context, now time.Time) error {
	kept := a.outage.Load()
	if kept == nil {
		return nil
	}
	s, err := a.cfg.Replica.Read(ctx)
	if err != nil {
		return err
	}
	if err := a.proposeAlerts(ctx, health.Alerting{State: s, Now: now}.HandOver(*kept)); err != nil {
		return err
	}
	a.saveOutageAlert(nil)
	return nil
}

func (a *Alerter) loadOutageAlert() {
	var kept state.Alert
	text, err := os.ReadFile(a.cfg.File)
	if err == nil {
		err = json.Unmarshal(text, &kept)
	}
	if err == nil && kept.ID != "" {
		a.outage.Store(&kept)
	} else if !errors.Is(err, fs.ErrNotExist) {
		a.cfg.Log.Warn("cannot read the record of alerts that were sent without a quorum; they may be sent again", "file", a.cfg.File, "err", err)
	}
}

// saveOutageAlert stores the no_quorum alert, or deletes it if kept is nil. A disk error is only logged, so that the alert is still sent.
func (a *Alerter) saveOutageAlert(kept *state.Alert) {
	if reflect.DeepEqual(a.outage.Swap(kept), kept) {
		return
	}
	text, err := json.Marshal(kept)
	if kept == nil {
		err = os.Remove(a.cfg.File)
	} else if err == nil {
		err = durable.WriteFile(a.cfg.File, text, 0o600)
	}
	if err != nil {
		a.cfg.Log.Warn("cannot save the record of alerts that were sent without a quorum", "err", err)
	}
}
