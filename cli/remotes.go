package cli

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/isonomia-mesh/isonomia/cli/remotelogin"
	"github.com/isonomia-mesh/isonomia/model/quantity"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
)

func newRemoteCommand(c *console) *cobra.Command {
	return withSubcommands(&cobra.Command{
		Use:   "remote",
		Short: "Add, list, change and remove backup destinations (remotes)",
		Long: "A remote is a destination for backups: an S3 bucket, an SFTP server or a directory. The cluster backs up to every writable\n" +
			"remote automatically.",
		Example: "  isonomia backup remote add nas file:///mnt/nas/isonomia\n  isonomia backup remote list",
	}, newRemoteAddCommand(c), newRemoteListCommand(c), newRemoteSetCommand(c), newRemoteRemoveCommand(c))
}

type remoteFlags struct {
	req      api.RemoteRequest
	login    remotelogin.Flags
	key      recoveryKey
	readOnly bool
}

func (f *remoteFlags) register(cmd *cobra.Command) {
	flags := cmd.Flags()
	flags.Func("keep", "`AGE` at which backups expire, such as 90d (365d for a new remote)", optionalFlag(&f.req.Keep, parseAge))
	flags.Func("lock", "S3 only: make the provider refuse to delete backups for this `TIME`, such as 30d; 0 for no lock", optionalFlag(&f.req.Lock, parseAge))
	flags.Func("limit-rate", "upload at most this many `BYTES` per second, such as 2MiB; 0 for no limit", optionalFlag(&f.req.LimitRate, parseRate))
	flags.BoolVar(&f.readOnly, "read-only", false, "only read the backups on the remote, and write no new backups")
	flags.StringVar(&f.key.file, "recovery-key-file", "", "`FILE` with the recovery key of the cluster that wrote the existing backups")
	flags.BoolVar(&f.req.AllowUnsigned, "allow-unsigned", false, "accept backups that are not signed with this recovery key")
	f.login.Register(flags)
}

// buildRequest builds the API request from the flags. Unless url is "", it also reads the credentials for that URL.
func (f *remoteFlags) buildRequest(ctx context.Context, c *console, name, url string) (api.RemoteRequest, error) {
	if !state.ValidName(name) { // check locally: the argument may be a URL with a password, and requests are written to the audit log
		return f.req, usagef("In the name of a remote, use only lower-case letters, digits and hyphens.", "the first argument cannot be the name of a remote")
	}
	if err := f.key.read(); err != nil {
		return f.req, err
	}
	if f.req.Name, f.req.RecoveryKey = name, f.key.text; url == "" {
		return f.req, nil
	}
	parsed, login, err := f.login.Read(ctx, url, c.getenv, c.err)
	if err != nil {
		return f.req, usagef("", "%v", err)
	}
	f.req.URL = parsed.String()
	f.req.Login, err = json.Marshal(login)
	return f.req, err
}

func optionalFlag[T any](into **T, parse func(string) (T, error)) func(string) error {
	return func(text string) error {
		value, err := parse(text)
		*into = &value
		return err
	}
}

// parseAge parses a duration that may also be in days, weeks, months or years. It rejects "6m", which could mean months or minutes.
func parseAge(text string) (time.Duration, error) {
	const day, longest = 24 * time.Hour, 100 * 365 * 24 * time.Hour
	for suffix, unit := range map[string]time.Duration{"min": time.Minute, "d": day, "w": 7 * day, "mo": 31 * day, "y": 365 * day} {
		digits, has := strings.CutSuffix(text, suffix)
		if n, err := strconv.ParseUint(digits, 10, 32); has && err == nil && time.Duration(n) <= longest/unit {
			return time.Duration(n) * unit, nil
		}
	}
	d, err := time.ParseDuration(text)
	if err != nil || d < 0 || d > longest || strings.HasSuffix(text, "m") && !strings.Contains(text, "h") {
		return 0, errors.New("write a duration such as 30min, 36h, 30d, 8w, 6mo or 2y")
	}
	return d, nil
}

// parseRate parses a rate in bytes per second. It also accepts curl's notation, such as 500k or 2M.
func parseRate(text string) (int64, error) {
	text = strings.TrimSuffix(text, "/s")
	if strings.TrimRight(text, "kKmMgG") != text {
		text = strings.ToUpper(text) + "i"
	}
	amount, err := quantity.Parse(text)
	if err != nil {
		return 0, errors.New("write the rate in bytes per second, such as 500kB or 2MiB")
	}
	return (amount + quantity.Milli - 1) / quantity.Milli, nil
}

func newRemoteAddCommand(c *console) *cobra.Command {
	var f remoteFlags
	cmd := &cobra.Command{
		Use:   "add NAME URL",
		Short: "Test and add a remote, and back up to it from now on",
		Long: "Add a remote, which is a destination for backups. The command first tests the remote with a temporary object. From then on,\n" +
			"every volume and database that Isonomia manages is backed up to the remote daily, or as often as its Compose file or HCL\n" +
			"model specifies.\n\n" +
			"Only the recovery key can decrypt the backups once the cluster is lost, so save or confirm it first: see isonomia recovery-key.\n" +
			"A location that contains another cluster's backups can be added only with --read-only and that cluster's recovery key.\n\n" +
			remotelogin.Help,
		Example: "  isonomia backup remote add nas file:///mnt/nas/isonomia\n" +
			"  isonomia backup remote add s3 s3://backups/prod --lock 30d --keep 2y\n" +
			"  isonomia backup remote add box sftp://me@example.org/~/prod --ssh-key-file key",
		Args: between(2, 2),
		RunE: c.withClient(func(cmd *cobra.Command, client *api.Client, args []string) error {
			f.req.ReadOnly = &f.readOnly
			req, err := f.buildRequest(cmd.Context(), c, args[0], args[1])
			if err != nil {
				return err
			}
			added, err := client.AddRemote(cmd.Context(), req)
			if err != nil {
				return err
			}
			if added.ReadOnly {
				return printRemoteChange(c, added, "is added, read-only. See isonomia backup list.")
			}
			return printRemoteChange(c, added, c.prepare("works, and is added. Keep the remote's URL and login in a safe place, together with the recovery key.\nTo back up now: isonomia backup run"))
		}),
	}
	f.register(cmd)
	return cmd
}

func newRemoteSetCommand(c *console) *cobra.Command {
	var f remoteFlags
	var consent remoteConfirmFlags
	var url string
	var login, writable bool
	cmd := &cobra.Command{
		Use:   "set NAME",
		Short: "Change a remote's credentials or settings, or take it over",
		Long: "Change the settings of a remote (a backup destination). Only the settings whose flags you give are changed. New credentials\n" +
			"are tested before they are saved. The command asks for confirmation if snapshots or backups would be lost. A script needs\n" +
			"--yes for a change that makes backups expire.\n\n" +
			"--writable makes this cluster the only cluster that writes to the remote and deletes its old backups. The cluster that wrote\n" +
			"to the remote until now can make no more backups there.\n\n" + remotelogin.Help,
		Example: "  isonomia backup remote set s3 --login\n  isonomia backup remote set nas --keep 90d --limit-rate 2MiB\n  isonomia backup remote set nas --writable",
		Args:    exactlyOne,
		RunE: c.withClient(func(cmd *cobra.Command, client *api.Client, args []string) (err error) {
			login = login || slices.ContainsFunc([]string{"ssh-key-file", "password-file", "host-key", "ca-file"}, cmd.Flags().Changed)
			switch {
			case writable && f.readOnly:
				return usagef("Use only one of the two flags.", "--writable and --read-only contradict each other")
			case writable || cmd.Flags().Changed("read-only"):
				f.req.ReadOnly = &f.readOnly
			case !login && !slices.ContainsFunc([]string{"url", "keep", "lock", "limit-rate", "recovery-key-file", "forget-system"}, cmd.Flags().Changed):
				return usagef("To change the credentials, add --login. See isonomia backup remote set --help.", "nothing to change: give a flag for at least one setting of the remote")
			}
			if login && url == "" {
				if url, err = remoteURL(cmd.Context(), client, args[0]); err != nil {
					return err
				}
			}
			req, err := f.buildRequest(cmd.Context(), c, args[0], url)
			if err != nil {
				return err
			}
			return updateBackupRemote(cmd.Context(), c, client, consent, req)
		}),
	}
	f.register(cmd)
	cmd.Flags().BoolVar(&login, "login", false, "read new credentials from the environment or from files")
	cmd.Flags().BoolVar(&writable, "writable", false, "make this cluster the only cluster that writes to the remote")
	cmd.Flags().StringVar(&url, "url", "", "the new `URL` to which the backups have moved; also reads the credentials again")
	cmd.Flags().BoolVar(&f.req.DropSnapshots, "drop-snapshots", false, "forget the snapshots that exist only on this remote, if they are missing at its location")
	cmd.Flags().StringSliceVar(&f.req.ForgetSystems, "forget-system", nil, "let the backups of the systems with these `NAMES`, which this cluster has not recovered, expire")
	cmd.Flags().BoolVar(&f.req.DisplaceWriter, "displace-writer", false, "take over the remote even if another cluster has written to it since this cluster was recovered")
	consent.register(cmd)
	return cmd
}

func updateBackupRemote(ctx context.Context, c *console, client *api.Client, consent remoteConfirmFlags, req api.RemoteRequest) (err error) {
	change := api.RemotePlanRequest{Set: &req}
	if consent.dryRun {
		return showRemotePlan(ctx, c, client, change)
	}
	if !consent.yes && c.cannotAsk() {
		if err := refuseExpiringBackups(ctx, c, client, req); err != nil {
			return err
		}
	}
	if req.Plan, err = consent.confirmPlan(ctx, c, client, change, "Change remote "+req.Name+"?"); err != nil {
		return err
	}
	changed, err := client.SetRemote(ctx, req)
	if err != nil {
		return err
	}
	if takesOver := req.ReadOnly != nil && !*req.ReadOnly; takesOver {
		return printRemoteChange(c, changed, "is written by this cluster now, and by no other cluster.")
	}
	return printRemoteChange(c, changed, "is changed.")
}

// refuseExpiringBackups stops a script without --yes from making backups expire. The other losses of a change have flags of their own.
func refuseExpiringBackups(ctx context.Context, c *console, client *api.Client, req api.RemoteRequest) error {
	if req.Keep == nil && req.ReadOnly == nil && req.ForgetSystems == nil {
		return nil
	}
	p, err := client.PlanRemote(ctx, api.RemotePlanRequest{Set: &req})
	if err != nil || len(p.Backups)+len(p.Forgotten) == 0 && p.Unread == "" {
		return err
	}
	fmt.Fprint(c.err, renderRemotePlan(p, c.now()))
	return c.needsYes(false, "a change that makes backups expire")
}

// remoteURL returns the URL of a backup remote. For an unknown remote it returns "", and leaves the error to the next request.
func remoteURL(ctx context.Context, client *api.Client, name string) (string, error) {
	all, err := client.Remotes(ctx)
	if i := slices.IndexFunc(all, func(r api.Remote) bool { return r.Name == name }); i >= 0 {
		return all[i].URL, nil
	}
	return "", err
}

func printRemoteChange(c *console, r api.RemoteChanged, what string) error {
	if c.json {
		return c.printJSON(r)
	}
	c.sayf("Remote %s %s", oneLine(r.Name), what)
	for _, warning := range r.Warnings {
		c.warn(warning)
	}
	return nil
}

func newRemoteListCommand(c *console) *cobra.Command {
	return &cobra.Command{
		Use:     "list",
		Short:   "List the backup remotes",
		Example: "  isonomia backup remote list\n  isonomia backup remote list --json",
		Args:    noArguments,
		RunE: c.withClient(func(cmd *cobra.Command, client *api.Client, _ []string) error {
			list, err := client.Remotes(cmd.Context())
			switch {
			case err != nil:
			case c.json:
				err = printList(c, list)
			case len(list) == 0:
				c.sayf("There is no remote to store backups on. Add one: isonomia backup remote add NAME URL")
			default:
				_, err = fmt.Fprint(c.out, renderRemotes(list, c.now(), c.paint(), c.wrapWidth()))
			}
			return err
		}),
	}
}

func renderRemotes(list []api.Remote, now time.Time, p painter, width int) string {
	var t table
	t.head(p, "NAME", "URL", "ACCESS", "KEEP", "LOCK", "RATE", "LAST BACKUP", "PROBLEM")
	for _, r := range list {
		access, lock, rate, last := "writable", "", "", timeAgoOrNeverCell(now, r.LastBackup, p)
		if r.ReadOnly {
			access, last = "read-only", plain("-")
		}
		if r.Lock > 0 {
			lock = duration(r.Lock)
		}
		if r.LimitRate > 0 {
			rate = byteSize(r.LimitRate) + "/s"
		}
		t.row(plain(r.Name), plain(r.URL), plain(access), plain(duration(r.Keep)), plain(lock), plain(rate), last, cell{cmp.Or(r.Problem, r.Failure, r.Damage), p.red})
	}
	return t.render(width)
}

func newRemoteRemoveCommand(c *console) *cobra.Command {
	var consent remoteConfirmFlags
	var dropSnapshots bool
	cmd := &cobra.Command{
		Use:   "remove NAME",
		Short: "Stop backing up to a remote",
		Long: "Remove a remote (a backup destination), with its credentials and keys, from the cluster. The backups on the remote are not\n" +
			"deleted, and the current recovery key can still decrypt them.",
		Example: "  isonomia backup remote remove nas",
		Args:    exactlyOne,
		RunE: c.withClient(func(cmd *cobra.Command, client *api.Client, args []string) error {
			if consent.dryRun {
				return showRemotePlan(cmd.Context(), c, client, api.RemotePlanRequest{Remove: args[0]})
			}
			gone, err := removeRemote(cmd.Context(), c, client, consent, args[0], dropSnapshots)
			if err != nil {
				return err
			}
			return printRemoteChange(c, api.RemoteChanged{Remote: gone, Warnings: []string{}}, "is removed. Its backups stay in "+oneLine(gone.URL))
		}),
	}
	cmd.Flags().BoolVar(&dropSnapshots, "drop-snapshots", false, "forget the snapshots that exist only on this remote")
	consent.register(cmd)
	return cmd
}

func removeRemote(ctx context.Context, c *console, client *api.Client, consent remoteConfirmFlags, name string, dropSnapshots bool) (api.Remote, error) {
	if err := c.needsYes(consent.yes, "backup remote remove"); err != nil {
		return api.Remote{}, err
	}
	question := "Stop backing up to " + oneLine(name) + "? You will need the recovery key to read the backups that are stored there."
	switch agreed, err := consent.confirmPlan(ctx, c, client, api.RemotePlanRequest{Remove: name}, question); {
	case err != nil:
		return api.Remote{}, err
	case !dropSnapshots:
		return client.RemoveRemote(ctx, name)
	case agreed != nil:
		return client.RemoveRemoteAsPlanned(ctx, *agreed)
	}
	return client.RemoveRemoteWithSnapshots(ctx, name)
}
