package api

import (
	"fmt"
	"strings"
	"testing"
)

// statusOf reads instances such as "web:active:degraded" and "web:active:obsolete".
func statusOf(outcome string, settled bool, instances string) Status {
	s := Status{Outcome: outcome, Settled: settled}
	for text := range strings.FieldsSeq(instances) {
		parts := strings.Split(text+":", ":")
		in := Instance{Service: parts[0], Phase: parts[1], Health: parts[2], Obsolete: parts[2] == "obsolete"}
		in.LastRunFailed = parts[2] == "failed"
		if parts[2] == "ann" {
			in.StoppedBy = "ann"
		}
		if parts[2] == "silent" {
			in.Node, s.Unanswered = "n2", []string{"n2"}
		}
		s.Instances = append(s.Instances, in)
	}
	return s.Assessed()
}

func TestConditionOfASystem(t *testing.T) {
	t.Parallel()
	for _, k := range []struct {
		outcome         string
		settled         bool
		instances, want string
	}{
		{"", true, "", "idle 0/0 nothing deployed"},
		{OutcomeSettled, true, "web:active job:done cron:sleeping", "ready 3/3 3 of 3 ready"},
		{OutcomeSettled, true, "web:active cron:sleeping:failed", "degraded 2/2 1 of 2 ready; cron has failed"},
		{OutcomeSettled, true, "web:stopped:ann", "stopped 1/1 stopped"},
		{OutcomeSettled, true, "web:stopped:ann db:active", "ready 2/2 1 of 1 ready"},
		{OutcomeSettled, true, "web:active:degraded", "degraded 1/1 0 of 1 ready; web is degraded"},
		{OutcomeSettled, true, "web:active:unknown", "unknown 1/1 0 of 1 ready; the health of web is unknown"},
		{OutcomeSettled, true, "web:active:unknown job:done:silent cron:sleeping:silent", "unknown 3/3 0 of 3 ready; the health of web is unknown"},
		{OutcomeSettled, false, "web:active:unknown db:lost", "degraded 1/2 0 of 2 ready; db is down"},
		{OutcomeSettled, true, "web:active web:lost", "degraded 1/1 1 of 2 ready; web is degraded"},
		{OutcomeSettled, true, "web:active web:lost:obsolete", "ready 1/1 1 of 1 ready"},
		{OutcomeSettled, false, "web:active db:lost", "degraded 1/2 1 of 2 ready; db is down"},
		{OutcomeSettled, false, "job:done db:lost", "down 1/2 1 of 2 ready; db is down"},
		{OutcomeSettled, false, "web:active:obsolete web:active", "deploying 1/2 1 of 1 ready; web is deploying"},
		{OutcomeSettled, false, "web:active:obsolete web:failed", "degraded 0/2 0 of 1 ready; web is degraded"},
		{OutcomeRunning, false, "db:starting web:prepared", "deploying 0/2 0 of 2 ready; db is deploying"},
		{OutcomeStuck, false, "db:starting", "degraded 0/1 0 of 1 ready; db is deploying"},
	} {
		s := statusOf(k.outcome, k.settled, k.instances)
		if got := fmt.Sprintf("%s %d/%d %s", s.Condition, s.Progress.Done, s.Progress.Total, s.Summary); got != k.want {
			t.Errorf("%s, %s: %q, want %q", k.outcome, k.instances, got, k.want)
		}
	}
}

func TestProgressNamesBusyInstancesFirst(t *testing.T) {
	t.Parallel()
	waiting := statusOf(OutcomeRunning, false, strings.Repeat("app:prepared ", 30)+"db:starting").Progress.Waiting
	if len(waiting) != maxWaitingInstancesShown || waiting[0].Service != "db" {
		t.Errorf("got %v", waiting)
	}
}

func TestConditionOfTheCluster(t *testing.T) {
	t.Parallel()
	ready, down := Status{Condition: ConditionReady}, Status{Condition: ConditionDown}
	for want, all := range map[Condition][]Overview{
		ConditionReady:     {{Leader: "n1"}, {Leader: "n1", Problems: []Problem{{Severity: SeverityInfo}}}},
		ConditionDeploying: {{Leader: "n1", Systems: []Status{ready, {Condition: ConditionDeploying}}}},
		ConditionDegraded:  {{}, {Leader: "n1", Systems: []Status{ready, down}}, {Leader: "n1", Problems: []Problem{{Severity: SeverityWarning}}}},
		ConditionDown:      {{Leader: "n1", Systems: []Status{down}}},
	} {
		for i, o := range all {
			if got := o.Assessed().Condition; got != want {
				t.Errorf("%s %d: got %s", want, i, got)
			}
		}
	}
}
