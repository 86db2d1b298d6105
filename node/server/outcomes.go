package server

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/security/access"
)

// judges returns, by route id, how the audit log reads the result of the routes whose status of success does not say that their work succeeded.
func (n *Server) judges() map[string]access.Judge {
	session, backup := judge(sessionResult), judge(backupResult)
	return map[string]access.Judge{
		"exec": session, "execAs": session, "run": session, "copyFiles": session,
		"runBackup": backup, "pruneBackups": backup, "checkBackups": backup,
		"pruneAsPlanned":   judge(func(o api.BackupOutcome) access.Result { return doneUnless(o.Failure) }),
		"runDrill":         judge(drillResult),
		"deploy":           judge(n.deploymentResult),
		"abort":            judge(func(api.DeployReply) access.Result { return accepted("the rollback has begun") }),
		"renewCertificate": judge(func(api.Certificate) access.Result { return accepted("the order has begun") }),
		"drainNode":        judgeWithRequest(drainResult),
		"recoverSite":      judgeWithRequest(siteRecoveryResult),
		"build":            judge(buildResult),
		"fillPreview":      judge(fillResult),
		"collectGarbage":   judge(collectionResult),
		"checkStores":      judge(storeCheckResult),
		"checkImages":      judge(imageCheckResult),
		"testReceivers":    judge(alertTestResult),
		"revokePerson":     judge(revocationResult),
		"revokeAPIToken":   judge(revocationResult),
	}
}

func judge[A any](result func(A) access.Result) access.Judge {
	return judgeWithRequest(func(_ struct{}, answer A) access.Result { return result(answer) })
}

func judgeWithRequest[Q, A any](result func(Q, A) access.Result) access.Judge {
	return func(request, answer []byte) access.Result {
		var q Q
		var a A
		_ = json.Unmarshal(request, &q) // the handler has accepted it
		if json.Unmarshal(answer, &a) != nil {
			return access.Result{}
		}
		return result(q, a)
	}
}

func accepted(detail string) access.Result {
	return access.Result{Outcome: api.AuditAccepted, Detail: detail}
}

// doneUnless returns a failure with the causes that are not empty, or success if all are.
func doneUnless(causes ...string) access.Result {
	if causes = slices.DeleteFunc(causes, func(cause string) bool { return cause == "" }); len(causes) == 0 {
		return access.Result{Outcome: api.AuditDone}
	}
	return access.Result{Outcome: api.AuditFailed, Detail: strings.Join(causes, "; ")}
}

// causeAt puts the name of what failed before a cause, unless the cause is empty.
func causeAt(name, cause string) string {
	if cause == "" {
		return ""
	}
	return name + ": " + cause
}

func failedWith(e *api.Error) access.Result {
	return doneUnless(cmp.Or(e.Message, "no cause is known"))
}

func sessionResult(end api.ExecEnd) access.Result {
	switch {
	case end.Error != nil:
		return failedWith(end.Error)
	case end.Code != 0:
		return doneUnless(fmt.Sprint("exit code ", end.Code))
	}
	return doneUnless()
}

func backupResult(report api.BackupReport) access.Result {
	var causes []string
	for _, o := range report.Snapshots {
		causes = append(causes, causeAt(o.Name, o.Failure))
	}
	for _, o := range report.Remotes {
		causes = append(causes, causeAt("remote "+o.Name, o.Failure))
	}
	if result := doneUnless(causes...); report.OK || result.Outcome != api.AuditDone {
		return result
	}
	return failedWith(&api.Error{})
}

func drillResult(last api.DrillEvent) access.Result {
	switch {
	case last.Error != nil:
		return failedWith(last.Error)
	case last.Result == nil:
		return access.Result{}
	case last.Result.Verdict == api.DrillFailed:
		return failedWith(&api.Error{Message: causeAt("remote "+last.Result.Remote, last.Result.Reason)})
	case last.Result.Verdict != api.DrillPassed:
		return doneUnless(last.Result.String())
	}
	return doneUnless()
}

func fillResult(last api.FillEvent) access.Result {
	return streamResult(last.Error, len(last.Imports) > 0)
}

func buildResult(last api.BuildEvent) access.Result {
	return streamResult(last.Error, last.Output != "")
}

// streamResult judges the last line of a stream, which has neither an error nor a result if the stream was cut off.
func streamResult(failure *api.Error, hasResult bool) access.Result {
	switch {
	case failure != nil:
		return failedWith(failure)
	case !hasResult:
		return access.Result{}
	}
	return doneUnless()
}

func drainResult(req api.DrainRequest, _ api.Node) access.Result {
	if req.Undo {
		return doneUnless()
	}
	return accepted("the services are being moved")
}

func siteRecoveryResult(req api.SiteRecoveryRequest, last api.RecoveryEvent) access.Result {
	switch {
	case last.Error != nil:
		return failedWith(last.Error)
	case last.Result == nil:
		return access.Result{}
	}
	var causes []string
	for _, system := range last.Result.Systems {
		if system.Action == api.RecoveryRefuse {
			causes = append(causes, "system "+system.Name+" is not recovered: "+system.Reason)
		}
	}
	if req.DryRun || len(causes) > 0 {
		return doneUnless(causes...)
	}
	return accepted("the systems are being started")
}

func collectionResult(gc api.GC) access.Result {
	var causes []string
	for _, s := range gc.States {
		causes = append(causes, causeAt(s.Service+" on "+s.Node, s.Error))
	}
	for _, l := range gc.Logs {
		causes = append(causes, causeAt("the log of "+l.Service+" on "+l.Node, l.Error))
	}
	for _, p := range gc.Packages {
		causes = append(causes, causeAt("packages on "+p.Node, p.Error))
	}
	for _, node := range gc.Unreached {
		causes = append(causes, causeAt("not asked", node))
	}
	return doneUnless(causes...)
}

func storeCheckResult(nodes []api.NodeCheck) access.Result {
	var causes []string
	for _, n := range nodes {
		found := slices.Concat([]string{n.Error}, n.Problems, n.Lost)
		for _, r := range n.TestRestores {
			if r.Verdict == api.VerdictUntried && !r.Unverifiable { // bad ones are among the problems
				found = append(found, r.String())
			}
		}
		causes = append(causes, causeAt(n.Node, doneUnless(found...).Detail))
	}
	return doneUnless(causes...)
}

func imageCheckResult(images []api.ServiceImage) access.Result {
	var causes []string
	for _, image := range images {
		if image.Update != nil {
			causes = append(causes, causeAt(image.Service, image.Update.Error))
		}
	}
	return doneUnless(causes...)
}

func alertTestResult(tests []api.AlertTest) access.Result {
	var causes []string
	for _, test := range tests {
		causes = append(causes, causeAt("receiver "+test.Receiver, test.Error))
	}
	return doneUnless(causes...)
}

func revocationResult(r api.Revocation) access.Result {
	result := doneUnless()
	if len(r.APITokens) > 0 {
		result.Detail = "it ended the API tokens " + strings.Join(r.APITokens, ", ")
	}
	return result
}

// deploymentResult follows a deployment, which only begins with its answer.
func (n *Server) deploymentResult(reply api.DeployReply) access.Result {
	if reply.Unchanged {
		return access.Result{Outcome: api.AuditDone, Detail: "nothing had changed"}
	}
	first := accepted(fmt.Sprint("generation ", reply.Generation))
	first.Later = func(ctx context.Context, report func(access.Result)) {
		var reported string
		wait.While(ctx, n.cluster.Raft.Watch, func() bool {
			result, isFinal := deploymentResultIn(n.cluster.State(), reply)
			if result.Outcome != "" && result.String() != reported {
				reported = result.String()
				report(result)
			}
			return !isFinal
		})
	}
	return first
}

// deploymentResultIn returns the zero Result while a deployment runs. One that is being retried has failed, but may still succeed.
func deploymentResultIn(s *state.State, reply api.DeployReply) (_ access.Result, isFinal bool) {
	g, _ := s.Generation(reply.System, reply.Generation)
	in, known := s.Intent(reply.System, reply.Intent)
	rollback, wasRefused := state.RollbackOfRestart(s, g)
	failed := func(what, why string) access.Result { return doneUnless(strings.TrimSuffix(what+": "+why, ": ")) }
	switch {
	case s.Systems.At(reply.System).Generation < reply.Generation: // this node has not seen it yet
		return access.Result{}, false
	case g.Kind == state.KindRun:
		return jobResultIn(s, g)
	case g.Failure != "":
		return doneUnless(g.Failure), true
	case wasRefused:
		return failed("the restart was refused", rollback.Why), true
	case g.Outcome == state.Superseded, g.Outcome == "" && in.Outcome == state.Superseded:
		return failed("another deployment replaced it", in.Reason), true
	case g.Outcome == state.Settled, in.Outcome == state.Settled:
		return doneUnless(), true
	case in.Outcome == state.RolledBack:
		return failed("it was rolled back", in.Reason), true
	case in.Outcome == state.Aborted:
		return failed("it was aborted", in.Reason), true
	case in.Outcome == state.Stuck:
		return failed("it is stuck, and is being retried", in.Reason), false
	}
	return access.Result{}, !known
}

// jobResultIn returns the result of the run of a job that a generation has requested.
func jobResultIn(s *state.State, g state.Generation) (_ access.Result, isFinal bool) {
	for r := range s.SystemRefs(g.System) {
		switch run := r.Run; {
		case run.Generation != g.Number:
		case run.Open():
			return access.Result{}, false
		case run.Ended == state.Failed:
			return doneUnless(causeAt("job "+r.Service, cmp.Or(run.Reason, "it failed"))), true
		default:
			return doneUnless(), true
		}
	}
	return doneUnless("another change interrupted the job"), true
}
