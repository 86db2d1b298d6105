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
	"github.com/isonomia-mesh/isonomia/node/internal/monitor/notify"
	"github.com/isonomia-mesh/isonomia/node/peer"
)

// Without a log, each raft server keeps the alert no_quorum in a file, and merges those of the servers that it reaches.
// The one with the lowest id sends it; the others step in one by one while a receiver has not been told. When there is
// a leader again they hand the alert over to the log, and it is resolved like any other.

// Outage is what one raft server tells another that has no leader.
type Outage struct {
	HasLeader bool         `json:"has_leader"`
	Alert     *state.Alert `json:"alert,omitempty"`
}

// Outage is the other side of Config.AskOutage.
func (a *Alerter) Outage() Outage {
	kept := a.outage.Load()
	return Outage{HasLeader: kept == nil && a.cfg.Replica.Leader() != "", Alert: kept}
}

func (a *Alerter) checkWithoutLog(ctx context.Context, now time.Time, cause error) {
	s := a.cfg.Known()
	seen := a.cfg.ObserveCluster(s)
	present := noQuorum(s, seen, cause)
	kept := s.Alerts.At(present.alerts[0].ID)
	if own := a.outage.Load(); own != nil && own.ID == present.alerts[0].ID {
		kept = *own
	}
	al := health.Alerting{Now: now, Watching: a.lost}
	for _, other := range a.askServers(ctx, s, seen) {
		if other.Value.HasLeader {
			return // this node is cut off, and the leader reports that
		}
		if other.Node < a.cfg.Node {
			al.Standby += 2*interval(s) + notify.Timeout
		}
		if theirs := other.Value.Alert; theirs != nil && theirs.Firing() && theirs.Fired.After(a.lastFine) { // else it is of an earlier outage
			kept = health.MergeAlerts(kept, *theirs)
		}
	}
	al.State = withOnly(s, kept)
	for _, changed := range al.Track(present.alerts, func(state.Alert) bool { return true }).Set {
		kept = changed
	}
	a.keepOutage(&kept)
	if al.State = withOnly(s, kept); kept.Firing() {
		a.dispatch(ctx, al, present)
	}
}

// noQuorum returns that one alert. A leader that cannot write, as on a full disk, is as good as none.
func noQuorum(s *state.State, seen health.Observations, cause error) look {
	seen.Leader = ""
	problems := slices.DeleteFunc(health.Problems(s, seen), func(p health.Problem) bool { return p.Code != health.NoQuorum })
	p := &problems[0]
	if !errors.Is(cause, peer.ErrNoLeader) {
		p.Message = "the cluster's Raft log cannot be written: " + cause.Error()
	}
	if sick := seen.Nodes[seen.Self].Sick; sick != "" {
		p.Message += "; " + sick
	}
	p.Message = s.NodeName(seen.Self) + " reports: " + p.Message
	return lookAt(s, problems)
}

// askServers returns the answers of the other raft servers that give one.
func (a *Alerter) askServers(ctx context.Context, s *state.State, seen health.Observations) []peer.Answer[Outage] {
	ctx, cancel := context.WithTimeout(ctx, mostPatience)
	defer cancel()
	others := slices.DeleteFunc(slices.Sorted(maps.Keys(s.Cluster.Sealed)), func(id string) bool { return id == a.cfg.Node || seen.Nodes[id].Silent })
	answers := peer.Each(others, func(id string) (Outage, error) { return a.cfg.AskOutage(ctx, id) })
	return slices.DeleteFunc(answers, func(answer peer.Answer[Outage]) bool { return answer.Err != nil })
}

// withOnly returns s without what only a leader keeps up to date, and with one alert unless that is zero.
func withOnly(s *state.State, alert state.Alert) *state.State {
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

func (a *Alerter) handOver(ctx context.Context, now time.Time) error {
	kept := a.outage.Load()
	if kept == nil {
		return nil
	}
	s, err := a.cfg.Replica.Read(ctx)
	if err != nil {
		return err
	}
	if err := a.record(ctx, health.Alerting{State: s, Now: now}.HandOver(*kept)); err != nil {
		return err
	}
	a.keepOutage(nil)
	return nil
}

func (a *Alerter) loadOutage() {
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

// keepOutage stores the alert, or with nil forgets it. A broken disk must not keep it from being sent.
func (a *Alerter) keepOutage(kept *state.Alert) {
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
