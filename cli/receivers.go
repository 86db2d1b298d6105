package cli

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/isonomia-mesh/isonomia/internal/text/textfile"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
)

var receiverKinds = []state.ReceiverKind{state.ReceiverWebhook, state.ReceiverSlack, state.ReceiverDiscord, state.ReceiverNtfy,
	state.ReceiverMail, state.ReceiverAlertmanager, state.ReceiverCommand, state.ReceiverHeartbeat}

func newReceiverCommand(c *console) *cobra.Command {
	list := &cobra.Command{
		Use:     "list",
		Short:   "List the receivers of alerts, without their secret URLs",
		Example: "  isonomia alerts receiver list --json",
		Args:    noArguments,
		RunE: c.withAlerts(func(_ *cobra.Command, _ *api.Client, all api.Alerts, _ []string) error {
			return c.printJSONOrText(all.Receivers, renderAlertReceivers(all.Receivers, c.now(), c.paint(), c.wrapWidth()))
		}),
	}
	return withSubcommands(&cobra.Command{
		Use:     "receiver",
		Short:   "Configure the receivers to which alerts are sent",
		Example: "  isonomia alerts receiver add ops slack < url.txt\n  isonomia alerts receiver list",
	}, newReceiverAddCommand(c), list,
		newReceiverChangeCommand(c, "remove", "Remove receivers of alerts", (*api.Client).RemoveReceiver),
		newReceiverChangeCommand(c, "mute", "Stop sending alerts to receivers until they are unmuted", (*api.Client).MuteReceiver),
		newReceiverChangeCommand(c, "unmute", "Resume sending alerts to muted receivers", (*api.Client).UnmuteReceiver))
}

func renderAlertReceivers(receivers []api.Receiver, now time.Time, p painter, width int) string {
	if len(receivers) == 0 {
		return noReceiversMessage
	}
	var rows [][]string
	for _, r := range receivers {
		note := ""
		switch {
		case r.Muted:
			note = "muted"
		case r.Failure != "":
			note = "failing for " + ago(now, r.FailingSince) + ": " + r.Failure
		case r.Stopped:
			note = "not called while there are problems"
		}
		rows = append(rows, []string{r.Name, r.Kind, r.Severity, cmp.Or(strings.Join(r.Systems, ", "), "all"), note})
	}
	return plainTable(p, width, []string{"RECEIVER", "KIND", "SEVERITY", "SYSTEMS", "NOTE"}, rows)
}

func alertReceiverNames(all api.Alerts) []string {
	names := []string{}
	for _, r := range all.Receivers {
		names = append(names, r.Name)
	}
	return names
}

func completeAlertReceivers(c *console) cobra.CompletionFunc {
	return completer(c, func(ctx context.Context, _ *cobra.Command, client *api.Client) []string {
		all, _ := client.Alerts(ctx)
		return alertReceiverNames(all)
	})
}

func newReceiverChangeCommand(c *console, verb, short string, change func(*api.Client, context.Context, string) error) *cobra.Command {
	var every bool
	cmd := &cobra.Command{
		Use:               verb + " [NAME...]",
		Short:             short,
		Example:           "  isonomia alerts receiver " + verb + " ops",
		Args:              cobra.ArbitraryArgs,
		ValidArgsFunction: completeAlertReceivers(c),
		RunE: c.withAlerts(func(cmd *cobra.Command, client *api.Client, all api.Alerts, names []string) error {
			if every == (len(names) > 0) {
				return usagef("See isonomia alerts receiver list.", "give either the names of receivers or --all")
			}
			if every {
				names = alertReceiverNames(all)
			}
			for _, name := range names {
				if err := change(client, cmd.Context(), name); err != nil {
					return err
				}
				c.sayf("The receiver %s is %sd.", oneLine(name), verb)
			}
			return c.printJSONOrText(map[string][]string{verb + "d": names}, "")
		}),
	}
	cmd.Flags().BoolVar(&every, "all", false, verb+" all receivers")
	return cmd
}

type alertReceiverFiles struct{ url, secret, ca string }

func newReceiverAddCommand(c *console) *cobra.Command {
	var req api.ReceiverRequest
	var files alertReceiverFiles
	cmd := &cobra.Command{
		Use:   "add NAME KIND [URL... | -- COMMAND...]",
		Short: "Add a receiver, which is a destination for alerts",
		Long: "Add a receiver, which is a destination for alerts. KIND is webhook, slack, discord, ntfy, mail, alertmanager, command or\n" +
			"heartbeat.\n\n" +
			"A receiver's URL is a secret, so the command reads the URL from standard input or from --url-file, and never shows it again.\n" +
			"Only the URL of a mail server or of Alertmanager may be given as an argument, and only if it contains no password.\n\n" +
			"For mail, smtp:// requires STARTTLS, smtps:// uses TLS, and smtp+plain:// is unencrypted, for a local relay. A command\n" +
			"receiver gets the alerts as JSON on standard input. A heartbeat receiver is a URL that the cluster calls regularly while\n" +
			"there is no problem, so that an external monitor can alert you when the calls stop.",
		Example: "  isonomia alerts receiver add ops slack < url.txt\n" +
			"  isonomia alerts receiver add watch heartbeat --url-file ping.txt\n" +
			"  isonomia alerts receiver add admins mail smtp://bot@example.org \\\n" +
			"    --secret-file password.txt --from bot@example.org --to ops@example.org\n" +
			"  isonomia alerts receiver add sms command --severity critical -- /opt/sms",
		Args: between(2, -1),
		RunE: c.withClient(func(cmd *cobra.Command, client *api.Client, args []string) error {
			if err := parseReceiverArgs(&req, args); err != nil {
				return err
			}
			if err := files.read(c, &req); err != nil {
				return err
			}
			added, err := client.AddReceiver(cmd.Context(), req)
			if err != nil {
				return err
			}
			text := "The receiver " + req.Name + " is added. To test it: isonomia alerts test " + req.Name + "\n"
			if added.SigningKey != "" {
				text += "Messages to this receiver are signed with this key, which is not shown again:\n" + added.SigningKey + "\n"
			}
			return c.printJSONOrText(added, text)
		}),
	}
	flags := cmd.Flags()
	flags.StringVar(&files.url, "url-file", "", "read the URL from `FILE`; for Alertmanager, one line for each instance")
	flags.StringVar(&files.secret, "secret-file", "", "read the signing key, mail password or bearer token from `FILE`; - is standard input")
	flags.StringVar(&files.ca, "ca-file", "", "trust only the certificate authorities in `FILE`")
	flags.StringVar(&req.Severity, "severity", api.SeverityWarning, "minimum `SEVERITY` of the alerts to send: critical, warning or info")
	flags.StringSliceVar(&req.Systems, "system", nil, "send only alerts about these `SYSTEMS` (deployed projects), and about a lost quorum")
	flags.StringVar(&req.Endpoint.Label, "label", "", "`NAME` of the cluster to show in messages (default: the cluster's id)")
	flags.StringVar(&req.Endpoint.From, "from", "", "send mail from `ADDRESS`")
	flags.StringArrayVar(&req.Endpoint.To, "to", nil, "send mail to `ADDRESS`; may be repeated")
	flags.StringVar(&req.Endpoint.User, "user", "", "run the command as `USER` (default: nobody)")
	flags.BoolVar(&req.Replace, "replace", false, "replace an existing receiver with the same name")
	return cmd
}

// parseReceiverArgs fills req from the arguments of "receiver add". Its errors quote no argument, because a misplaced one may be a secret URL.
func parseReceiverArgs(req *api.ReceiverRequest, args []string) error {
	kind, rest := state.ReceiverKind(args[1]), args[2:]
	req.Name, req.Kind = args[0], args[1]
	switch {
	case strings.ContainsAny(req.Name, ":/") || !slices.Contains(receiverKinds, kind):
		return usagef("The kinds are webhook, slack, discord, ntfy, mail, alertmanager, command and heartbeat.", "the first two arguments must be a name and a kind of receiver")
	case kind == state.ReceiverCommand:
		req.Endpoint.Command = rest
	case len(rest) > 0 && kind != state.ReceiverMail && kind != state.ReceiverAlertmanager || slices.ContainsFunc(rest, hasURLPassword):
		return usagef("Give the URL on standard input, or with --url-file.", "this URL is a secret, so it cannot be an argument: every user of this machine can read a command's arguments")
	default:
		req.Endpoint.URLs = rest
	}
	return nil
}

func hasURLPassword(raw string) (has bool) {
	if u, err := url.Parse(raw); err == nil {
		_, has = u.User.Password()
	}
	return has
}

func (f alertReceiverFiles) read(c *console, req *api.ReceiverRequest) (err error) {
	e := &req.Endpoint
	if len(e.URLs) == 0 && state.ReceiverKind(req.Kind) != state.ReceiverCommand {
		f.url = cmp.Or(f.url, "-")
	}
	if f.url == "-" && f.secret == "-" {
		return usagef("Put one of them into a file, and use --url-file or --secret-file.", "the URL and the secret cannot both come from standard input")
	}
	urls, err := c.readSettingFile(f.url, "URL")
	if err != nil {
		return err
	}
	for line := range strings.Lines(urls) {
		if line = strings.TrimSpace(line); line != "" {
			e.URLs = append(e.URLs, line)
		}
	}
	if e.Secret, err = c.readSettingFile(f.secret, "secret"); err != nil {
		return err
	}
	e.CA, err = c.readSettingFile(f.ca, "certificate")
	return err
}

// readSettingFile returns the trimmed text of a file. The name "-" reads standard input, and "" returns an empty string.
func (c *console) readSettingFile(file, what string) (_ string, err error) {
	var text []byte
	switch file {
	case "":
		return "", nil
	case "-":
		in, failed := c.secretInput("The " + what + " (not shown): ")
		if failed != nil {
			return "", failed
		}
		text, err = textfile.Read(in, state.MaxSecret)
	default:
		text, err = textfile.ReadFile(file, state.MaxSecret)
	}
	if e, ok := errors.AsType[*fs.PathError](err); ok {
		err = e.Err // omit the path, because the user may have passed the secret itself as the path
	}
	if err != nil {
		return "", usagef("", "read the file with the %s: %v", what, err)
	}
	if trimmed := strings.TrimSpace(string(text)); trimmed != "" {
		return trimmed, nil
	}
	return "", usagef("See --help.", "the %s is empty", what)
}
