package cli

import (
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/isonomia-mesh/isonomia/cli/remotelogin"
	"github.com/isonomia-mesh/isonomia/node/api"
)

func newRecoverCommand(c *console) *cobra.Command {
	var yes bool
	var key recoveryKey
	site := newSiteRecovery(c)
	cmd := &cobra.Command{
		Use:   "recover",
		Short: "Recover from a lost quorum, or restore a cluster from backup",
		Long: "Recover a cluster that has permanently lost more than half of its voters, and therefore has no leader. Voters are the\n" +
			"manager nodes that store the raft log and elect the leader. The cluster continues from the newest raft log among the nodes\n" +
			"that respond. At first, this node is the only voter. Running services are not restarted.\n\n" +
			"The command first shows what each node has, which voters do not respond, and what may be lost with those voters. It refuses\n" +
			"to run while any node has a leader, or while a majority of the voters responds.\n\n" +
			"Do not use this command if the other voters are still running and only the network is broken. Repair the network instead.\n" +
			"Otherwise, services that must never run twice will run on both sides, and deployments made on the other side will be lost.\n\n" +
			"If you can, run the command on a voter or a standby (a manager that also stores the raft log). Any other node needs the\n" +
			"recovery key to read the secrets: see docs/reference/SECURITY.md.\n\n" +
			"A lost voter that comes online later does not form a second cluster. It sets its own raft log aside and joins the recovered\n" +
			"cluster.\n\n" +
			"Keep this node running until other nodes have joined it. If this node was switched off before that, and the other nodes have\n" +
			"continued without it, do not simply start it again. The other nodes would lose all changes that they have made since: see\n" +
			"docs/guides/RUNBOOK.md.\n\n" +
			recoverSiteHelp + "\n\n" + remotelogin.Help,
		Example: "  isonomia recover\n  isonomia recover --recovery-key-file recovery.key\n  isonomia recover --yes --json\n" +
			"  isonomia recover --from s3://backups/shop --recovery-key-file recovery.key",
		Args: noArguments,
		RunE: c.withClient(func(cmd *cobra.Command, client *api.Client, _ []string) error {
			if site.hasAnyFlag() {
				return site.run(cmd.Context(), client, &key, yes)
			}
			return rebuild(c, cmd, client, rebuilding[api.Recovery]{
				key: &key, yes: yes, question: "Are those voters lost for good, and should the cluster continue without them?", render: renderRecovery,
				call: func(digest string) (api.Recovery, error) {
					return client.Recover(cmd.Context(), api.RecoverRequest{Digest: digest, RecoveryKey: key.text})
				},
				digest: func(r api.Recovery) string { return r.Digest },
				done: func(api.Recovery) string {
					return "The cluster goes on without the lost voters. See isonomia members and isonomia status --all. Use isonomia remove for nodes that will not return."
				},
			})
		}),
	}
	cmd.Flags().BoolVarP(&yes, "yes", "y", false, "do not ask for confirmation")
	key.flag(cmd)
	cmd.Flags().AddFlagSet(site.flags)
	return cmd
}

// laterText is the warning for a node that has been in an earlier rebuild of the cluster.
const laterText = "%s took part in an earlier rebuild of this cluster, and the node that ran that rebuild does not answer now. Changes made in that " +
	"rebuilt cluster will be lost. If you can, start the missing node instead of continuing."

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
			note = "the cluster continues from this log"
		}
		t.row(plain(n.Name), plain(role), plain(end), plain(number(n.Index)), plain(note))
	}
	fmt.Fprint(w, t.render(width))
	say := func(format string, args ...any) { fmt.Fprintf(w, format+"\n", args...) }
	say("%d of %d voters do not answer, or have no raft log any more: %s. Changes after log entry %d that only those voters have stored will be lost.", len(r.Silent), len(r.Voters), oneLine(strings.Join(r.Silent, ", ")), r.Index)
	for _, n := range r.Newest {
		say("The newest known deployment of %s is generation %d, made at %s.", oneLine(n.System), n.Generation, n.At.UTC().Format(time.RFC3339))
	}
	sayClosed(w, r.Reconstruction)
	if r.Later != "" {
		say(laterText, oneLine(r.Later))
	}
	if len(r.Missing) > 0 {
		say("Members that do not answer: %s. These nodes are treated as down, and remain members of the cluster.", oneLine(strings.Join(r.Missing, ", ")))
	}
	say("If the missing voters are in fact alive and form their own cluster, exclusive services (which must never run twice) " +
		"run on both sides until the two sides reconnect. Changes made on the other side are then lost.")
}
