package agent

import (
	"context"
	"os"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/keeper"
	"github.com/isonomia-mesh/isonomia/model/query"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/monitor/logship"
)

// LogShipping sends the logs of instances that have a log driver.
type LogShipping interface {
	// Begin marks the place in the instance's log from which lines are sent. It does not wait for the receiver.
	Begin(s *state.State, r state.InstanceSpec)
	// BeginTemporary returns the path of a new log whose lines go to the receiver of the instance. It is deleted after end.
	BeginTemporary(s *state.State, r state.InstanceSpec) (path string, end func())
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
	if i.cfg.LogShipping != nil && s.SendsLog(r.InstanceSpec) {
		i.cfg.LogShipping.Begin(s, r.InstanceSpec)
	}
	return nil
}

// PipeToLogDriver returns pipes for stdout and stderr that lead to the log driver of an instance, but not to its log. They are nil if it has no driver.
func (a *Agent) PipeToLogDriver(r state.InstanceSpec) (pipes [2]*os.File, done func(), err error) {
	s := a.cfg.Replica.State()
	if a.cfg.LogShipping == nil || !s.SendsLog(r) {
		return pipes, func() {}, nil
	}
	path, end := a.cfg.LogShipping.BeginTemporary(s, r)
	pipes, written, err := keeper.PipeToLog(a.cfg.Dir, path)
	if err != nil {
		end()
		return pipes, nil, err
	}
	return pipes, func() { written(); end() }, nil
}

func (a *Agent) observeLogShipping(s *state.State, all map[string]Observation) {
	reports := a.LogReports()
	for key, r := range s.Instances.Refs(a.cfg.Node + "/") {
		if ob, isObserved := all[key]; isObserved && s.SendsLog(r.InstanceSpec) {
			ob.LogTrouble = reports[logship.Log{System: r.System, Name: LogName(s, r.InstanceSpec)}].Trouble
			all[key] = ob
		}
	}
}
