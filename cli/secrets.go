package cli

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"github.com/isonomia-mesh/isonomia/node/api"
)

// maxSecretInput limits how many bytes of a value are read. The node has a lower limit, and reports it.
const maxSecretInput = 1 << 20

// newSecretCommand returns the command isonomia secret.
func newSecretCommand(c *console) *cobra.Command {
	return withSubcommands(&cobra.Command{
		Use:   "secret",
		Short: "Set, list, show and remove passwords and keys for services",
		Long: "Manage secrets, such as passwords and keys, for services. An HCL model refers to a secret as secret.NAME. The cluster stores secrets encrypted.\n" +
			"Only managers, and the nodes that run a service which uses a secret, can read that secret.",
		Example: "  isonomia secret set db-password < password.txt\n  isonomia secret list",
		RunE: func(cmd *cobra.Command, _ []string) error {
			return &api.Error{Code: api.CodeUsage, Message: "secret needs a subcommand: set, import, list, show, history or remove", Hint: "see isonomia secret --help"}
		},
	}, newSecretSetCommand(c), withFileArguments(newSecretImportCommand(c)), newSecretListCommand(c), newSecretShowCommand(c), newSecretHistoryCommand(c), newSecretRemoveCommand(c))
}

func newSecretSetCommand(c *console) *cobra.Command {
	req, file, waiting := api.SecretRequest{}, "", secretWaitOptions{}
	cmd := &cobra.Command{
		Use:   "set NAME",
		Short: "Set the value of a secret, from standard input or a file",
		Long: "Set the value of a secret, from standard input or a file. At a terminal, the command prompts for the value and does not echo it. Services that use the secret are\n" +
			"restarted, as in an upgrade. If the new value does not work, the old instance keeps running, provided that the old and the new instance can run at the same time.",
		Example: "  isonomia secret set db-password < password.txt\n  isonomia secret set tls-key --file server.key --system shop --wait",
		Args:    exactlyOne, ValidArgsFunction: completeSecrets(c),
		RunE: c.withClient(func(cmd *cobra.Command, client *api.Client, args []string) (err error) {
			if err := waiting.check(cmd); err != nil {
				return err
			}
			req.Name = args[0]
			if req.Value, err = readSecretValue(c, file, req.Name); err != nil {
				return err
			}
			done, err := client.SetSecret(cmd.Context(), req)
			if err != nil {
				return err
			}
			if c.warn(done.Warning); !waiting.wait {
				return c.printJSONOrText(done, c.describeSecretSet(done))
			}
			awaited, text, err := c.awaitSecrets(cmd.Context(), []api.SecretSet{done}, waiting)
			if err != nil {
				return err
			}
			return c.printJSONOrText(awaited[0], text)
		}),
	}
	systemFlag(cmd, &req.System)
	waiting.addFlags(cmd)
	cmd.Flags().StringVar(&file, "file", "", "`FILE` with the value (default: standard input)")
	return cmd
}

// readSecretValue reads a file or standard input, never the command line, which other users can see.
func readSecretValue(c *console, file, name string) (_ []byte, err error) {
	var from io.Reader
	if file != "" && file != "-" {
		f, err := os.Open(file)
		if err != nil {
			return nil, &api.Error{Code: api.CodeUsage, Message: err.Error()}
		}
		defer f.Close()
		from = f
	} else if from, err = c.secretInput("Value of " + name + ": "); err != nil {
		return nil, err
	}
	return io.ReadAll(io.LimitReader(from, maxSecretInput))
}

// secretInput returns standard input. On a terminal it prompts, without echo.
func (c *console) secretInput(question string) (io.Reader, error) {
	if !c.canAsk || !term.IsTerminal(int(os.Stdin.Fd())) {
		return c.in, nil
	}
	fmt.Fprint(c.err, c.prefixClusterAndSystem(question))
	typed, err := term.ReadPassword(int(os.Stdin.Fd()))
	fmt.Fprintln(c.err)
	return bytes.NewReader(typed), err
}

func (c *console) describeSecretSet(s api.SecretSet) string {
	switch {
	case s.Unchanged:
		return fmt.Sprintf("%s has that value already.\n", s.Name)
	case len(s.Services) == 0 && len(s.Ingresses) > 0:
		return fmt.Sprintf("%s is changed. These ingresses get the new value without a restart: %s.\n", s.Name, strings.Join(s.Ingresses, ", "))
	case len(s.Services) == 0:
		return fmt.Sprintf("%s is set. An HCL model refers to it as secret.%s.\n", s.Name, s.Name)
	}
	return c.prepare(fmt.Sprintf("%s is changed. These services restart: %s. See isonomia status.\n", s.Name, strings.Join(s.Services, ", ")))
}

func newSecretListCommand(c *console) *cobra.Command {
	system := ""
	cmd := &cobra.Command{
		Use: "list", Short: "List the secrets of a system, without their values", Example: "  isonomia secret list\n  isonomia secret list --system shop",
		Long: "List the secrets of a system, without their values. The list shows which services use each secret, and which workers could read it. Managers can read all secrets.",
		Args: noArguments,
		RunE: c.withClient(func(cmd *cobra.Command, client *api.Client, _ []string) error {
			all, err := client.Secrets(cmd.Context(), system)
			if err != nil {
				return err
			}
			if len(all) == 0 {
				return c.printJSONOrText(all, c.emptyListMessage("There are no secrets.\n"))
			}
			var rows [][]string
			for _, s := range all {
				newest := s.Versions[0]
				rows = append(rows, []string{s.Name, fmt.Sprint(s.Version), duration(c.now().Sub(newest.At)) + " ago", newest.By, strings.Join(append(s.Services, s.Ingresses...), ", "), strings.Join(s.Nodes, ", ")})
			}
			return c.printJSONOrText(all, plainTable(c.paint(), c.wrapWidth(), []string{"NAME", "VERSION", "SET", "BY", "SERVICES", "WORKERS THAT CAN READ IT"}, rows))
		}),
	}
	systemFlag(cmd, &system)
	return cmd
}

func newSecretShowCommand(c *console) *cobra.Command {
	req, reveal := api.SecretRequest{}, false
	cmd := &cobra.Command{
		Use:   "show NAME --reveal",
		Short: "Print the value of a secret",
		Long:  "Print the value of a secret exactly as it was set. Each such request is recorded in the audit log: see isonomia audit.",
		Example: "  isonomia secret show db-password --reveal\n" +
			"  isonomia secret show tls-key --reveal --version 2 > old.key",
		Args: exactlyOne, ValidArgsFunction: completeSecrets(c),
		RunE: func(cmd *cobra.Command, args []string) error {
			if !reveal {
				return &api.Error{Code: api.CodeUsage, Message: "the value is shown only with --reveal", Hint: "isonomia secret list and isonomia secret history show everything except the value"}
			}
			client, err := c.client()
			if err != nil {
				return err
			}
			req.Name = args[0]
			v, err := client.RevealSecret(cmd.Context(), req)
			if err != nil {
				return err
			}
			return c.printJSONOrText(v, string(v.Value))
		},
	}
	systemFlag(cmd, &req.System)
	cmd.Flags().BoolVar(&reveal, "reveal", false, "print the value, which everybody who sees your screen can then read")
	cmd.Flags().Uint64Var(&req.Version, "version", 0, "`NUMBER` of the version (default: the newest)")
	return cmd
}

func newSecretHistoryCommand(c *console) *cobra.Command {
	system := ""
	cmd := &cobra.Command{
		Use: "history NAME", Short: "Show who set each version of a secret, and when", Example: "  isonomia secret history db-password",
		Args: exactlyOne, ValidArgsFunction: completeSecrets(c),
		RunE: c.withClient(func(cmd *cobra.Command, client *api.Client, args []string) error {
			all, err := client.Secrets(cmd.Context(), system)
			if err != nil {
				return err
			}
			for _, s := range all {
				if s.Name != args[0] {
					continue
				}
				var rows [][]string
				for _, v := range s.Versions {
					kept := ""
					if v.Kept {
						kept = "kept"
					}
					rows = append(rows, []string{fmt.Sprint(v.Version), v.At.Local().Format(time.DateTime), v.By, kept})
				}
				return c.printJSONOrText(s.Versions, plainTable(c.paint(), c.wrapWidth(), []string{"VERSION", "SET", "BY", "VALUE"}, rows))
			}
			return &api.Error{Code: api.CodeNotFound, Message: fmt.Sprintf("there is no secret %q", args[0]), Hint: "see isonomia secret list"}
		}),
	}
	systemFlag(cmd, &system)
	return cmd
}

func newSecretRemoveCommand(c *console) *cobra.Command {
	system := ""
	cmd := &cobra.Command{
		Use: "remove NAME", Short: "Remove a secret that no service uses", Example: "  isonomia secret remove db-password",
		Args: exactlyOne, ValidArgsFunction: completeSecrets(c),
		RunE: c.withClient(func(cmd *cobra.Command, client *api.Client, args []string) error {
			if err := client.RemoveSecret(cmd.Context(), system, args[0]); err != nil {
				return err
			}
			return c.printJSONOrText(map[string]string{"name": args[0]}, fmt.Sprintf("%s is removed.\n", args[0]))
		}),
	}
	systemFlag(cmd, &system)
	return cmd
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
