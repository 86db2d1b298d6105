package cli

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"os"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"github.com/isonomia-mesh/isonomia/cli/modules"
	"github.com/isonomia-mesh/isonomia/cli/people"
	"github.com/isonomia-mesh/isonomia/cli/secrets"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// access returns the console functions that package people needs.
func (c *console) access() people.Console {
	return people.Console{Client: c.client, Getenv: c.getenv, Now: c.now, Duration: duration, Nothing: c.emptyListMessage, Context: c.requestedContext, Note: c.note,
		Exact: func(n int) cobra.PositionalArgs { return []cobra.PositionalArgs{noArguments, exactlyOne}[n] }, None: subcommandOnly, TokenIDs: completeTokens(c),
		Token: func(file string) (string, error) { return readToken("", file, c.getenv) },
		Answer: func(v any, say func() string) error {
			if c.json {
				return c.printJSON(v)
			}
			_, err := fmt.Fprint(c.out, say())
			return err
		},
		Table: func(head []string, rows [][]string) string { return plainTable(c.paint(), c.wrapWidth(), head, rows) }}
}

// forSecrets returns the console functions that package secrets needs.
func (c *console) forSecrets() secrets.Console {
	return secrets.Console{Console: c.access(), Flag: systemFlag, Names: completeSecrets(c), Warn: c.warn, Hinted: c.adaptHintToCommandLine, Consent: c.askOrWarn, Value: func(_ context.Context, question string) (io.Reader, error) {
		if !c.canAsk || !term.IsTerminal(int(os.Stdin.Fd())) {
			return c.in, nil
		}
		fmt.Fprint(c.err, c.prefixClusterAndSystem(question))
		typed, err := term.ReadPassword(int(os.Stdin.Fd()))
		fmt.Fprintln(c.err)
		return bytes.NewReader(typed), err
	}}
}

// askOrWarn is for a command that scripts run without --yes: a person is asked, and a script is warned.
func (c *console) askOrWarn(ctx context.Context, yes bool, warning, question string) error {
	fmt.Fprint(c.err, renderWarnings([]string{warning}, painter{c.colorErr}, c.wrapWidth()))
	if yes || !c.canAsk || c.json {
		return nil
	}
	return c.confirm(ctx, question)
}

// forModules returns the console functions that package modules needs.
func (c *console) forModules() modules.Console {
	return modules.Console{Console: c.access(), Flag: systemFlag, Services: completeServices(c), Exec: c.execSurely}
}

func completeSecrets(c *console) cobra.CompletionFunc {
	return completer(c, func(ctx context.Context, cmd *cobra.Command, client *api.Client) (names []string) {
		system, _ := cmd.Flags().GetString("system")
		all, _ := client.Secrets(ctx, system)
		for _, s := range all {
			names = append(names, s.Name)
		}
		return names
	})
}

func plainTable(p painter, width int, head []string, rows [][]string) string {
	var t table
	t.head(p, head...)
	for _, row := range rows {
		cells := make([]cell, len(row))
		for i, text := range row {
			cells[i] = plain(text)
		}
		t.row(cells...)
	}
	return t.render(width)
}
