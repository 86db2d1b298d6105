package cli

import (
	"cmp"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/isonomia-mesh/isonomia/internal/text/textfile"
	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// reconstructedWithin is how long the rebuilt cluster may take to elect a leader.
const reconstructedWithin = time.Minute

func newReconstructCommand(c *console) *cobra.Command {
	var yes bool
	var from string
	var key recoveryKey
	cmd := &cobra.Command{
		Use:   "reconstruct",
		Short: "Rebuild a cluster after every node has lost its raft log",
		Long: "Rebuild a cluster when no node has its raft log any more. The raft log is the replicated record of the cluster's\n" +
			"configuration. Every node also keeps a local copy of that configuration, called the journal, and the cluster is rebuilt from\n" +
			"the newest journal. The command first shows what each node has, and which nodes do not respond.\n\n" +
			"Changes from the last seconds before the loss may be missing. Running services are not restarted. The command refuses to run\n" +
			"while any node still has a leader or a raft log.",
		Example: "  isonomia reconstruct\n  isonomia reconstruct --from n2\n  isonomia reconstruct --yes --json",
		Args:    noArguments,
		RunE: c.withClient(func(cmd *cobra.Command, client *api.Client, _ []string) error {
			return rebuild(c, cmd, client, rebuilding[api.Reconstruction]{
				key: &key, yes: yes, question: "Rebuild the cluster from this journal?", render: renderReconstruction,
				call: func(digest string) (api.Reconstruction, error) {
					return client.Reconstruct(cmd.Context(), api.ReconstructRequest{Digest: digest, From: from, RecoveryKey: key.text})
				},
				digest: func(r api.Reconstruction) string { return r.Digest },
				done: func(r api.Reconstruction) string {
					return fmt.Sprintf("The cluster goes on from the journal of %s, which is that node's copy of the configuration. See isonomia members and isonomia status --all.", oneLine(r.From))
				},
			})
		}),
	}
	cmd.Flags().StringVar(&from, "from", "", "rebuild from the journal of this `NODE` (default: the newest journal)")
	_ = cmd.RegisterFlagCompletionFunc("from", completeNodes(c))
	cmd.Flags().BoolVarP(&yes, "yes", "y", false, "do not ask for confirmation")
	key.flag(cmd)
	return cmd
}

// rebuilding holds the steps that differ between recover and reconstruct. Both show a survey, ask, and rebuild the cluster.
type rebuilding[R any] struct {
	key      *recoveryKey
	yes      bool
	question string
	call     func(digest string) (R, error) // an empty digest is a dry run
	digest   func(R) string                 // of the survey that was shown
	render   func(w io.Writer, r R, p painter, width int)
	done     func(R) string // the final message
}

func rebuild[R any](c *console, cmd *cobra.Command, client *api.Client, b rebuilding[R]) error {
	if err := c.needsYes(b.yes, cmd.Name()); err != nil {
		return err
	}
	if err := b.key.read(); err != nil {
		return err
	}
	look, err := b.call("")
	if err != nil {
		return err
	}
	c.printContext()
	b.render(c.talk(), look, c.paint(), c.wrapWidth())
	if !b.yes {
		if err := c.confirm(cmd.Context(), b.question); err != nil {
			return err
		}
	}
	done, err := b.call(b.digest(look))
	if err == nil {
		err = c.awaitLeader(cmd, client)
	}
	if err != nil {
		return err
	}
	return c.printJSONOrSayf(done, "%s", b.done(done))
}

// recoveryKey is the cluster's recovery key, read from a file.
type recoveryKey struct{ file, text string }

func (k *recoveryKey) flag(cmd *cobra.Command) {
	cmd.Flags().StringVar(&k.file, "recovery-key-file", "", "`FILE` with the cluster's recovery key, which decrypts its secrets if no manager is left")
}

func (k *recoveryKey) read() error {
	if k.file == "" {
		return nil
	}
	text, err := textfile.ReadFile(k.file, textfile.MaxSetting)
	if err != nil {
		return usagef("", "read the recovery key: %v", err)
	}
	k.text = string(text)
	return nil
}

// sayClosed names the secrets that nobody can read any more.
func sayClosed(w io.Writer, r api.Reconstruction) {
	if len(r.Closed) > 0 {
		fmt.Fprintf(w, "This node cannot read these secrets: %s. Running services keep their values. Run this command on a voter or a "+
			"standby node, or add --recovery-key-file FILE, or set the secrets again afterwards.\n", oneLine(strings.Join(r.Closed, ", ")))
	}
	if len(r.ClosedStates) > 0 {
		fmt.Fprintf(w, "Without the recovery key, the existing snapshots of %s can be restored only on the nodes that store them.\n", oneLine(strings.Join(r.ClosedStates, ", ")))
	}
}

// awaitLeader waits until the node answers again and knows a leader.
func (c *console) awaitLeader(cmd *cobra.Command, client *api.Client) error {
	ctx := cmd.Context()
	if wait.Retry(ctx, reconstructedWithin, firstPollInterval, func() bool {
		s, err := client.Status(ctx, "default", true)
		return err == nil && s.Leader != "" && s.Index > 0
	}) {
		return nil
	}
	return cmp.Or[error](ctx.Err(), &api.Error{Code: api.CodeNoQuorum, Message: fmt.Sprintf("the rebuilt cluster still has no leader after %v", reconstructedWithin), Hint: "See the agent's log."})
}

func renderReconstruction(w io.Writer, r api.Reconstruction, p painter, width int) {
	var t table
	t.head(p, "NODE", "ENTRY", "GENERATIONS", "")
	for _, n := range r.Nodes {
		note := n.Error
		switch {
		case n.Chosen:
			note = "the cluster continues from this journal"
		case n.Conflict:
			note = "has the same entry number as the chosen journal, but different content: see --from"
		}
		var gens []string
		for _, system := range slices.Sorted(maps.Keys(n.Generations)) {
			gens = append(gens, fmt.Sprintf("%s %d", system, n.Generations[system]))
		}
		t.row(plain(n.Name), plain(number(n.Index)), plain(strings.Join(gens, ", ")), plain(note))
	}
	fmt.Fprint(w, t.render(width))
	sayClosed(w, r)
	if r.Later != "" {
		fmt.Fprintf(w, laterText+"\n", oneLine(r.Later))
	}
	if len(r.Missing) > 0 {
		fmt.Fprintf(w, "Members that do not answer: %s. These nodes are treated as down, and remain members of the cluster.\n", oneLine(strings.Join(r.Missing, ", ")))
	}
}
