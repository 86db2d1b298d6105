package cli

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
)

const recoverSiteHelp = "With --from, the command has a different purpose: it restores a lost cluster from its backups into this new cluster. It\n" +
	"recovers each system (deployed Compose project or HCL model) with its images, packages, secrets and data. The new cluster\n" +
	"may have fewer nodes, and the nodes may have other names. The command first shows a preview. It never changes a system that\n" +
	"already exists. If you run the command again, it resumes where it stopped. See docs/guides/BACKUP.md."

// siteRecovery implements "recover --from", which restores a lost cluster from its backups.
type siteRecovery struct {
	*console
	flags   *pflag.FlagSet // the flags that apply only to recover --from
	from    backupSourceFlags
	req     api.SiteRecoveryRequest
	dryRun  bool
	timeout time.Duration
}

func newSiteRecovery(c *console) *siteRecovery {
	r := &siteRecovery{console: c, flags: pflag.NewFlagSet("", pflag.ContinueOnError)}
	r.from.register(r.flags)
	r.flags.StringSliceVar(&r.req.Systems, "system", nil, "recover only the systems (deployed projects) with these `NAMES`, in this order")
	r.flags.StringToStringVar(&r.req.Nodes, "map-node", nil, "`OLD=NEW`: the node NEW takes the place of the lost cluster's node OLD")
	r.flags.BoolVar(&r.req.AllowEmpty, "allow-empty", false, "start services without data if the backup does not contain their data, instead of leaving them stopped")
	r.flags.StringArrayVar(&r.req.KeepFiles, "keep-files", nil, "if this host `PATH` already has files, use them instead of the backup's (repeatable)")
	r.flags.StringArrayVar(&r.req.ReplaceFiles, "replace-files", nil, "if this host `PATH` already has files, replace them with the backup's (repeatable)")
	r.flags.BoolVar(&r.dryRun, "dry-run", false, "only show the preview")
	r.flags.DurationVar(&r.timeout, "timeout", 0, "how long to wait for each system's services to start (default: no limit)")
	return r
}

// hasAnyFlag reports whether any flag of "recover --from" was given. Such a command must never be taken for the recovery of a lost quorum.
func (r *siteRecovery) hasAnyFlag() (given bool) {
	r.flags.VisitAll(func(f *pflag.Flag) { given = given || f.Changed })
	return given
}

func (r *siteRecovery) run(ctx context.Context, client *api.Client, key *recoveryKey, yes bool) (err error) {
	if r.req.BackupSource, err = r.from.readBackupSource(ctx, r.console, key); err != nil {
		return err
	}
	if err := r.needsYes(yes || r.dryRun, "recover"); err != nil {
		return err
	}
	r.req.DryRun = true
	preview, err := r.sendRequest(ctx, client)
	if err != nil {
		return err
	}
	r.printContext()
	renderSiteRecovery(r.talk(), preview, r.now(), r.paint(), r.wrapWidth())
	if r.dryRun {
		return r.printResult(preview, predictedRecoveryFailures(preview.Systems))
	}
	if !yes {
		if err := r.confirm(ctx, "Recover?"); err != nil {
			return err
		}
	}
	r.req.DryRun, r.req.Backup = false, preview.Backup.ID
	done, err := r.sendRequest(ctx, client)
	if err != nil {
		e := *explain(err)
		e.Hint = strings.TrimSpace(e.Hint + " To resume the recovery, repeat the command on this or another manager.")
		return &e
	}
	for i, sys := range done.Systems {
		if before := preview.Systems[i]; sys.Action != before.Action || !slices.Equal(sys.Warnings, before.Warnings) {
			renderRecoveredSystem(r.talk(), sys, r.now(), r.paint(), r.wrapWidth())
		}
	}
	return r.printResult(done, r.awaitRecoveredSystems(ctx, client, done.Systems))
}

func (r *siteRecovery) sendRequest(ctx context.Context, client *api.Client) (result api.SiteRecovery, _ error) {
	meter := r.newDownloadProgress()
	defer meter.end()
	for ev, err := range client.RecoverSite(ctx, r.req) {
		switch {
		case err != nil:
			return result, err
		case ev.Result != nil:
			result = *ev.Result
		default:
			meter.update(ev.Fetching, ev.Done, ev.Total)
		}
	}
	return result, nil
}

// printResult prints the outcome, and fails unless everything that ran before runs again, so that a script can test a recovery.
func (r *siteRecovery) printResult(result api.SiteRecovery, failures []string) error {
	switch {
	case r.json:
		err := r.printJSON(struct {
			api.SiteRecovery
			Failures []string `json:"failures"`
		}{result, append([]string{}, failures...)})
		if err == nil && len(failures) > 0 {
			return exitStatus(exitFailed)
		}
		return err
	case len(failures) > 0 && r.dryRun:
		return &api.Error{Code: api.CodeFailed, Message: "not everything would be recovered from this backup: " + strings.Join(failures, "; ")}
	case len(failures) > 0:
		return &api.Error{Code: api.CodeFailed, Message: "not everything was recovered from the backup: " + strings.Join(failures, "; "),
			Hint: "The cluster keeps trying. Fix the cause, and repeat the command to check the result. See \"Recover a site\" in docs/guides/BACKUP.md."}
	case r.dryRun:
		return nil
	}
	r.sayf("Recovered %s from backup %s.", count(len(result.Systems), "system"), oneLine(result.Backup.ID))
	if len(result.Remotes)+len(result.Receivers) > 0 {
		r.sayf("Unless you are only testing the recovery (a fire drill), make this cluster take over backups and alerts:")
	}
	for _, name := range result.Remotes {
		r.sayf("  isonomia backup remote set %s --writable", oneLine(name))
	}
	if len(result.Receivers) > 0 {
		r.sayf("  isonomia alerts receiver unmute --all")
	}
	return nil
}

func renderSiteRecovery(w io.Writer, r api.SiteRecovery, now time.Time, p painter, width int) {
	say := func(format string, args ...any) { fmt.Fprintln(w, oneLine(fmt.Sprintf(format, args...))) }
	say("Backup %s of cluster %s, made at %s (age: %s).", r.Backup.ID, r.Cluster, r.Backup.At.UTC().Format(time.RFC3339), ago(now, r.Backup.At))
	var nodes []string
	for _, old := range state.SortedKeys(r.Nodes) {
		nodes = append(nodes, old+"="+r.Nodes[old])
	}
	say("Old and new nodes (--map-node): %s", strings.Join(nodes, ", "))
	for _, sys := range r.Systems {
		renderRecoveredSystem(w, sys, now, p, width)
	}
	fmt.Fprintln(w)
	if r.AdoptsKey {
		say("Your recovery key replaces the current recovery key of this cluster.")
	}
	if len(r.Remotes) > 0 {
		say("Remotes come back read-only, so this cluster does not write backups to them yet: %s.", strings.Join(r.Remotes, ", "))
	}
	if len(r.Receivers) > 0 {
		say("Receivers of alerts come back muted: %s.", strings.Join(r.Receivers, ", "))
	}
	say("Services and scheduled jobs run with their real secrets, and can reach every external system that these machines can reach.")
	for _, text := range r.Warnings {
		fmt.Fprintln(w, p.yellow("warning:"), oneLine(text))
	}
}

func renderRecoveredSystem(w io.Writer, sys api.RecoveredSystem, now time.Time, p painter, width int) {
	fmt.Fprintf(w, "\nSystem %s ", p.bold(oneLine(sys.Name)))
	switch sys.Action {
	case api.RecoveryRefuse:
		fmt.Fprintf(w, "%s: %s\n", p.red("is left out"), oneLine(sys.Reason))
	case api.RecoveryResume:
		fmt.Fprintln(w, "has been recovered from this backup already. Only the data that is still missing is fetched.")
	case api.RecoveryCreate:
		fmt.Fprintf(w, "comes back, with %s:\n%s", count(sys.Secrets, "secret"), renderRecoveredServices(sys.Services, now, p, width))
	}
	for _, text := range sys.Warnings {
		fmt.Fprintln(w, p.yellow("warning:"), oneLine(text))
	}
}

func renderRecoveredServices(services []api.RecoveredService, now time.Time, p painter, width int) string {
	var t table
	var notes strings.Builder
	t.head(p, "SERVICE", "TYPE", "NODES", "SNAPSHOT", "AGO", "SIZE", "VERDICT")
	for _, s := range services {
		s.Name = cmp.Or(s.Label, s.Name)
		where := cmp.Or(strings.Join(s.Nodes, ","), "none")
		if s.Stopped {
			where += " (stopped)"
		}
		var generation, age, size, verdict cell
		if x := s.Snapshot; x != nil {
			generation, age, size, verdict = plain(number(x.Generation)), plain(ago(now, x.At)), plain(byteSize(x.Size)), plain(x.Verdict)
		} else if s.NoData {
			generation = cell{"missing", p.red}
		}
		t.row(plain(s.Name), plain(s.Type), plain(where), generation, age, size, verdict)
		if s.CannotCommit {
			fmt.Fprintf(&notes, "  %s\n", oneLine(s.Name+": "+s.Obstacle))
		}
		for _, note := range s.Notes {
			fmt.Fprintf(&notes, "  %s\n", oneLine(s.Name+": "+note))
		}
	}
	return t.render(width) + notes.String()
}
