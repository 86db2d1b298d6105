package agent

import (
	"context"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/model/query"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/monitor/logship"
)

// LogShipping sends the logs of instances that have a log driver.
type LogShipping interface {
	// Begin marks the place in the instance's log from which lines are sent. It does not wait for the receiver.
	Begin(s *state.State, r state.InstanceSpec)
	Reports() map[logship.Log]logship.Report
}

// LogReports says how the sending goes, for each log that has a receiver.
func (a *Agent) LogReports() map[logship.Log]logship.Report {
	if a.cfg.LogShipping == nil {
		return nil
	}
	return a.cfg.LogShipping.Reports()
}

// LogName returns the name of an instance's log in LogDir.
func LogName(s *state.State, r state.InstanceSpec) string {
	return activate.Instance{Service: r.Service, Container: r.Container, Type: r.Spec.Type, Index: r.Index, Exclusive: r.Exclusive,
		Spec: activate.Spec{OfCompose: isOfCompose(s, r)}}.LogName()
}

func isOfCompose(s *state.State, r state.InstanceSpec) bool {
	deployed, _ := query.LastModel(s, r.System)
	return query.IsComposeProject(deployed.Source)
}

// beginLogShipping comes before a start, so that even the first line of a short job is sent.
func (i *instances) beginLogShipping(_ context.Context, s *state.State, r state.Instance) error {
	if i.cfg.LogShipping != nil && r.Spec.Launch.Logging.Driver.Sends() {
		i.cfg.LogShipping.Begin(s, r.InstanceSpec)
	}
	return nil
}

func (a *Agent) observeLogShipping(s *state.State, all map[string]Observation) {
	reports := a.LogReports()
	for key, r := range s.Instances.Refs(a.cfg.Node + "/") {
		if ob, isObserved := all[key]; isObserved && r.Spec.Launch.Logging.Driver.Sends() {
			ob.LogTrouble = reports[logship.Log{System: r.System, Name: LogName(s, r.InstanceSpec)}].Trouble
			all[key] = ob
		}
	}
}
