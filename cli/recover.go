package cli

import (
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/isonomia-mesh/isonomia/cli/internal/remotelogin"
	"github.com/isonomia-mesh/isonomia/node/api"
)

func newRecoverCommand(c *console) *cobra.Command {
	var yes bool
	var key recoveryKey
	site := newSiteRecovery(c)
	cmd := &cobra.Command{
		Use:   "recover",
		Short: "Continue after the loss of most voters, or from a backup",
		Long: "Continue a cluster that has lost more than half of its voters for good, and so has no leader. It continues from the\n" +
			"newest raft log among the nodes that answer; at first, this node is the only voter. You see first what each node has,\n" +
			"which voters do not answer, and what may be lost with them. Running services are not restarted. The command is refused\n" +
			"while any node has a leader, or while a majority of the voters answers.\n\n" +
			"Do not use it when the network is broken and the other voters are alive: repair the network. Otherwise exclusive\n" +
			"services run on both sides, and what is deployed on the other side is lost.\n\n" +
			"Run it on a voter or a standby if you can. Any other node needs the recovery key to read the secrets: see docs/reference/SECURITY.md.\n\n" +
			"A voter that comes back later does not form a second cluster: it sets its raft log aside and joins this one.\n\n" +
			"Keep this node running until others have joined it. If it was switched off before that, and the other nodes have\n" +
			"continued without it, do not just start it again, because they would lose what they decided since: see docs/guides/RUNBOOK.md.\n\n" +
			recoverSiteHelp + "\n\n" + remotelogin.Help,
		Example: "  isonomia recover\n  isonomia recover --recovery-key-file recovery.key\n  isonomia recover --yes --json\n" +
			"  isonomia recover --from s3://backups/shop --recovery-key-file recovery.key",
		Args:              noArguments,
		ValidArgsFunction: cobra.NoFileCompletions,
		RunE: c.withClient(func(cmd *cobra.Command, client *api.Client, _ []string) error {
			if site.meant() {
				return site.run(cmd.Context(), client, &key, yes)
			}
			return rebuild(c, cmd, client, rebuilding[api.Recovery]{
				key: &key, yes: yes, question: "Are they lost for good, and shall the cluster go on without them?", render: renderRecovery,
				call: func(digest string) (api.Recovery, error) {
					return client.Recover(cmd.Context(), api.RecoverRequest{Digest: digest, RecoveryKey: key.text})
				},
				digest: func(r api.Recovery) string { return r.Digest },
				done: func(api.Recovery) string {
					return "The cluster goes on. See isonomia members and isonomia status --all; use isonomia remove for nodes that will not come back."
				},
			})
		}),
	}
	cmd.Flags().BoolVarP(&yes, "yes", "y", false, "do not ask")
	key.flag(cmd)
	cmd.Flags().AddFlagSet(site.flags)
	return cmd
}

// laterText is the warning for a node that has been in an earlier rebuild of the cluster.
const laterText = "%s has been in a cluster that was rebuilt before, by a node that does not answer now. Changes made in that cluster will be lost. If you can, start the missing node instead."

func renderRecovery(w io.Writer, r api.Recovery, p painter, width int) {
	var t table
	t.head(p, "NODE", "ROLE", "LOG ENDS AT", "COMMITTED", "")
	for _, n := range r.Nodes {
		role, end, note := "", "no log", n.Error
		if n.Voter {
			role = "voter"
		}
		if n.Last > 0 {
			end = fmt.Sprintf("%s, term %s", number(n.Last), number(n.Term))
		}
		if n.Chosen {
			note = "the cluster goes on from this"
		}
		t.row(plain(n.Name), plain(role), plain(end), plain(number(n.Index)), plain(note))
	}
	fmt.Fprint(w, t.render(width))
	say := func(format string, args ...any) { fmt.Fprintf(w, format+"\n", args...) }
	say("%d of %d voters are not there, or have no log any more: %s. Changes after log entry %d that only they know will be lost.", len(r.Silent), len(r.Voters), oneLine(strings.Join(r.Silent, ", ")), r.Index)
	for _, n := range r.Newest {
		say("The newest known deployment of %s is generation %d, made at %s.", oneLine(n.System), n.Generation, n.At.UTC().Format(time.RFC3339))
	}
	sayClosed(w, r.Reconstruction)
	if r.Later != "" {
		say(laterText, oneLine(r.Later))
	}
	if len(r.Missing) > 0 {
		say("Members that do not answer: %s. They count as down, and are members still.", oneLine(strings.Join(r.Missing, ", ")))
	}
	say("If the missing voters are in fact alive and form their own cluster, exclusive services run on both sides until the two reconnect. Changes made on the other side are then lost.")
}
